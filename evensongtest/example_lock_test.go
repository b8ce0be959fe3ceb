// SPDX-License-Identifier: Apache-2.0

package evensongtest_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/evensongtest"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// ledger is a file that all programs reach, also while the network between the daemons is split. Only the holder of a
// lock may write.
type ledger struct {
	mu    sync.Mutex
	last  replicated.Token
	mixed bool // a program wrote after the next holder of the lock
}

func (l *ledger) write(token replicated.Token) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mixed = l.mixed || token < l.last
	l.last = max(l.last, token)
}

// keepLedgerWrong has a fault: it continues to write after it has lost the lock.
func keepLedgerWrong(ctx context.Context, s *replicated.Space, l *ledger) error {
	return s.Lock(ctx, "ledger", func(_ context.Context, token replicated.Token) error {
		for range 100 {
			l.write(token)
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	})
}

// keepLedger stops when it has lost the lock.
func keepLedger(ctx context.Context, s *replicated.Space, l *ledger) error {
	return s.Lock(ctx, "ledger", func(ctx context.Context, token replicated.Token) error {
		for range 100 {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			l.write(token)
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	})
}

// isMixed runs two programs that keep the ledger while the network splits, at another moment for each seed. It reports
// whether one of them wrote without the lock.
func isMixed(t *testing.T, seed uint64, keep func(context.Context, *replicated.Space, *ledger) error) bool {
	var l ledger
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Config{Seed: seed}.Start(t, "a", "b", "c")
		var programs sync.WaitGroup
		for _, daemon := range []string{"a", "b"} {
			s := c.Open(daemon, "books")
			programs.Go(func() { keep(t.Context(), s, &l) })
		}
		time.Sleep(time.Duration(seed) * 300 * time.Millisecond)
		c.Partition("a", "b c")
		time.Sleep(10 * time.Second)
		c.Heal()
		programs.Wait()
	})
	return l.mixed
}

func TestLedger(t *testing.T) {
	testlong.Test(t, "a long simulation")
	begin := time.Now()
	if seed, ok := search(func(seed uint64) bool { return isMixed(t, seed, keepLedgerWrong) }); !ok {
		t.Error("no seed finds the fault")
	} else {
		t.Logf("seed %d finds the fault after %v", seed, time.Since(begin))
	}
	if seed, ok := search(func(seed uint64) bool { return isMixed(t, seed, keepLedger) }); ok {
		t.Errorf("two programs write with seed %d", seed)
	}
}
