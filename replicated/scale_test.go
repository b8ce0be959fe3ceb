// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// crowd lets callers make a number of calls together, and returns how many each has made.
func crowd(t testing.TB, callers, calls int, call func(caller int) error) (made []int) {
	var all sync.WaitGroup
	var begun atomic.Int64
	made = make([]int, callers)
	for i := range made {
		all.Go(func() {
			for begun.Add(1) <= int64(calls) {
				if err := call(i); err != nil {
					t.Error(err)
					return
				}
				made[i]++
			}
		})
	}
	all.Wait()
	return made
}

func idleHolder(context.Context, Token) error { return nil }

func increment(n int) (int, error) { return n + 1, nil }

// incrementAll adds one to some keys in a transaction, and counts the runs of its function.
func incrementAll(ctx context.Context, m *Map[int], runs *atomic.Int64, keys ...string) error {
	return m.space.Transact(ctx, func(tx *Tx) error {
		runs.Add(1)
		for _, key := range keys {
			n, _ := m.In(tx).Get(key)
			m.In(tx).Put(key, n+1)
		}
		return nil
	})
}

// No caller gets less than a tenth of the mean number of turns, and a function seldom runs in vain.
func TestFairness(t *testing.T) {
	const callers, calls = 50, 1000
	for _, name := range []string{"Lock", "Update", "Transact", "both", "two keys", "changing keys"} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.SetDelay(time.Millisecond)
			s, ctx := c.open(), t.Context()
			m := openInts(t, s, "m")
			var runs atomic.Int64
			made := crowd(t, callers, calls, func(i int) error {
				switch {
				case name == "Lock":
					return s.Lock(ctx, "l", idleHolder)
				case name == "Update" || name == "both" && i%2 == 0:
					_, err := m.Update(ctx, keys[0], increment)
					return err
				case name == "two keys":
					return incrementAll(ctx, m, &runs, keys[i%3], keys[(i+1)%3])
				case name == "changing keys":
					return s.Transact(ctx, func(tx *Tx) error {
						n, _ := m.In(tx).Get(keys[0])
						_, _ = m.In(tx).Get(keys[1+runs.Add(1)%7])
						m.In(tx).Put(keys[0], n+1)
						return nil
					})
				}
				return incrementAll(ctx, m, &runs, keys[0])
			})
			if slices.Min(made)*10 < calls/callers || runs.Load() > 3*calls {
				t.Errorf("%s: %d runs, turns %v", name, runs.Load(), made)
			}
			if name == "Transact" && s.last > calls*11/10 {
				t.Errorf("%d transactions took %d updates", calls, s.last)
			}
			n, _ := m.Peek(keys[0])
			if name != "Lock" && name != "two keys" && n != calls {
				t.Errorf("%s: the value is %d", name, n)
			}
			if len(s.turns.lines)+len(m.updates.lines) > 0 || len(s.maps) != 1 {
				t.Errorf("%s: lines or copies are left", name)
			}
		})
	}
}

// A turn passes on after a panic, a canceled wait, and a function that blocks.
func TestTurnPassesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCluster(t, 1).open(), t.Context()
		m := openInts(t, s, "m")
		var runs atomic.Int64
		func() {
			defer func() { _ = recover() }()
			_, _ = m.Update(ctx, "k", func(int) (int, error) { panic("mistake") })
		}()
		if len(s.turns.lines)+len(m.updates.lines) > 0 {
			t.Error("the turn stays after a panic")
		}
		proceed := make(chan struct{})
		inside := 0
		for range 20 {
			err := m.UpdateAsync(ctx, "k", func(n int) (int, error) {
				inside++
				<-proceed
				if inside > 1 {
					t.Error("two Updates of a key run at once")
				}
				inside--
				return n + 1, nil
			})
			if err != nil {
				t.Error(err)
			}
		}
		synctest.Wait()
		short, cancel := context.WithTimeout(ctx, turnTime/2)
		defer cancel()
		if err := incrementAll(short, m, &runs, "k"); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		begin := time.Now()
		if err := incrementAll(ctx, m, &runs, "k"); err != nil || time.Since(begin) > turnTime {
			t.Error(err, time.Since(begin))
		}
		close(proceed)
		err := s.Flush(ctx)
		n, _ := m.Peek("k")
		if err != nil || n != 21 {
			t.Error(n, err)
		}
	})
}

// Transactions that only read the same key do not wait for each other, also after a write of that key.
func TestReadersShareKey(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m := openInts(t, s, "m")
		var ran atomic.Int64
		begin := time.Now()
		crowd(t, 20, 400, func(i int) error {
			if ran.Add(1) == 100 {
				return incrementAll(ctx, m, new(atomic.Int64), "rate")
			}
			return s.Transact(ctx, func(tx *Tx) error {
				rate, _ := m.In(tx).Get("rate")
				n, _ := m.In(tx).Get(keys[i])
				time.Sleep(time.Millisecond)
				m.In(tx).Put(keys[i], n+rate)
				return nil
			})
		})
		if time.Since(begin) > 100*time.Millisecond {
			t.Errorf("400 functions of 1 ms took %v", time.Since(begin))
		}
	})
}

// Waiters share one copy, and each one allocates the same however many wait. Some give up in the middle of the line.
func TestManyWaiters(t *testing.T) {
	cost := func(n int) (bytes uint64) {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			s, ctx := c.open(), t.Context()
			var before, after runtime.MemStats
			var all sync.WaitGroup
			var served []int
			runtime.ReadMemStats(&before)
			err := s.Lock(ctx, "l", func(context.Context, Token) error {
				for i := range n {
					all.Go(func() {
						ctx, cancel := context.WithTimeout(ctx, []time.Duration{time.Hour, time.Second}[i%2])
						defer cancel()
						_ = s.Lock(ctx, "l", func(context.Context, Token) error {
							served = append(served, i)
							return nil
						})
					})
					synctest.Wait()
				}
				time.Sleep(2 * time.Second)
				s.mu.Lock()
				defer s.mu.Unlock()
				if len(s.objects) != 1 {
					t.Errorf("%d copies", len(s.objects))
				}
				return nil
			})
			all.Wait()
			runtime.ReadMemStats(&after)
			bytes = (after.TotalAlloc - before.TotalAlloc) / uint64(n)
			if err != nil || len(served) != n/2 || !slices.IsSorted(served) || c.Len("lock:l") != 0 {
				t.Error(err, served, c.Len("lock:l"))
			}
		})
		return bytes
	}
	few, many := cost(50), cost(1000)
	if many > 2*few {
		t.Errorf("a waiter allocates %d bytes among 50, and %d among 1,000", few, many)
	}
}

// The benchmarks include the daemon of the test, which is in the same process. With -cpu 1, their time is processor
// time.

func BenchmarkLockWaiters(b *testing.B) {
	for _, n := range []int{10, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := inRealTime(b).open()
			b.ResetTimer()
			crowd(b, n, b.N, func(int) error { return s.Lock(b.Context(), "l", idleHolder) })
		})
	}
}

func BenchmarkUpdateCallers(b *testing.B) {
	for _, n := range []int{10, 64, 500} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			m := openLimits(b, inRealTime(b).open())
			b.ResetTimer()
			crowd(b, n, b.N, func(int) error {
				_, err := m.Update(b.Context(), "k", func(l limit) (limit, error) { return limit{l.PerSecond + 1}, nil })
				return err
			})
		})
	}
}
