// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/machines"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// batchSizes returns the number of operations in each batch of the log.
func (c *cluster) batchSizes() (sizes []int) {
	synctest.Wait()
	entries := c.Entries("service")
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if e, _ := update.ParseEnvelope(entries[key].Value); key >= "0" && e.Batched > 0 {
			sizes = append(sizes, e.Batched)
		}
	}
	return sizes
}

func (c *cluster) wantBatches(rule string, want ...int) {
	c.t.Helper()
	got := c.batchSizes()
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s: the log has batches of %v operations, want %v", rule, got, want)
	}
}

// doTogether performs operations in one batch, if the copy may send batches.
func doTogether(t *testing.T, o *object[*counts[int], int, int], operations ...int) {
	o.Together(len(operations), func(i int) { perform(t, o, operations[i]) })()
}

// A hopefulHost has not noticed the loss of the majority.
type hopefulHost struct{ machines.Host }

func (h hopefulHost) Status() machines.Status {
	status := h.Host.Status()
	status.Majority = true
	return status
}

// stamps returns each operation with its time.
type stamps struct{ N int }

func (*stamps) Apply(at Moment, n int) string {
	return fmt.Sprint(n, at.Time.UnixNano(), at.Rand.IntN(1000))
}

func TestBatchKeepsResultAndTime(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		o := start(c, zero[stamps], replicated.WithBatchedOperations())
		began := time.Now()
		perform(t, o, 1, 2)
		c.wantBatches("a lone caller")
		if time.Since(began) > 0 {
			t.Error("a lone caller has waited")
		}
		o.Together(update.MaxBatch+5, func(i int) {
			want := fmt.Sprintf("%d %d ", i, time.Now().UnixNano())
			got, err := o.Do(t.Context(), i)
			if err != nil || !strings.HasPrefix(got, want) {
				t.Errorf("OWN: the result is %q, want %q: %v", got, want, err)
			}
		})()
		c.wantBatches("concurrent callers", update.MaxBatch, 5)
	})
}

func TestBatchesNeedAllCopies(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		fresh := zero[counts[int]]
		plain, o := start(c, fresh), start(c, fresh, replicated.WithBatchedOperations())
		doTogether(t, plain, 1, 2)
		doTogether(t, o, 1, 2)
		c.wantBatches("READABLE")
		plain.space.Close()
		synctest.Wait()
		doTogether(t, o, 1, 2)
		c.wantBatches("all copies have the option", 2)
		o.space.Close()

		n := perform(t, start(c, fresh), 1) // a copy without the option reads batches
		if n != 7 {
			t.Errorf("ONCE: %d operations, want 7", n)
		}
	})
}

func TestBatchRefusesOneField(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		start(c, zero[counts[oldRule]], replicated.WithBatchedOperations())
		o := start(c, zero[counts[newRule]], replicated.WithBatchedOperations())
		o.Together(3, func(i int) {
			_, err := o.Do(t.Context(), newRule{Port: i % 2})
			if errors.Is(err, errors.ErrUnsupported) != (i == 1) {
				t.Errorf("OWN: operation %d: %v", i, err)
			}
		})()
		c.wantBatches("OWN", 2)
	})
}

// Operations that fit into the data succeed, although their batch does not fit.
func TestBatchInFullData(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.SetLimit(1 << 20)
		o := start(c, zero[counts[string]], replicated.WithBatchedOperations())
		filler, err := replicated.OpenMap[string](t.Context(), o.space.Space, "filler")
		for i := 0; err == nil; i++ {
			err = filler.Put(t.Context(), fmt.Sprint(i), strings.Repeat("x", 8000))
		}
		_ = filler.Delete(t.Context(), "0")
		errs := make([]error, 8)
		o.Together(len(errs), func(i int) { _, errs[i] = o.Do(t.Context(), strings.Repeat("x", 4000)) })()
		errs = slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, ErrFull) })
		isMixed := len(errs) > 0 && len(errs) < 8
		if !isMixed || errors.Join(errs...) != nil {
			t.Errorf("OWN: the outcomes beside ErrFull are %v", errs)
		}
	})
}

// The deadline of one caller ends only its own operation.
func TestBatchWithDeadline(t *testing.T) {
	for name, x := range map[string]struct {
		deadline  time.Duration
		delay     func(*cluster, *space)
		isUnknown bool
	}{
		"open": {1500 * time.Nanosecond, func(*cluster, *space) {}, false},
		"unsent": {time.Millisecond, func(c *cluster, s *space) {
			s.inside.SetHost(hopefulHost{s.inside.Host()})
			c.Change(func() { c.Outage = true })
		}, false},
		"dropped": {time.Millisecond, func(c *cluster, _ *space) { c.Change(func() { c.Drop = 1 }) }, true},
	} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			o := start(c, zero[counts[int]], replicated.WithBatchedOperations())
			synctest.Wait()
			x.delay(c, o.space)
			var errs [3]error
			wait := o.Together(len(errs), func(i int) {
				ctx, cancel := context.WithTimeout(t.Context(), x.deadline+time.Duration(i)*time.Minute)
				defer cancel()
				_, errs[i] = o.Do(ctx, i)
			})
			time.Sleep(10 * time.Millisecond)
			c.Change(func() { c.Outage = false })
			wait()
			hasEnded := errors.Is(errs[0], context.DeadlineExceeded) && errors.Is(errs[0], ErrUnknown) == x.isUnknown
			if !hasEnded || errors.Join(errs[1:]...) != nil {
				t.Errorf("OWN: %s: %v", name, errs)
			}
			n := perform(t, o, 0)
			if n != 3 {
				t.Errorf("ONCE: %s: %d operations, want 3", name, n)
			}
		})
	}
}

// A refusal ends a batch that one caller has canceled. No timeout would, because reads show that the daemons work.
func TestCanceledBatchIsRefused(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		o := start(c, zero[counts[int]], replicated.WithBatchedOperations())
		c.SetRights(true, false)
		c.SetDelay(100 * time.Millisecond)
		wait := o.Together(3, func(i int) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Microsecond+time.Duration(i)*10*time.Second)
			defer cancel()
			_, err := o.Do(ctx, i)
			if i > 0 && (!errors.Is(err, client.ErrAuth) || errors.Is(err, ErrUnknown)) {
				t.Errorf("OWN: operation %d: %v", i, err)
			}
		})
		for range 20 {
			c.Check(o.Read(t.Context(), func(*counts[int]) {}))
			time.Sleep(time.Second)
		}
		wait()
	})
}

// A batch without an answer may have taken effect, so its callers must not repeat their operations.
func TestBatchWithoutAnswer(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		o := start(c, zero[counts[int]], replicated.WithBatchedOperations())
		synctest.Wait()
		c.Lag(0, true)
		wait := o.Together(3, func(i int) { _, _ = o.Do(t.Context(), i) })
		time.Sleep(7 * time.Second)
		c.Lag(0, false)
		wait()
		n := perform(t, o, 0)
		if n != 4 {
			t.Errorf("ONCE: %d operations, want 4", n)
		}
	})
}

// Callers wake when their copy stops. Those before a panic have their results.
func TestBatchAtStoppedCopy(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		o := start(c, newNotes, replicated.WithBatchedOperations())
		synctest.Wait()
		c.Change(func() { c.Drop = 1 })
		wait := o.Together(3, func(int) {
			_, err := o.Do(t.Context(), note{})
			if !errors.Is(err, client.ErrClosed) {
				t.Errorf("after Close: %v", err)
			}
		})
		o.space.Close()
		wait()

		o = start(c, newNotes, replicated.WithBatchedOperations())
		var errs [3]error
		o.Together(len(errs), func(i int) { _, errs[i] = o.Do(t.Context(), note{Fail: i == 1}) })()
		isUnknown := errors.Is(errs[1], ErrUnknown) && errors.Is(errs[2], ErrUnknown)
		if errs[0] != nil || !isUnknown || !strings.Contains(o.Err().Error(), ".001: ") {
			t.Errorf("OWN: %v", errs)
		}
	})
}

// Many callers, some with short deadlines, work under faults. A program without the option comes and goes.
func TestBatchFaults(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 3), 20) {
		synctest.Test(t, func(t *testing.T) { testBatchFaults(t, seed) })
	}
}

// A placed is the outcome of an operation of the type order.
type placed struct {
	name string
	at   int
	err  error
}

func testBatchFaults(t *testing.T, seed uint64) {
	c := newCluster(t, 3).shortLog()
	c.SetDelay(10 * time.Millisecond)
	var copies []*object[*order, named, int]
	for range 3 {
		copies = append(copies, start(c, zero[order], replicated.WithBatchedOperations()))
	}
	var work sync.WaitGroup
	callers := make([][]placed, 18)
	for id := range callers {
		r := rand.New(rand.NewPCG(seed, uint64(id)))
		work.Go(func() { callers[id] = placeNames(t.Context(), copies[id%len(copies)], id, r) })
	}
	plain := c.open()
	work.Go(func() {
		time.Sleep(time.Duration(500+seed%2000) * time.Millisecond)
		_, err := openMachine(t.Context(), plain, "service", zero[order])
		if errors.Is(err, ErrStopped) {
			t.Errorf("ONCE: %v", err)
		}
		plain.Close()
	})
	calm := c.Disturb(seed)
	work.Wait()
	calm()
	for _, o := range append(copies, start(c, zero[order])) {
		err := o.Read(t.Context(), func(state *order) { checkPlaces(t, state.Names, callers) })
		if err != nil {
			t.Errorf("ONCE: %v", err)
		}
	}
}

func placeNames(ctx context.Context, o *object[*order, named, int], id int, r *rand.Rand) (calls []placed) {
	const beat = 100 * time.Millisecond // so that callers meet
	for i := range 30 {
		if r.IntN(4) > 0 {
			time.Sleep(time.Until(time.Now().Truncate(beat).Add(beat)))
		}
		deadline := time.Minute
		if r.IntN(5) == 0 {
			deadline = time.Duration(r.IntN(30_000)) * time.Microsecond
		}
		limited, cancel := context.WithTimeout(ctx, deadline)
		p := placed{name: fmt.Sprint(id, "-", i)}
		p.at, p.err = o.Do(limited, named{p.name, make([]byte, r.IntN(200))})
		cancel()
		calls = append(calls, p)
	}
	return calls
}

// checkPlaces compares a state with the outcomes of each caller.
func checkPlaces(t *testing.T, names []string, callers [][]placed) {
	places := map[string]int{}
	for at, name := range names {
		places[name] = at
	}
	if len(places) < len(names) {
		t.Errorf("ONCE: %d operations were repeated", len(names)-len(places))
	}
	for _, calls := range callers {
		last := -1
		for _, p := range calls {
			at, isThere := places[p.name]
			isRight := isThere && at == p.at
			if p.err != nil {
				hasTimedOut := errors.Is(p.err, ErrNoMajority) || errors.Is(p.err, context.DeadlineExceeded)
				isRight = errors.Is(p.err, ErrUnknown) || (hasTimedOut && !isThere)
			}
			if !isRight || (isThere && at < last) {
				t.Errorf("ONCE: %s returned %d, %v; its place is %d (%t), after %d", p.name, p.at, p.err, at, isThere, last)
			}
			last = max(last, at)
		}
	}
}
