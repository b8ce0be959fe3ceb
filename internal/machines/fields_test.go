// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// counts counts operations of any type.
type counts[Op any] struct{ N int }

func (x *counts[Op]) Apply(Moment, Op) int { x.N++; return x.N }
func zero[M any]() *M                      { return new(M) }

type (
	oldRule struct{ Network netip.Prefix }
	newRule struct {
		oldRule
		Port  int
		Limit *int
	}
)

func TestOperationFields(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old, next := start(c, zero[counts[oldRule]]), start(c, zero[counts[newRule]])
		_, err := old.Do(t.Context(), oldRule{netip.PrefixFrom(netip.IPv4Unspecified(), 33)})
		if err == nil || errors.Is(err, ErrUnknown) {
			t.Fatalf("RUNNING: an operation that cannot be decoded: %v", err)
		}
		_, err = next.Do(t.Context(), newRule{Limit: new(0)})
		if !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "oldRule.Limit") {
			t.Fatalf("RUNNING: a field that a copy lacks: %v", err)
		}
		perform(t, next, newRule{})
		perform(t, old, oldRule{})
		old.space.Close()
		start(c, zero[counts[oldRule]]).space.Close()
		perform(t, next, newRule{Port: 1})
		_, err = openMachine(t.Context(), c.open(), "service", zero[counts[oldRule]])
		if n := perform(t, next, newRule{Port: 1}); n != 4 || !strings.Contains(err.Error(), "oldRule.Port") {
			t.Errorf("RUNNING: after %d operations, the old type opens with %v", n, err)
		}
	})
}

// These states are releases of one service.
type (
	withFees    struct{ N, Fees int }
	withCharges struct{ N, Charges int }
	withVisits  struct {
		N      int
		Visits map[string]int
	}
)

func (x *withFees) Apply(Moment, string) int    { x.N++; x.Fees++; return x.N }
func (x *withCharges) Apply(Moment, string) int { x.N++; x.Charges++; return x.N }
func (x *withVisits) Apply(Moment, string) int  { x.N++; return x.N }

func wantFees(t *testing.T, c *cluster, want int) {
	t.Helper()
	o := start(c, zero[withFees])
	defer o.space.Close()
	o.Peek(func(x *withFees) {
		if x.Fees != want {
			t.Errorf("KEPT: the fees are %d, want %d", x.Fees, want)
		}
	})
}

// The idle copy with a field writes the snapshots for a busy one without it.
func TestRemovedField(t *testing.T) { testRemovedField(t, 40) }

func TestRemovedFieldUnderLoad(t *testing.T) {
	testlong.Test(t, "200 MiB of operations")
	testRemovedField(t, 200<<20/len(page))
}

func testRemovedField(t *testing.T, pages int) {
	synctest.Test(t, func(t *testing.T) {
		logged := captureLog(t)
		c := newCluster(t, 1)
		c.SetDelay(time.Microsecond) // otherwise the scheduler decides how far the idle copy lags behind
		old := start(c, zero[withFees])
		next := start(c, zero[counts[string]], replicated.WithDroppedFields("counts.Fees"))
		perform(t, next, slices.Repeat([]string{page}, pages)...)
		if logged() != "" || next.Usage().Log > 2*minLog {
			t.Errorf("KEPT: the usage is %+v, and the log has %q", next.Usage(), logged())
		}
		count := perform(t, next, "")
		next.space.Close() // first, because it would write a snapshot that is due when it is alone
		old.space.Close()
		wantFees(t, c, count)

		old = start(c, zero[withFees])
		next = start(c, zero[counts[string]], replicated.WithDroppedFields("counts.Fees"))
		addPages(t, next, 20)
		old.space.Close() // the running copy takes over the snapshots
		addPages(t, next, 20)
		wantFees(t, c, 0)
	})
}

// If the better writer does not react, operations fail before a snapshot drops its values.
func TestBetterWriterHangs(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.limits.MaxLog = 2 * minLog
		old := start(c, zero[withFees])
		next := start(c, zero[counts[string]])
		resume := old.Pause()
		var err error
		for i := 0; i < 70 && err == nil; i++ {
			_, err = next.Do(t.Context(), page)
		}
		if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "lacks fields of the other copies") {
			t.Errorf("KEPT: %v", err)
		}
		resume()
		time.Sleep(time.Minute)
		wantFees(t, c, addPages(t, next, 40))
	})
}

// refuse returns the error of an OpenMachine that must fail, and change nothing.
func refuse[M machine[Op, R], Op, R any](t *testing.T, c *cluster, rule string, fresh func() M, opts ...Option) string {
	t.Helper()
	s := c.open(opts...)
	defer s.Close()
	stored := func() map[string]uint64 {
		synctest.Wait()
		versions := map[string]uint64{}
		for key, e := range c.Entries("service") {
			versions[key] = e.Version
		}
		return versions
	}
	before := stored()
	_, err := openMachine(t.Context(), s, "service", fresh)
	if after := stored(); !errors.Is(err, ErrStopped) || !maps.Equal(before, after) {
		t.Fatalf("%s: %T opens with %v; the log has %v, and had %v", rule, fresh(), err, after, before)
	}
	return err.Error()
}

// A value is safe from a rollback when its program closes, or a second after its operation.
func TestRollbackKeepsField(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			start(c, zero[counts[string]]).space.Close()
			unused := start(c, zero[withVisits])
			perform(t, unused, "")
			unused.space.Close()
			start(c, zero[counts[string]]).space.Close() // an empty field is no obstacle
			endAfter(t, c, crashes, zero[withFees], "")
			got := refuse(t, c, "KEPT", zero[counts[string]])
			if !strings.Contains(got, `WithDroppedFields("counts.Fees")`) || !strings.Contains(got, "at position") {
				t.Error(got)
			}
			wantFees(t, c, 1)
		})
	}
}

// withHold has a field that is empty most of the time.
type withHold struct{ N, Held int }

func (x *withHold) Apply(_ Moment, operation string) int {
	x.N++
	x.Held = strings.Count(operation, "hold")
	return x.N
}

// A value is also safe from a rollback if its field has had one before, and the last snapshot has none.
func TestRollbackKeepsRefilledField(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		o := start(c, zero[withHold])
		perform(t, o, "hold")
		time.Sleep(time.Second)
		addPages(t, o, 20)
		time.Sleep(time.Second)
		perform(t, o, "hold")
		o.space.Close()
		got := refuse(t, c, "KEPT", zero[counts[string]])
		if !strings.Contains(got, "counts.Held") {
			t.Error(got)
		}
	})
}

func TestRenamedField(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		old := start(c, zero[withFees])
		perform(t, old, "")
		time.Sleep(time.Second)
		_, err := openMachine(t.Context(), c.open(), "service", zero[withCharges])
		if err == nil || !strings.Contains(err.Error(), `WithDroppedFields("withCharges.Fees")`) {
			t.Fatalf("KEPT: a rename beside the old program: %v", err)
		}
		dropping := start(c, zero[withCharges], replicated.WithDroppedFields("withCharges.Fees"))
		n := addPages(t, dropping, 20)
		dropping.space.Close()
		old.space.Close()
		wantFees(t, c, n)

		refuse(t, c, "KEPT", zero[withCharges])
		s, cable := c.openOverCable(replicated.WithDroppedFields("withCharges.Fees"))
		alone := mustOpen(t, s, "service", zero[withCharges])
		old = start(c, zero[withFees])
		cable.Pull()
		addPages(t, old, 20)
		cable.Plug()
		time.Sleep(10 * time.Second)
		perform(t, alone, "") // it has restored a snapshot of the old program
	})
}

// New programs agree on a field that they fill at once, although they start together beside a busy old one.
func TestAddedField(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.SetDelay(5 * time.Millisecond)
		old := start(c, zero[counts[string]])
		var programs sync.WaitGroup
		programs.Go(func() { perform(t, old, slices.Repeat([]string{page[:8<<10]}, 300)...) })
		var all [8]*object[*withFees, string, int]
		for i := range all {
			time.Sleep(15 * time.Millisecond)
			programs.Go(func() { all[i] = start(c, zero[withFees]) })
		}
		programs.Wait()
		for _, o := range all {
			perform(t, o, "")
			fees := 0
			o.Peek(func(x *withFees) { fees = x.Fees })
			wantFees(t, c, fees)
		}
	})
}

func TestAddedMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged := captureLog(t)
		c := newCluster(t, 1)
		perform(t, start(c, zero[counts[string]]), "")
		start(c, zero[withVisits])
		silent := logged()
		start(c, func() *withVisits { return &withVisits{Visits: map[string]int{}} })
		if silent != "" || strings.Count(logged(), "withVisits.Visits") != 1 {
			t.Errorf("the log has %q", logged())
		}
	})
}

// The reserve of full data takes only small entries, so a program with many fields lists none.
func TestManyFieldsInFullData(t *testing.T) {
	type wide struct {
		A update.SnapshotInfo
		B update.Envelope
		C update.Write
	}
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		perform(t, start(c, zero[counts[wide]]), wide{C: update.Write{Key: page}})
		c.SetLimit(1000)
		if !start(c, zero[counts[wide]]).IsBrief() {
			t.Error("the data is not full")
		}
	})
}

// A program also keeps a field that was still empty when it opened.
func TestFieldFilledLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged := captureLog(t)
		c := newCluster(t, 1)
		old, next := start(c, zero[withFees]), start(c, zero[counts[string]])
		addPages(t, old, 20)
		old.space.Close()
		addPages(t, next, 20)
		if !strings.Contains(logged(), "values in counts.Fees") {
			t.Errorf("KEPT: the log has %q", logged())
		}
		next.space.Close()
		wantFees(t, c, 40)
	})
}

// A starting program requests no snapshot that would erase its own field.
func TestStartKeepsField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1) // a rollback after a rename
		old := start(c, zero[withFees])
		addPages(t, old, 20)
		old.space.Close()
		start(c, zero[withCharges], replicated.WithDroppedFields("withCharges.Fees"))
		wantFees(t, c, 20)

		c = newCluster(t, 1) // the restart of a canary
		start(c, zero[counts[string]])
		canary := start(c, zero[withFees])
		perform(t, canary, "", "")
		canary.space.Close()
		wantFees(t, c, 2)

		c = newCluster(t, 1) // the second program of a release that also removes an empty field
		start(c, zero[withVisits])
		wantFees(t, c, addPages(t, start(c, zero[withFees]), 20))
	})
}
