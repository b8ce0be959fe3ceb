// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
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
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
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
		_, err = OpenMachine(t.Context(), c.open(), "service", zero[counts[oldRule]])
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
		c.delay = time.Microsecond // otherwise the scheduler decides how far the idle copy lags behind
		old := start(c, zero[withFees])
		perform(t, old, "")
		next := start(c, zero[counts[string]])
		perform(t, next, slices.Repeat([]string{page}, pages)...)
		if strings.Count(logged(), "values of counts.Fees") != 1 || next.usage().log > 2*minLog {
			t.Errorf("KEPT: the usage is %+v, and the log has %q", next.usage(), logged())
		}
		count := perform(t, next, "")
		next.space.Close() // first, because it would write a snapshot that is due when it is alone
		old.space.Close()
		wantFees(t, c, count)

		old = start(c, zero[withFees])
		next = start(c, zero[counts[string]])
		addPages(t, next, 20)
		old.space.Close() // the running copy takes over the snapshots
		addPages(t, next, 20)
		wantFees(t, c, 0)
	})
}

// If the better writer does not react, the other copy writes the snapshot before operations fail.
func TestBetterWriterHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged := captureLog(t)
		c := newCluster(t, 1)
		c.limits.MaxLog = 2 * minLog
		old := start(c, zero[withFees])
		next := start(c, zero[counts[string]])
		old.pause()
		addPages(t, next, 70)
		if !strings.Contains(logged(), "without the stored fields [counts.Fees]") {
			t.Errorf("KEPT: the log has %q", logged())
		}
	})
}

func TestRenamedField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		old := start(c, zero[withFees])
		perform(t, old, "")
		_, err := OpenMachine(t.Context(), c.open(), "service", zero[withCharges])
		if err == nil || !strings.Contains(err.Error(), `WithDroppedFields("withCharges.Fees")`) {
			t.Fatalf("KEPT: a rename beside the old program: %v", err)
		}
		dropping := start(c, zero[withCharges], WithDroppedFields("withCharges.Fees"))
		n := addPages(t, dropping, 20)
		dropping.space.Close()
		old.space.Close()
		wantFees(t, c, n)

		logged := captureLog(t)
		s, cable := c.openOverCable()
		alone, err := OpenMachine(t.Context(), s, "service", zero[withCharges])
		if err != nil || !strings.Contains(logged(), "withCharges.Fees") {
			t.Fatalf("KEPT: a rename without the old program: %v; the log has %q", err, logged())
		}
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
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.delay = 5 * time.Millisecond
		old := start(c, zero[counts[string]])
		var programs sync.WaitGroup
		programs.Go(func() { perform(t, old, slices.Repeat([]string{page[:8<<10]}, 300)...) })
		var all [8]*Object[*withFees, string, int]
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
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.apply(update.AppendRules(nil, data.Rules))
		perform(t, start(c, zero[counts[wide]]), wide{C: update.Write{Key: page}})
		c.apply(update.AppendLimit(nil, 1000))
		if !start(c, zero[counts[wide]]).flag("replay.isBrief").Load() {
			t.Error("the data is not full")
		}
	})
}

// A program also names a field that was still empty when it opened.
func TestFieldFilledLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged := captureLog(t)
		c := newCluster(t, 1)
		old, next := start(c, zero[withFees]), start(c, zero[counts[string]])
		addPages(t, old, 20)
		old.space.Close()
		addPages(t, next, 20)
		if !strings.Contains(logged(), "values of counts.Fees") {
			t.Errorf("KEPT: the log has %q", logged())
		}
	})
}

// onlyCharges has other results than withFees.
type onlyCharges struct{ Charges int }

func (x *onlyCharges) Apply(Moment, string) int { x.Charges++; return x.Charges }

// A starting program requests no snapshot that would erase its own field.
func TestStartKeepsField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1) // a rollback after a rename
		old := start(c, zero[withFees])
		addPages(t, old, 20)
		old.space.Close()
		start(c, zero[onlyCharges])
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
