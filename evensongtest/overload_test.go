// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// A crowd has callers with a deadline of 1 s, which call again at once.
type crowd struct {
	succeeded, unsent, unknown atomic.Int64
	explained                  atomic.Int64 // unsent calls whose errors give the reason
}

const crowdTime = 5 * time.Second

func (c *crowd) run(t *testing.T, callers int, call func(ctx context.Context, caller int) error) {
	var all sync.WaitGroup
	end := time.Now().Add(crowdTime)
	for i := range callers {
		all.Go(func() {
			for time.Now().Before(end) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				err := call(ctx, i)
				cancel()
				switch {
				case time.Now().After(end):
				case err == nil:
					c.succeeded.Add(1)
				case errors.Is(err, replicated.ErrUnknown):
					c.unknown.Add(1)
				case errors.Is(err, context.DeadlineExceeded):
					c.unsent.Add(1)
					if strings.Contains(err.Error(), "not sent, because the daemons are busy") {
						c.explained.Add(1)
					}
				default:
					t.Errorf("OUTCOME: %v", err)
					return
				}
			}
		})
	}
	all.Wait()
}

type byteCounter struct{ Bytes int }

func (b *byteCounter) Apply(_ replicated.Moment, op []byte) int {
	b.Bytes += len(op)
	return b.Bytes
}

// A writeKind opens an object, and returns a call that writes a value to it.
type writeKind func(ctx context.Context, s *replicated.Space, value []byte) (func(context.Context, string) error, error)

func putKind(ctx context.Context, s *replicated.Space, value []byte) (func(context.Context, string) error, error) {
	m, err := replicated.OpenMap[[]byte](ctx, s, "m")
	return func(ctx context.Context, key string) error { return m.Put(ctx, key, value) }, err
}

func transactKind(ctx context.Context, s *replicated.Space, value []byte) (func(context.Context, string) error, error) {
	m, err := replicated.OpenMap[[]byte](ctx, s, "m")
	return func(ctx context.Context, key string) error {
		return s.Transact(ctx, func(tx *replicated.Tx) error {
			m.In(tx).Put(key, value)
			return nil
		})
	}, err
}

func doKind(ctx context.Context, s *replicated.Space, value []byte) (func(context.Context, string) error, error) {
	o, err := replicated.OpenMachine(ctx, s, "counter", func() *byteCounter { return &byteCounter{} })
	return func(ctx context.Context, _ string) error {
		_, err := o.Do(ctx, value)
		return err
	}, err
}

// Fifteen times the callers keep most of the throughput, a lock survives, and the status counts the unsent calls.
func TestOverload(t *testing.T) {
	testlong.Test(t, "many calls")
	for name, row := range map[string]struct {
		kind            writeKind
		programs, bytes int
	}{
		"puts":            {putKind, 3, 3000},
		"thirty programs": {putKind, 30, 12000},
		"transactions":    {transactKind, 3, 3000},
		"operations":      {doKind, 3, 3500},
		"batches":         {doKind, 3, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkOverload(t, row.kind, row.programs, row.bytes) })
		})
	}
}

func checkOverload(t *testing.T, kind writeKind, programs, bytes int) {
	names := []string{"a", "b", "c"}
	c := Start(t, names...)
	var spaces []*replicated.Space
	var writes []func(context.Context, string) error
	for i := range programs {
		s := c.Open(names[i%len(names)], "shop", replicated.WithBatchedOperations())
		write, err := kind(t.Context(), s, make([]byte, bytes))
		if err != nil {
			t.Fatal(err)
		}
		spaces, writes = append(spaces, s), append(writes, write)
	}
	for _, name := range names {
		c.SetBandwidth(name, max(bytes*3200, 10_000_000)) // 60 callers then wait for about 0.2 s
	}
	var warm crowd // the ring learns its links
	warm.run(t, 3, func(ctx context.Context, i int) error { return writes[i](ctx, "warm") })
	call := func(ctx context.Context, i int) error { return writes[i%programs](ctx, fmt.Sprint(i)) }
	var few, many crowd
	err := spaces[0].Lock(t.Context(), "held", func(held context.Context, _ replicated.Token) error {
		few.run(t, 60, call)
		many.run(t, 900, call)
		return held.Err()
	})
	var counted int64
	for _, s := range spaces {
		counted += int64(s.Status().Unsent)
	}
	t.Logf("60 callers complete %d calls, and 900 complete %d; %d are unsent, and %d unknown",
		few.succeeded.Load(), many.succeeded.Load(), many.unsent.Load(), many.unknown.Load())
	switch {
	case err != nil:
		t.Errorf("EXEMPT: the lock ends with %v", err)
	case few.unsent.Load()+few.unknown.Load() > 0:
		t.Errorf("HARMLESS: of 60 callers, %d calls are unsent, and %d unknown", few.unsent.Load(), few.unknown.Load())
	case many.succeeded.Load()*10 < few.succeeded.Load()*6:
		t.Errorf("GOODPUT: 900 callers complete %d calls, and 60 complete %d", many.succeeded.Load(), few.succeeded.Load())
	case counted < many.unsent.Load()*9/10 || many.unsent.Load() == 0:
		t.Errorf("OUTCOME: the status counts %d of %d unsent calls", counted, many.unsent.Load())
	case many.explained.Load() < many.unsent.Load()*9/10:
		t.Errorf("OUTCOME: %d of %d unsent calls give the reason", many.explained.Load(), many.unsent.Load())
	}
}

// A caller that cancels its call in the gate is no sign of overload.
func TestCanceledCallsAreNotUnsent(t *testing.T) {
	for _, kind := range []writeKind{putKind, doKind} {
		synctest.Test(t, func(t *testing.T) {
			c := Start(t, "a", "b", "c")
			s := c.Open("a", "shop", replicated.WithBatchedOperations())
			write, err := kind(t.Context(), s, make([]byte, 2000))
			if err != nil {
				t.Fatal(err)
			}
			c.SetBandwidth("a", 10_000_000)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			time.AfterFunc(50*time.Millisecond, cancel)
			var all sync.WaitGroup
			for i := range 500 {
				all.Go(func() { _ = write(ctx, fmt.Sprint(i)) })
			}
			all.Wait()
			if n := s.Status().Unsent; n > 0 {
				t.Errorf("the status counts %d unsent calls", n)
			}
		})
	}
}

// The pause of a failover is no overload, on short and on long paths.
func TestFailoverIsNoOverload(t *testing.T) {
	testlong.Test(t, "many calls")
	for _, delay := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := Config{Delay: delay}.Start(t, "a", "b", "c")
			s := c.Open("a", "shop")
			write, err := putKind(t.Context(), s, make([]byte, 2000))
			if err != nil {
				t.Fatal(err)
			}
			var callers crowd
			var done sync.WaitGroup
			done.Go(func() {
				callers.run(t, 100, func(ctx context.Context, i int) error {
					defer time.Sleep(50 * time.Millisecond)
					return write(ctx, fmt.Sprint(i))
				})
			})
			time.Sleep(time.Second)
			c.Crash("b")
			done.Wait()
			if failed := callers.unsent.Load() + callers.unknown.Load(); failed > 0 || callers.succeeded.Load() == 0 {
				t.Errorf("HARMLESS: with a delay of %v, %d calls fail", delay, failed)
			}
		})
	}
}
