// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// captureLog returns a function that reads the default log, until the test ends.
func captureLog(t *testing.T) func() string {
	var text strings.Builder
	before := log.Writer()
	log.SetOutput(&text)
	t.Cleanup(func() { log.SetOutput(before) })
	return func() string {
		synctest.Wait()
		return text.String()
	}
}

// start starts a program with the state machine "service".
func start[M machine[Op, R], Op, R any](c *cluster, fresh func() M, opts ...Option) *object[M, Op, R] {
	c.t.Helper()
	return mustOpen(c.t, c.open(opts...), "service", fresh)
}

// perform returns the result of the last operation.
func perform[M machine[Op, R], Op, R any](t *testing.T, o *object[M, Op, R], operations ...Op) (r R) {
	t.Helper()
	for _, operation := range operations {
		var err error
		r, err = o.Do(t.Context(), operation)
		if err != nil {
			t.Fatalf("RUNNING: %v", err)
		}
	}
	return r
}

// registry draws its initial state. With padding, its snapshots take a while, and the second one a minute.
type registry struct {
	id                 string
	padding, snapshots int
}

func (x *registry) Apply(Moment, int) string { return x.id }

func (x *registry) Restore(r io.Reader) error {
	_, err := fmt.Fscan(r, &x.id)
	return err
}

func (x *registry) Freeze() func(io.Writer) error {
	x.snapshots++
	isSlow := x.padding > 0 && x.snapshots == 2
	return func(w io.Writer) error {
		time.Sleep(time.Duration(x.padding))
		if isSlow {
			time.Sleep(time.Minute)
		}
		_, err := io.WriteString(w, x.id+strings.Repeat(" ", x.padding))
		return err
	}
}

// Programs that start together get one initial state, also if it is large, or its first writer has crashed.
func TestOneInitialState(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 6), 60) {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.SetDelay(time.Duration(seed/3%2) * 10 * time.Millisecond)
			fresh := func() *registry { return &registry{id: rand.Text(), padding: int(min(seed%3, 1)) << 20} }
			if seed%3 == 2 {
				s, cable := c.openOverCable()
				time.AfterFunc(time.Second, cable.Pull)
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				_, err := openMachine(ctx, s, "service", fresh)
				if err == nil {
					t.Error("INITIAL: a state machine opens before its initial state is stored")
				}
			}
			var ids [4]string
			var programs sync.WaitGroup
			for i := range ids {
				programs.Go(func() { start(c, fresh).Peek(func(x *registry) { ids[i] = x.id }) })
			}
			programs.Wait()
			late := perform(t, start(c, fresh), 1)
			if ids != [4]string{late, late, late, late} {
				t.Errorf("INITIAL: the programs have %v, and a later one has %s", ids, late)
			}
		})
	}
}

func drifting(wrong int) func() *drift { return func() *drift { return &drift{wrong: wrong} } }

// quietSum hides its state from the results, and doubledSum is its next release.
type (
	quietSum   struct{ Sum int }
	doubledSum quietSum
)

func (s *quietSum) Apply(_ Moment, n int) bool   { s.Sum += n; return true }
func (s *doubledSum) Apply(_ Moment, n int) bool { s.Sum += 2 * n; return true }

// widerDrift has another shape than drift.
type widerDrift struct{ drift }

// A changed Apply begins with the acknowledged state, wherever the difference shows. An equal one needs no snapshot.
func TestChangedApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running := func(operations ...int) *cluster {
			c := newCluster(t, 1)
			perform(t, start(c, drifting(0)), operations...)
			return c
		}
		var sums [5]int
		sums[0] = perform(t, start(running(13, 1), drifting(1)), 0)
		sums[1] = perform(t, start(running(1, 13), drifting(1)), 0)
		sums[2] = perform(t, start(running(13, 1), func() *widerDrift { return &widerDrift{drift{wrong: 1}} }), 0)
		c := newCluster(t, 1)
		perform(t, start(c, func() *quietSum { return &quietSum{} }), 14)
		start(c, func() *doubledSum { return &doubledSum{} }).Peek(func(s *doubledSum) { sums[3] = s.Sum })
		equal := start(running(1, 13), drifting(0))
		sums[4] = perform(t, equal, 0)
		if sums != [5]int{14, 14, 14, 14, 14} || equal.Usage().Base > 1 {
			t.Errorf("ACKNOWLEDGED: the sums are %v; the usage after a restart is %+v", sums, equal.Usage())
		}
	})
}

// endAfter performs operations in a program that then closes, or crashes a second later.
func endAfter[M machine[Op, R], Op, R any](t *testing.T, c *cluster, crashes bool, fresh func() M, operations ...Op) {
	t.Helper()
	s, cable := c.openOverCable()
	o := mustOpen(t, s, "service", fresh)
	perform(t, o, operations...)
	if crashes {
		time.Sleep(time.Second)
		cable.Pull()
		time.Sleep(time.Minute) // its entry ends
	}
	s.Close()
}

// acceptedIn returns the position that a refusal names.
func acceptedIn(t *testing.T, refusal string) (position uint64) {
	t.Helper()
	_, advice, _ := strings.Cut(refusal, `WithAcceptedDifferences("service", `)
	_, err := fmt.Sscanf(advice, "%d)", &position)
	if err != nil {
		t.Fatalf("%v: %s", err, refusal)
	}
	return position
}

// Without a running copy, a changed Apply opens only with the option, whatever its shape and the place of the
// difference. The option is needed once.
func TestContradictedResult(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		for _, operations := range [][]int{{13, 1}, {1, 13}} {
			synctest.Test(t, func(t *testing.T) {
				contradict(t, crashes, operations, drifting(1))
				contradict(t, crashes, operations, func() *widerDrift { return &widerDrift{drift{wrong: 1}} })
			})
		}
	}
}

func contradict[M machine[int, int]](t *testing.T, crashes bool, operations []int, changed func() M) {
	c := newCluster(t, 1)
	endAfter(t, c, crashes, drifting(0), operations...)
	at := acceptedIn(t, refuse(t, c, "ACKNOWLEDGED", changed))
	refuse(t, c, "ACKNOWLEDGED", changed, replicated.WithAcceptedDifferences("service", at-1),
		replicated.WithAcceptedDifferences("other", at))
	start(c, drifting(0)).space.Close()
	accepting := start(c, changed, replicated.WithAcceptedDifferences("service", at))
	synctest.Wait()
	accepting.space.Close()
	if sum := perform(t, start(c, changed), 0); sum != 15 {
		t.Errorf("the accepted sum is %d", sum)
	}
}

// textSum is the next release of quietSum, with another type of results.
type textSum quietSum

func (s *textSum) Apply(_ Moment, n int) string { s.Sum += n; return "done" }

// A release that has run beside one with other results opens alone again.
func TestResultTypeAfterDeploy(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old := start(c, zero[quietSum])
		perform(t, old, 1, 2)
		next := start(c, zero[textSum])
		perform(t, old, 3, 4)
		old.space.Close()
		synctest.Wait()
		next.space.Close()
		start(c, zero[textSum]).Peek(func(s *textSum) {
			if s.Sum != 10 {
				t.Errorf("ACKNOWLEDGED: the sum is %d", s.Sum)
			}
		})
	})
}

// Two releases that open together agree, also if no recorded result tells them apart.
func TestChangedApplyAlone(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, cable := c.openOverCable()
		old := mustOpen(t, s, "service", drifting(0))
		perform(t, old, 1, 13)
		cable.Pull()
		time.Sleep(time.Minute)
		c.SetDelay(10 * time.Millisecond)
		var sums [6]int
		var programs sync.WaitGroup
		for i := range sums {
			programs.Go(func() { start(c, drifting(i)).Peek(func(d *drift) { sums[i] = d.Sum }) })
		}
		programs.Wait()
		for _, sum := range sums {
			if sum != sums[0] {
				t.Fatalf("ACKNOWLEDGED: programs that start together have %v", sums)
			}
		}
	})
}

// After a known difference, a copy waits for the snapshot. Otherwise a silent program delays it for a limited time.
func TestSilentDonor(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old := start(c, drifting(0))
		perform(t, old, 13, 1)
		resume := old.Pause()
		began := time.Now()
		start(c, drifting(0)).space.Close()
		start(c, func() *widerDrift { return &widerDrift{} }).space.Close()
		if took := time.Since(began); took > 2*machines.AwaitTime+time.Second {
			t.Errorf("two starts take %v", took)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		_, err := openMachine(ctx, c.open(), "service", drifting(1))
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), machines.WaitAdvice) {
			t.Errorf("ACKNOWLEDGED: without a snapshot: %v", err)
		}
		time.AfterFunc(time.Minute, resume)
		if sum := perform(t, start(c, drifting(1)), 0); sum != 14 {
			t.Errorf("ACKNOWLEDGED: the sum is %d", sum)
		}
	})
}

// After a rise of the version, no program needs the old rules.
func TestSnapshotAfterRise(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old := c.mustOpenRuled(1)
		perform(t, old, 1)
		old.space.Close()
		next := c.mustOpenRuled(2)
		before := next.Usage().Base
		perform(t, next, 1)
		synctest.Wait()
		if before > 1 || next.Base().Version != 2 {
			t.Errorf("VERSION: the snapshot was at %d, and is %+v", before, next.Base())
		}
	})
}

// Another program writes that snapshot if its writer leaves.
func TestWriterLeavesAfterRise(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old := c.mustOpenRuled(1)
		perform(t, old, 1)
		old.space.Close()
		a, b := c.mustOpenRuled(2), c.mustOpenRuled(2)
		c.SetDelay(10 * time.Millisecond)
		resume := b.Pause()
		perform(t, a, 1)
		c.Check(a.Wait(t.Context(), func(*ruled) bool { return a.Writer() != "" }))
		a.Pause() // so that it cannot finish
		resume()
		time.Sleep(time.Second)
		a.space.Close()
		time.Sleep(time.Minute)
		if b.Usage().Base <= 1 {
			t.Error("VERSION: there is no snapshot")
		}
	})
}

// A busy copy is not taken for a crashed one.
func TestBusyWitness(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old := start(c, drifting(0))
		perform(t, old, 1, 13)
		time.AfterFunc(10*time.Second, old.Pause())
		if sum := perform(t, start(c, drifting(1)), 0); sum != 14 {
			t.Errorf("ACKNOWLEDGED: the sum is %d", sum)
		}
	})
}

// slowStore wraps the one store of its program. Its operations take a while.
type slowStore struct{ *drift }

func (s slowStore) Apply(at Moment, n int) int {
	time.Sleep(2 * time.Second)
	return s.drift.Apply(at, n)
}

// A repeated OpenMachine waits for the Apply of the first attempt, which would change the restored store.
func TestRetryWithSharedStore(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old := start(c, drifting(0))
		perform(t, old, 5)
		old.space.Close()
		s, store := c.open(), &drift{}
		fresh := func() slowStore { return slowStore{store} }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, first := openMachine(ctx, s, "service", fresh)
		_, second := openMachine(t.Context(), s, "service", fresh)
		if first == nil || second != nil || store.Sum != 5 {
			t.Errorf("the store has %d after the errors %v and %v", store.Sum, first, second)
		}
	})
}
