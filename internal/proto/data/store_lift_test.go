// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"slices"
	"testing"

	"evensong/internal/proto/update"
)

// someClock is a time in 2027, in microseconds.
const someClock = 1_800_000_000_000_000

// begun returns data after its first term has begun, as package replica begins it.
func begun(epoch update.Epoch, rules uint64) *State {
	s := New(epoch)
	s.Apply(update.AppendBegin(nil, epoch))
	s.Apply(update.AppendRules(nil, rules))
	s.Apply(update.AppendRaise(nil, uint64(epoch)))
	return s
}

// newWithRules returns new data whose only update sets the rules.
func newWithRules(rules uint64) *State {
	s := New(1000)
	s.Apply(update.AppendRules(nil, rules))
	return s
}

func restored(t *testing.T, s *State) *State {
	t.Helper()
	c, err := Restore(s.Snapshot(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func announcePort(s *State) { s.Apply(update.Port{Name: "a", URL: "http://a"}.Append(nil)) }

func TestLifted(t *testing.T) {
	for _, c := range []struct{ revision, clock, want int64 }{
		{100, someClock, someClock},
		{someClock - 1, someClock, someClock - 1 + RevisionLeap},
		{100, MaxLift + 1, 100 + RevisionLeap},
		{MaxLift - 5, someClock, MaxLift},
		{MaxLift, someClock, MaxLift + 2},
	} {
		got := Lifted(c.revision, uint64(c.clock))
		if got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// Two recoveries from the same copy share no revision.
func TestRecoveriesRepeatNoRevision(t *testing.T) {
	s := begun(someClock, 3)
	announcePort(s)
	seen := s.Store().Revision()
	for _, epoch := range []update.Epoch{someClock + 1001, someClock + 2001} {
		c := restored(t, s)
		c.Apply(update.AppendBegin(nil, epoch))
		st := c.Store()
		if st.Compacted() <= seen+1 || st.Revision() != int64(epoch) {
			t.Errorf("after revision %d, the store has %d, and is compacted at %d", seen, st.Revision(), st.Compacted())
		}
		enterStore(c, 1).storeOps(putOp("a", 1))
		seen = st.Revision()
	}
}

// A store that begins after a recovery follows the clock, too. Other stores begin at 1, as in etcd.
func TestStoreBeginsAfterRecovery(t *testing.T) {
	withoutStore := begun(someClock, 3)
	withoutStore.Apply(update.AppendBegin(nil, someClock+1001))
	for name, c := range map[string]struct {
		s      *State
		lifted bool
	}{
		"new data":             {begun(someClock, 3), false},
		"empty recovered data": {begun(someClock+1, 3), true},
		"the same, rules 2":    {begun(someClock+1, 2), false},
		"a copy without store": {withoutStore, true},
	} {
		s := restored(t, c.s)
		announcePort(s)
		want := int64(1)
		if c.lifted {
			want = int64(s.Epoch().Plus(s.At()))
		}
		if s.Store().Revision() != want {
			t.Errorf("%s: the store begins at revision %d, want %d", name, s.Store().Revision(), want)
		}
	}
}

// The term rises with each majority, and with nothing else. A daemon with a snapshot has the same one.
func TestTerm(t *testing.T) {
	for _, rules := range []uint64{2, 3} {
		s := begun(someClock, rules)
		last := uint64(0)
		for _, step := range []struct {
			name     string
			updates  [][]byte
			least    uint64
			skipsNot bool // a snapshot of rules 2 has a lower term
		}{
			{"the first term", nil, someClock, false},
			{"a later one", [][]byte{update.AppendRaise(nil, someClock+9000)}, someClock + 9000, false},
			{"a clock that is behind", [][]byte{update.AppendRaise(nil, someClock)}, 0, true},
			{"a recovery", [][]byte{update.AppendBegin(nil, someClock+20001), update.AppendRaise(nil, someClock)}, someClock + 20001, true},
			{"the next term", [][]byte{update.AppendRaise(nil, someClock+30000)}, someClock + 30000, false},
		} {
			for _, u := range step.updates {
				s.Apply(u)
			}
			term := s.Term()
			for range 100 {
				s.Skip()
			}
			if term <= last || term < step.least || s.Term() != term {
				t.Errorf("rules %d, %s: the term %d follows %d, and becomes %d", rules, step.name, term, last, s.Term())
			}
			copied := restored(t, s).Term()
			mayBeLower := rules == 2 && step.skipsNot
			if copied > term || (copied < term && !mayBeLower) {
				t.Errorf("rules %d, %s: the term is %d, but %d in a snapshot", rules, step.name, term, copied)
			}
			last = term
		}
	}
}

// Daemons that differ in the term of rules 2 agree after the upgrade.
func TestTermAfterUpgrade(t *testing.T) {
	s := begun(someClock, 2)
	s.Apply(update.AppendBegin(nil, someClock+1001))
	s.Apply(update.AppendRaise(nil, someClock))
	before := s.Term()
	c := restored(t, s)
	s.Apply(update.AppendRules(nil, 3))
	c.Apply(update.AppendRules(nil, 3))
	if s.Term() < before || !bytes.Equal(slices.Concat(s.Snapshot()...), slices.Concat(c.Snapshot()...)) {
		t.Errorf("the term %d has become %d at one daemon, and %d at another", before, s.Term(), c.Term())
	}
}

// With rules 4, a recovery lifts a short revision to steps of 20 microseconds, and a long one to microseconds.
func TestRecoveryKeepsRevisionShort(t *testing.T) {
	const steps = (someClock - 1_767_225_600_000_000) / 20
	for name, c := range map[string]struct {
		rules, clock uint64
		before, want int64
	}{
		"a low revision":       {4, someClock, 100, steps},
		"a recent lift":        {4, someClock, steps - 50, steps},
		"ahead of the clock":   {4, someClock, steps + 50, steps + 50 + RevisionLeap},
		"a clock before 2026":  {4, 1_700_000_000_000_000, 100, 100 + RevisionLeap},
		"the year 2088":        {4, 3_750_000_000_000_000, 100, 99_138_720_000_000},
		"the lowest long one":  {4, someClock, LongRevision, someClock},
		"a lift of rules 3":    {4, someClock, someClock - 5000, someClock},
		"a low one of rules 3": {3, someClock, 100, someClock},
	} {
		s := begun(1000, c.rules)
		announcePort(s)
		s.Store().restart(c.before)
		s.Apply(update.AppendBegin(nil, update.Epoch(c.clock)))
		if s.Store().Revision() != c.want || s.Store().Compacted() != c.want {
			t.Errorf("DATA-20: %s: revision %d follows %d, want %d", name, s.Store().Revision(), c.before, c.want)
		}
	}
	s := begun(someClock+1, 4)
	announcePort(s)
	if s.Store().Revision() != steps {
		t.Errorf("DATA-20: in empty recovered data, the store begins at %d, want %d",
			s.Store().Revision(), int64(steps))
	}
}

// An exact import follows the clock, unless its importer has chosen a revision for a short store of rules 4.
func TestExactImportKeepsRevisionShort(t *testing.T) {
	for _, c := range []struct {
		rules               uint64
		before, asked, want int64
	}{
		{4, 1, 100, 100},
		{4, 500, 100, 502},
		{4, 1, 0, (someClock - firstStep) / stepLength},
		{4, LongRevision, 100, someClock},
		{3, 1, 100, someClock},
	} {
		s := begun(someClock, c.rules)
		announcePort(s)
		s.Store().restart(c.before)
		client := enterStore(s, 1)
		client.exact(ExactStep{Do: ExactBegin, ID: 1, Revision: c.asked})
		client.exact(ExactStep{Do: ExactCommit, ID: 1})
		updates := int64(0)
		if c.want == someClock { // the clock of the state counts updates, too
			updates = int64(s.At())
		}
		if s.Store().Revision() != c.want+updates {
			t.Errorf("DATA-20: %+v: the store has revision %d", c, s.Store().Revision())
		}
	}
}
