// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/internal/testing/testwire"
)

// A trail lists the calls that have changed it, so its last value has the order of all of them.
type trail struct{ Calls []int }

// markedTrail is the stored form of a trail. Updates must keep the field that they do not know.
type markedTrail struct {
	Calls []int
	Mark  string
}

// A trailCall is a call of Update or Transact that has returned.
type trailCall struct {
	id    int
	floor int   // the length of the longest trail that an earlier call has returned
	saw   []int // the argument behind its result, its error or its panic
	err   error

	hasPanicked bool // a function can panic on a stale value of the copy
}

// A trailError is an error or a panic of a function. It has the function's argument.
type trailError []int

func (trailError) Error() string { return "the function has failed" }

// A trailHistory records calls on one key.
type trailHistory struct {
	mu      sync.Mutex
	begun   int
	longest int
	calls   []trailCall
}

// call makes one call. Some fail, panic, are slow, or give up early.
func (h *trailHistory) call(ctx context.Context, m *Map[trail], r *rand.Rand) {
	h.mu.Lock()
	h.begun++
	c := trailCall{id: h.begun, floor: h.longest}
	h.mu.Unlock()
	fault, pause := r.IntN(20), time.Duration(r.IntN(30_000))*time.Microsecond
	if fault < 2 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, pause)
		defer cancel()
	}
	change := func(old trail) (trail, error) {
		c.saw = slices.Clone(old.Calls)
		switch {
		case fault == 2 || fault == 3:
			return old, trailError(c.saw)
		case fault == 4:
			panic(trailError(c.saw))
		case fault == 5 && c.id%40 == 0:
			time.Sleep(turnTime + pause)
		case fault == 5:
			time.Sleep(pause / 10)
		}
		return trail{append(old.Calls, c.id)}, nil
	}
	defer func() {
		if p := recover(); p != nil {
			c.err, c.hasPanicked = p.(trailError), true
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		if failed, ok := errors.AsType[trailError](c.err); ok {
			c.saw = failed
		}
		if c.err == nil {
			h.longest = max(h.longest, len(c.saw)+1)
		}
		h.calls = append(h.calls, c)
	}()
	if fault == 6 {
		c.err = m.space.Transact(ctx, func(tx *Tx) error {
			old, err := m.In(tx).Get("k")
			next, _ := change(old)
			m.In(tx).Put("k", next)
			return err
		})
		return
	}
	var result trail
	if result, c.err = m.Update(ctx, "k", change); c.err == nil {
		c.saw = result.Calls[:len(result.Calls)-1]
	}
}

// check compares a call with the last trail.
func (c *trailCall) check(last []int) error {
	at := slices.Index(last, c.id)
	isCommitted := len(c.saw) <= len(last) && slices.Equal(c.saw, last[:len(c.saw)])
	_, hasFailed := errors.AsType[trailError](c.err)
	switch {
	case at >= 0 && slices.Contains(last[at+1:], c.id):
		return errors.New("DATA-3: it has taken effect twice")
	case c.err == nil && (at != len(c.saw) || !isCommitted):
		return fmt.Errorf("CHAIN: its result has place %d, but the last value has it at %d", len(c.saw), at)
	case c.err != nil && !errors.Is(c.err, ErrUnknown) && at >= 0:
		return errors.New("DATA-3: it has taken effect despite its error")
	case hasFailed && !isCommitted:
		return errors.New("CHAIN: its error rests on a value that never took effect")
	case (c.err == nil || (hasFailed && !c.hasPanicked)) && len(c.saw) < c.floor:
		return errors.New("ORDER: it comes before a call that had returned when it began")
	case c.err != nil && !hasFailed && !errors.Is(c.err, ErrUnknown) && !errors.Is(c.err, ErrNoMajority) &&
		!errors.Is(c.err, context.DeadlineExceeded):
		return errors.New("its error is unexpected")
	}
	return nil
}

// Many callers in two programs update one key, while the daemons have faults. Each result, error and panic agrees with
// one order of the calls.
func TestChains(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 3, 10), 60) {
		inCluster(t, 3, func(t *testing.T, c *cluster) {
			c.SetDelay(10 * time.Millisecond)
			stored := mapOf[markedTrail](t, c.open(), "m")
			must(t, stored.Put(t.Context(), "k", markedTrail{Mark: "kept"}))
			var h trailHistory
			var work sync.WaitGroup
			for p, daemon := range []string{"a", "b"} {
				m := mapOf[trail](t, c.openAt(daemon), "m")
				for caller := range 8 {
					r := rand.New(rand.NewPCG(seed, uint64(8*p+caller)))
					work.Go(func() {
						for range 25 {
							time.Sleep(time.Duration(r.IntN(2)*r.IntN(20)) * time.Millisecond)
							h.call(t.Context(), m, r)
						}
					})
				}
			}
			calm := c.Disturb(seed)
			work.Wait()
			calm()
			last, err := stored.Get(t.Context(), "k")
			if err != nil || last.Mark != "kept" || len(last.Calls) < len(h.calls)/4 {
				t.Fatalf("seed %d: %d calls have taken effect, with mark %q (%v)", seed, len(last.Calls), last.Mark, err)
			}
			for _, call := range h.calls {
				if err := call.check(last.Calls); err != nil {
					t.Fatalf("%v; seed %d, call %d, with error %v", err, seed, call.id, call.err)
				}
			}
		})
	}
}

// withoutChains is a filter that lets the data seem to have rules 6.
func withoutChains(f testwire.Frame) []testwire.Frame {
	if f.Type == frame.NativeData {
		d, _ := frame.ParseNativeData(f.Body)
		d.Chains = false
		f = testwire.Decode(frame.AppendNativeData(nil, &d))
	}
	return []testwire.Frame{f}
}

// Waiting Updates share commits if the daemons allow it. In either case each function runs once, and a watcher gets
// each value with a version of its own.
func TestUpdatesShareCommits(t *testing.T) {
	const calls = 640
	measure := func(prepare func(*cluster), before func(*Map[int])) (took time.Duration) {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			prepare(c)
			c.SetDelay(time.Millisecond)
			m, watched := openInts(t, c.open(), "m"), openInts(t, c.open(), "m")
			var runs atomic.Int64
			var watch sync.WaitGroup
			watch.Go(func() { wantEachValue(t, watched, calls) })
			before(m)
			begin := time.Now()
			crowd(t, 64, calls, func(int) error {
				_, err := m.Update(t.Context(), "k", func(n int) (int, error) { runs.Add(1); return n + 1, nil })
				return err
			})
			took = time.Since(begin)
			watch.Wait()
			if runs.Load() != calls {
				t.Errorf("%d runs for %d calls", runs.Load(), calls)
			}
		})
		return took
	}
	settle := func(*Map[int]) { time.Sleep(time.Second) }
	alone := measure(func(c *cluster) { c.Set(func() { c.Filter = withoutChains }) }, settle)
	shared := measure(func(*cluster) {}, settle)
	if shared*10 > alone {
		t.Errorf("the calls take %v with chains, and %v without", shared, alone)
	}
	// Behind a function that outlasts its turn, the calls wait in the line of the map.
	const stall = 2 * turnTime
	late := measure(func(*cluster) {}, func(m *Map[int]) {
		settle(m)
		slow := func(int) (int, error) { time.Sleep(stall); return 0, trailError{} }
		must(t, m.UpdateAsync(context.Background(), "k", slow))
		time.Sleep(time.Millisecond)
	})
	if (late-stall)*10 > alone {
		t.Errorf("after a slow function, the calls take %v with chains, and %v without", late-stall, alone)
	}
}

// wantEachValue demands that a watcher gets the values from 1 to last, with rising versions.
func wantEachValue(t *testing.T, m *Map[int], last int) {
	var previous Entry[int]
	for e, err := range m.Watch(t.Context()) {
		if err != nil || e.Value != previous.Value+1 || e.Version <= previous.Version {
			t.Errorf("WATCH: %+v follows %+v (%v)", e, previous, err)
			return
		}
		if previous = e; e.Value == last {
			return
		}
	}
}

// The chains of a busy program leave gaps in which another program can update the key.
func TestChainsLetOthersIn(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.SetDelay(time.Millisecond)
		busy, other := openInts(t, c.open(), "m"), openInts(t, c.open(), "m")
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		for range 16 {
			work.Go(func() {
				for ctx.Err() == nil {
					_, _ = busy.Update(ctx, "k", increment)
				}
			})
		}
		const calls = 50
		runs := 0
		for range calls {
			_, err := other.Update(ctx, "k", func(n int) (int, error) {
				if runs++; runs == 20*calls {
					cancel()
				}
				return n + 1, nil
			})
			if err != nil {
				t.Errorf("FAIR: after %d runs: %v", runs, err)
				break
			}
		}
		cancel()
		work.Wait()
	})
}

// Entries that end do not chain, and keep their ends under many callers.
func TestCrowdKeepsEnds(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.SetDelay(time.Millisecond)
		s, ctx := c.open(), t.Context()
		m := openInts(t, s, "m")
		must(t, m.PutTTL(ctx, keys[0], 0, 5*time.Second), m.PutEphemeral(ctx, keys[1], 0))
		crowd(t, 16, 100, func(caller int) error {
			_, err := m.Update(ctx, keys[caller%2], increment)
			return err
		})
		if all, err := m.All(ctx); sumOf(all) != 100 {
			t.Errorf("the map has %v (%v), want 100 together", all, err)
		}
		must(t, s.Close())
		time.Sleep(10 * time.Second)
		if n := c.Len("m"); n != 0 {
			t.Errorf("%d entries have become permanent", n)
		}
	})
}
