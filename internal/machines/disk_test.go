// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

func TestDiskLogWaitsForCopies(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		s.stop(c)
		block, release := s.hang()
		b.tape.edit(func(t *tapeState) { t.onSync = block })
		var err error
		n := -1
		for ; err == nil && n < 100; n++ {
			_, err = a.Do(s.Context(), row{strings.Repeat("x", 200)})
		}
		if !errors.Is(err, replicated.ErrFull) {
			s.Errorf("KEPT: one store has synced, and Do returns %v", err)
		}
		s.wantProblem("the log is full")
		s.wantError(a.SetCopies(s.Context(), 3), "use 1 to 2 copies")
		s.must(a.SetCopies(s.Context(), 1))
		s.write(a, 50)
		s.wantProblem("!the log is full")
		release()
		s.wantEqual(n+50, a, b)
	})
}

// Three logs share data that is smaller than the limit of each one.
func TestDiskLogsShareSmallData(t *testing.T) {
	testlong.Test(t, "large data")
	inStudio(t, daemon.Config{DataLimit: 16 << 20}, func(s *studio) {
		s.logBytes = 0
		var writers sync.WaitGroup
		for i := range 3 {
			s.machine = fmt.Sprint("tape", i)
			cfg := s.config("a", "a")
			cfg.Members = cfg.Members[:1]
			p := s.beginWith(cfg, &tape{})
			s.must(p.outcome())
			writers.Go(func() {
				for range 40 {
					_, err := p.Do(s.Context(), row{strings.Repeat("x", 300<<10)})
					if err != nil {
						s.Error(err)
						return
					}
				}
			})
		}
		writers.Wait()
	})
}

// In data that other objects have filled, a member still opens, and a trim makes capacity for operations.
func TestDiskInFullData(t *testing.T) {
	inStudio(t, daemon.Config{DataLimit: 1 << 20}, func(s *studio) {
		s.logBytes = 0
		a, b, c := s.openAll()
		s.write(a, 100)
		s.stop(c)
		filler, err := replicated.OpenMap[string](s.Context(), s.operator, "filler")
		for i, size := 0, 64<<10; size > 0; i++ {
			if err = errors.Join(err, filler.Put(s.Context(), fmt.Sprint(i), strings.Repeat("x", size))); err != nil {
				size, err = size/2, nil
			}
		}
		c = s.open("c", c.tape)
		s.write(a, 200)
		s.wantEqual(300, a, b, c)
	})
}

func TestDiskTransferOutlastsLog(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		s.stop(c)
		s.write(a, 50)
		slow := &tape{}
		slow.onRestore = func(r io.Reader) error {
			s.write(a, 100)
			stores, err := s.operator.Stores(s.Context(), "tape")
			if err != nil || stores[2].State != "receiving" {
				s.Errorf("the stores are %+v, %v", stores, err)
			}
			slow.edit(func(t *tapeState) { t.onRestore, t.restores = nil, 0 })
			return slow.Restore(r)
		}
		c = s.open("c", slow)
		s.wantEqual(150, a, b, c)
		if state := slow.state(); state.restores != 1 || len(state.synced.Texts) < 50 {
			s.Errorf("LIVE: %d transfers, and %d synced operations", state.restores, len(state.synced.Texts))
		}
	})
}

func TestDiskWithoutDonor(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		s.write(a, 50)
		s.stop(a, b, c)
		c = s.begin("c", &tape{})
		s.wantProblem("no running store")
		a = s.open("a", a.tape)
		s.must(c.outcome())
		s.wantEqual(50, a, c)
	})
}

func TestDiskFailedRestore(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, _, c := s.openAll()
		s.stop(c)
		s.write(a, 50)
		full := &tape{}
		full.onRestore = func(io.Reader) error { return errors.New("disk full") }
		s.wantError(s.begin("c", full).outcome(), "deadline exceeded", "Restore: disk full")
		if n := full.state().restores; n < 3 || n > 8 {
			s.Errorf("%d attempts in a minute, want a backoff", n)
		}

		wrong := &tape{}
		wrong.onRestore = func(io.Reader) error { return wrong.Commit(c.tape.state().committed.Mark) }
		s.wantError(s.begin("c", wrong).outcome(), "another mark")
		s.wantRefusal("c", wrong, "another mark")
		c = s.open("c", &tape{})
		s.wantEqual(50, a, c)

		// A damaged store is no candidate for an adoption either.
		s.stop(c)
		wrong.edit(func(t *tapeState) { t.committed = reel{} })
		wrong.onRestore = func(io.Reader) error { return wrong.Commit(replicated.Unmarked) }
		s.wantError(s.begin("c", wrong).outcome(), "another mark")
		s.must(s.operator.DeleteMachine(s.Context(), "tape"))
		s.wantRefusal("c", wrong, "another mark")
	})
}

func TestDiskFaultStopsOneCopy(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		c.tape.edit(func(t *tapeState) { t.onApply = func(row) error { return errors.New("disk full") } })
		s.write(a, 5)
		<-c.Done()
		s.wantError(c.Err(), "operation 1 ", "disk full")
		if state := c.tape.state(); len(state.open)+len(state.committed.Texts) > 0 {
			s.Errorf("ONCE: the failed operation is in the store: %+v", state)
		}
		s.wantError(s.operator.SkipOperation(s.Context(), "tape", 1), "a store has applied it")
		c.tape.edit(func(t *tapeState) { t.onApply = nil })
		s.wantEqual(5, a, b, s.open("c", c.tape))
	})
}

func TestDiskHungCommit(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		block, release := s.hang()
		c.tape.edit(func(t *tapeState) { t.onCommit = block })
		s.write(a, 50)
		time.Sleep(10 * time.Second)
		s.wantProblem("hangs in Commit")
		release()
		s.wantEqual(50, a, b, c)
		s.wantProblem("!hangs")
	})
}

func TestDiskSkipsOperation(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		ctx := s.Context()
		block, release := s.hang()
		a, b, c := s.openAll()
		s.write(a, 2)
		for p, fault := range map[*player]func(){a: func() { panic("bad") }, b: block} {
			p.tape.edit(func(t *tapeState) {
				t.onApply = func(r row) error {
					if r.Text == "poison" {
						fault()
					}
					return nil
				}
			})
		}
		s.stop(c)
		_, err := a.Do(ctx, row{"poison"})
		s.wantError(err, "it took effect", "operation 3 ", "SkipOperation")
		s.wantError(s.operator.SkipOperation(s.within(2*time.Second), "tape", 3), `"b" runs, and may apply it`)
		s.wantError(s.operator.SkipOperation(ctx, "tape", 4), "ends with operation 3")
		time.Sleep(10 * time.Second)
		s.wantProblem("operation 3 hangs")
		s.wantError(b.Latest(s.within(time.Second)), "operation 3 hangs")

		c = s.open("c", c.tape) // its release applies the operation, and it stops before the operator looks
		s.wantError(s.operator.SkipOperation(ctx, "tape", 3), "a store has applied it")
		s.stop(c)
		s.must(s.operator.SkipOperation(ctx, "tape", 3))
		release()
		<-b.Done()
		a, b = s.open("a", a.tape), s.open("b", b.tape)
		s.write(a, 1)
		s.wantRefusal("c", c.tape, "lost or skipped")
		s.write(a, 50)
		s.wantEqual(53, a, b, s.open("c", &tape{}))
	})
}

func TestDiskDivergence(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		a, b, c := s.openAll()
		a.tape.edit(func(t *tapeState) { t.bias = 1 }) // the wrong store is the only writer
		s.write(a, 1)
		time.Sleep(5 * time.Second)
		s.wantError(a.Err(), `other results than ["b" "c"]`)
		s.wantRefusal("a", a.tape, "diverged")
		s.write(b, 50)

		// Two stores that disagree both stay, also through a restart. They neither donate nor trim.
		c.tape.edit(func(t *tapeState) { t.bias = 1 })
		s.write(b, 1)
		s.wantProblem("different results")
		s.stop(b, c)
		b, c = s.open("b", b.tape), s.open("c", c.tape)
		a = s.begin("a", &tape{})
		s.wantProblem("no running store with undisputed results")
		var err error
		n := 51
		for ; err == nil && n < 150; n++ {
			_, err = b.Do(s.within(time.Second), row{strings.Repeat("x", 200)})
		}
		s.wantError(err, "the log is full")
		s.stop(c)
		s.must(a.outcome())
		s.write(b, 50)
		s.wantEqual(n+50, a, b, s.open("c", &tape{}))
		s.wantProblem("!different results")
	})
}

// wideRow is the operation of a later release.
type wideRow struct {
	Text  string
	Color string
}

type wideTape struct{ *tape }

func (p wideTape) Apply(at replicated.Moment, r wideRow) (string, error) {
	place, err := p.tape.Apply(at, row{r.Text})
	return fmt.Sprint("place ", place), err
}

func TestDiskRollingDeploy(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		ctx := s.Context()
		a, b, c := s.openAll()
		s.options = []replicated.Option{replicated.WithHeldVersion()}
		deploy := func(name string, old *player) *replicated.DiskObject[wideRow, string] {
			s.stop(old)
			old.tape.edit(func(t *tapeState) { t.version = 1 })
			o, err := replicated.OpenDiskMachine(ctx, s.space(), "tape", wideTape{old.tape}, s.config(name, name))
			s.must(err)
			return o
		}
		wantVersion := func(o *replicated.DiskObject[wideRow, string], r wideRow, want int) {
			s.Helper()
			_, err := o.Do(ctx, r)
			if got := a.tape.state().inForce; err != nil || got != want {
				s.Fatalf("the operation has version %d, want %d: %v", got, want, err)
			}
		}
		o := deploy("a", a)
		_, err := o.Do(ctx, wideRow{Color: "red"})
		if !errors.Is(err, errors.ErrUnsupported) {
			s.Errorf("a field that running programs lack: %v", err)
		}
		wantVersion(o, wideRow{Text: "old"}, 0)
		s.wantError(o.Upgrade(ctx), "update or stop it")
		s.wantProblem("!different results")
		deploy("b", b)
		last := deploy("c", c)
		wantVersion(o, wideRow{Color: "red"}, 0)
		s.must(o.Upgrade(ctx))
		wantVersion(o, wideRow{}, 1)
		s.must(last.Close())
		s.wantError(s.begin("c", &tape{}).outcome(), "version 1 of the rules", "update it")
	})
}

// Concurrent callers share transactions, and each gets the result of its own operation.
func TestDiskBatches(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		s.logBytes = 0
		a, b, c := s.openAll()
		before := a.tape.state().writes
		var callers sync.WaitGroup
		for i := range 300 {
			callers.Go(func() {
				place, err := a.Do(s.Context(), row{fmt.Sprint(i)})
				if err != nil || a.tape.state().committed.Texts[place] != fmt.Sprint(i) {
					s.Errorf("operation %d has the place %d: %v", i, place, err)
				}
			})
		}
		callers.Wait()
		s.wantEqual(300, a, b, c)
		if commits := a.tape.state().writes - before; commits > 200 {
			s.Errorf("300 concurrent operations have needed %d commits", commits)
		}
	})
}
