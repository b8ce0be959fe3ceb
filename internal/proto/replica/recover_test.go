// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// ringOf orders the messages of some replicas, and delivers each to all.
type ringOf struct {
	t   *testing.T
	all []*Machine
	n   uint64

	passed time.Duration // beside the second that each configuration takes

	hasOlder bool // a daemon of the previous release is a member

	direct bool // the replicas acknowledge writes in datagrams; otherwise in the order, as in a large ring

	clock   func() uint64            // the wall clock of a replica; nil: it follows the configurations
	clockOf func(name string) uint64 // takes the place of clock
}

// form begins a configuration of the replicas.
func (r *ringOf) form(all ...*Machine) {
	r.t.Helper()
	for _, m := range r.all {
		m.HandleSignal(&Effects{})
	}
	r.all, r.n = all, r.n+1
	names := make([]string, len(all))
	for i, m := range all {
		names[i] = m.cfg.Me
	}
	out := make([]Effects, len(all))
	for i, m := range all {
		conf := regular(evs.RingID{Seq: r.n, Rep: 1}, procs(names...))
		if r.hasOlder {
			conf.Level = evs.LowestLevel
		}
		clock := 1000 * r.n
		if r.clock != nil {
			clock = r.clock()
		}
		if r.clockOf != nil {
			clock = r.clockOf(m.cfg.Me)
		}
		m.HandleConfiguration(r.now(), conf, clock, &out[i])
		m.directHolds = m.directHolds && r.direct
	}
	for i := range out {
		r.order(all[i], &out[i])
	}
	r.skipCheckpoints()
}

// skipCheckpoints lets donors answer without the snapshots that they wait for.
func (r *ringOf) skipCheckpoints() {
	for {
		i := slices.IndexFunc(r.all, func(m *Machine) bool { return m.Donor.Checkpoint() != 0 })
		if i < 0 {
			return
		}
		var fx Effects
		r.all[i].Advance(r.all[i].Donor.answerAt, &fx)
		r.order(r.all[i], &fx)
	}
}

// outlastLeases ends the wait for the read leases of absent daemons, which follows a bootstrap or a recovery.
func (r *ringOf) outlastLeases() {
	if slices.ContainsFunc(r.all, func(m *Machine) bool { return m.state.isInTerm() && m.wait.commitAfter > r.now() }) {
		r.pass(waitOf(data.MaxReadLease))
	}
}

// now is so late that no lease is left from before.
func (r *ringOf) now() time.Duration { return time.Duration(r.n)*time.Second + r.passed }

// order delivers the messages of a replica, and the answers of the others.
func (r *ringOf) order(from *Machine, fx *Effects) {
	r.t.Helper()
	for _, s := range fx.Sends {
		for _, m := range r.all {
			var out Effects
			if err := m.HandleMessage(r.now(), r.now(), from.cfg.Me, s.Payload, &out); err != nil {
				r.t.Fatal(err)
			}
			defer r.order(m, &out)
		}
	}
}

func (r *ringOf) update(from *Machine) {
	r.t.Helper()
	r.order(from, &Effects{Sends: []Send{{evs.Safe, AppendUpdate(nil, []byte("x"))}}})
}

// choose lets an operator recover the data of a daemon through a replica, at a time of the wall clock.
func (r *ringOf) choose(at *Machine, from string, clock uint64) {
	r.t.Helper()
	var fx Effects
	if err := at.Recover(from, clock, &fx); err != nil {
		r.t.Fatal(err)
	}
	r.order(at, &fx)
}

// proposeRemoval lets an operator remove a voter through a replica, and returns the messages without ordering them.
func (r *ringOf) proposeRemoval(at *Machine, name string) *Effects {
	r.t.Helper()
	fx := new(Effects)
	if err := at.RemoveVoter(name, fx); err != nil {
		r.t.Fatal(err)
	}
	return fx
}

func (r *ringOf) failDisk(m *Machine, trouble DiskError) {
	r.t.Helper()
	var fx Effects
	m.HandleDiskError(trouble, &fx)
	r.order(m, &fx)
}

func replicaOf(name string, id uint64) *Machine {
	return New(Config{Me: name, ID: id, Voters: []string{"a", "b", "c"}}, nil)
}

func started(t *testing.T, want uint64, all ...*Machine) {
	t.Helper()
	for _, m := range all {
		if m.State() != StateStarted || m.Committed() != update.Position(want) {
			t.Errorf("%s is %v with %d entries committed, want %d", m.cfg.Me, m.State(), m.Committed(), want)
		}
	}
}

// TestRemovalBesideAbsentVoter: the refusal names the voter that the operator must start or remove first.
func TestRemovalBesideAbsentVoter(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c := replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3)
	r.form(a, b, c)
	r.update(a)
	r.form(a, b)
	if err := a.RemoveVoter("b", &Effects{}); !errors.Is(err, ErrNoMajority) ||
		!strings.Contains(err.Error(), "c is not connected; start it, or remove it first") {
		t.Error(err)
	}
}

// TestRecover: a majority of the voters has lost its memory. Its old members come back later, and take the new
// data at a command.
func TestRecover(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c, d := replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3), replicaOf("d", 4)
	refused := func(m *Machine, from string, want error) {
		t.Helper()
		if err := m.Recover(from, 1, &Effects{}); !errors.Is(err, want) {
			t.Errorf("recovery from %q: %v, want %v", from, err, want)
		}
	}
	refused(a, "a", ErrComparing)
	r.form(a, b, c, d)
	r.update(a)
	const first = 5 // the list, the rules, the term, the wait of locks, and the update
	started(t, first, a, b, c, d)
	refused(a, "a", ErrCommits)

	r.form(c, d) // a and b are cut off
	r.update(c)
	refused(c, "a", ErrAway)
	if copies := c.Copies(); len(copies) != 2 || !copies[0].Newest || !copies[1].Newest || copies[0].Updates != first {
		t.Errorf("the copies are %+v", copies)
	}
	r.form(d, replicaOf("e", 5))
	refused(d, "e", ErrNoCopy)
	refused(d, "", ErrNoSeat)

	r.form(c, d)
	r.choose(d, "d", 5000)
	r.outlastLeases()
	started(t, first+3, c, d) // with the entries for the epoch, the term and the wait
	r.update(c)
	begins := func(p update.Position, name update.Epoch) bool {
		return bytes.Equal(c.Update(p), update.AppendBegin(nil, name))
	}
	if c.Epoch() != 5001 || !begins(first, 5001) || !begins(0, 1000) || string(c.Update(first-1)) != "x" {
		t.Errorf("the data is %d", c.Epoch())
	}

	r.form(a, b) // they do not know of that, and continue
	r.update(a)
	r.update(a)
	started(t, first+3, a, b)
	r.form(a, b, d) // the only voter of the new data is away
	if !a.Undecided() || a.AllBlank() {
		t.Error("old data goes on beside recovered data")
	}
	r.form(a, b, c, d)
	if !a.Undecided() {
		t.Error("the recovered data replaces later updates of a majority without an operator")
	}
	r.recover(d)
	r.update(a)
	for _, m := range r.all {
		if m.Epoch() != d.Epoch() || !m.Epoch().IsRecovered() {
			t.Errorf("%s has data %d", m.cfg.Me, m.Epoch())
		}
	}
	for _, m := range r.all { // a and b had updates that the others do not have
		if c, _ := m.Since(Mark{}); c.Replaces != (m == a || m == b) {
			t.Errorf("%s must keep its old data: %t", m.cfg.Me, c.Replaces)
		}
	}
	var voters []string
	for _, v := range a.VoterStates() {
		if v.Complete {
			voters = append(voters, v.Name)
		}
	}
	if !slices.Equal(voters, []string{"a", "b", "c"}) {
		t.Errorf("the voters %q are complete; a and b should have taken their seats", voters)
	}
}

// TestReplacedVoter: another daemon takes the name of a voter, and votes once it has the data.
func TestReplacedVoter(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	r.update(a)
	other := replicaOf("a", 7)
	r.form(other, b, c)
	r.update(b)
	r.form(other, b)
	r.update(b)
	if other.State() != StateStarted || other.Committed() != other.Len() {
		t.Errorf("the new daemon does not count: %v", other.VoterStates())
	}
	r.form(a, c)
	if a.State() == StateStarted {
		t.Error("the old daemon still counts")
	}
}

// TestFirstStateDirectory: the daemons get state directories, one after the other. Then the list distinguishes them
// from others with their names.
func TestFirstStateDirectory(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c := replicaOf("a", 0), replicaOf("b", 0), replicaOf("c", 0)
	r.form(a, b, c)
	r.update(a)
	old, _, _ := a.DurableState()
	for i := range r.all {
		all := slices.Clone(r.all)
		all[i] = replicaOf(all[i].cfg.Me, uint64(i+1))
		r.form(all...)
		r.update(all[0])
		for _, v := range all[0].VoterStates() {
			if !v.Complete {
				t.Errorf("after restart %d, %s does not count", i+1, v.Name)
			}
		}
	}
	last := r.all[2]
	r.form(r.all[0], r.all[1])
	r.update(r.all[0])
	r.form(New(Config{Me: "a", ID: 9}, old), last)
	if last.State() == StateStarted {
		t.Error("another daemon of the name votes with an old memory")
	}
}

// New data gets only rules that all members know.
func TestRulesOfNewData(t *testing.T) {
	for hasOlder, rules := range map[bool]uint64{true: data.LiveRules, false: data.Rules} {
		r := &ringOf{t: t, hasOlder: hasOlder}
		r.form(replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3))
		if got := r.all[0].log.at(1); !slices.Equal(got, firstUpdate(rules)) {
			t.Errorf("the first update is %x, want rules %d", got, rules)
		}
	}
}

// TestFewDaemons: a single voter that has lost its memory does not begin without the daemon that may have a copy.
func TestFewDaemons(t *testing.T) {
	r := &ringOf{t: t}
	daemon := func(name string, id uint64) *Machine {
		return New(Config{Me: name, ID: id, Voters: []string{"a"}, Named: []string{"a", "b"}}, nil)
	}
	a, b := daemon("a", 1), daemon("b", 2)
	r.form(a)
	if a.State() != StateWaiting || !a.Few() {
		t.Error("LOST: the data begins at one of two daemons")
	}
	r.form(a, b)
	r.update(b)
	started(t, 6, a, b)
	r.form(a)
	r.update(a)
	started(t, 8, a)

	other := daemon("a", 3)
	r.form(other)
	r.form(other, b)
	if !b.Undecided() || b.AllBlank() {
		t.Error("the data begins anew beside a copy")
	}
}

// TestNeeded: a replica reports while others still copy updates that only this replica has.
func TestNeeded(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c := replicaOf("a", 0), replicaOf("b", 0), replicaOf("c", 0)
	r.form(a, b, c)
	r.update(a)
	r.form(a, b)
	if a.Needed() || b.Needed() {
		t.Error("replicas wait for an absent one")
	}
	r.form(a, b, c)
	if b.Needed() {
		t.Error("a replica waits though all have the data")
	}
	r.all = []*Machine{a, b} // c reads nothing yet
	r.n++
	c = replicaOf("c", 0)
	ring, names, out := evs.RingID{Seq: r.n, Rep: 1}, []string{"a", "b", "c"}, make([]Effects, 3)
	for i, m := range []*Machine{a, b, c} {
		m.HandleSignal(&Effects{})
		m.HandleConfiguration(r.now(), regular(ring, procs(names...)), 9000, &out[i])
	}
	for i, m := range []*Machine{a, b, c} {
		r.order(m, &out[i])
	}
	if !a.Needed() || !b.Needed() {
		t.Error("a replica would stop while another one copies the data")
	}
	r.order(c, &Effects{Sends: []Send{{evs.Agreed, appendHold(nil, ring, 0, inMemory)}}})
	if a.Needed() || b.Needed() {
		t.Error("a replica waits though the others have the data")
	}
}

// TestOlderCopy: an operator chooses a daemon that lacks updates, while another one has dropped the entries before
// them.
func TestOlderCopy(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c, d := replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3), replicaOf("d", 4)
	r.form(a, b, c, d)
	r.update(a)
	disk, _, _ := c.DurableState()
	r.update(a)
	r.update(a)
	d.Compact(d.Epoch(), d.Committed(), [][]byte{[]byte("state")})

	c = New(c.cfg, disk)
	r.form(d, c, replicaOf("e", 5))
	r.choose(d, "c", 5000)
	r.outlastLeases()
	for _, m := range r.all {
		if m.State() != StateStarted || m.Committed() != disk.Committed+3 || m.Snapshot() != nil {
			t.Errorf("LIVE: %s is %v with %d entries committed, want those of c and the new beginning", m.cfg.Me, m.State(), m.Committed())
		}
	}
}

// An operator chooses a daemon that lacks updates. Another one has applied them, and has freed its earlier snapshot. So
// it cannot return to the chosen position, and must copy the data.
func TestOlderCopyBesideFreedSnapshot(t *testing.T) {
	r := &ringOf{t: t}
	a, b := replicaOf("a", 1), replicaOf("b", 2)
	c, d := replicaOf("c", 3), replicaOf("d", 4)
	r.form(a, b, c, d)
	r.update(a)
	disk, _, _ := c.DurableState()
	d.Compact(d.Epoch(), d.Committed(), [][]byte{[]byte("state")})
	d.FreeSnapshot()
	r.update(a)

	r.form(d, New(c.cfg, disk), replicaOf("e", 5))
	r.choose(d, "c", 5000)
	r.outlastLeases()
	started(t, uint64(disk.Committed)+3, r.all...)
	if d.Resets() == 0 || d.Snapshot() != nil {
		t.Error("d keeps a state with the update that the operator has given up")
	}
}

// Two operators change the same list of voters. Only the first change counts.
func TestConcurrentChangesOfVoters(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	var first, second Effects
	err := errors.Join(a.RemoveVoter("b", &first), b.RemoveVoter("c", &second))
	if err != nil {
		t.Fatal(err)
	}
	r.order(a, &first)
	r.order(b, &second)
	if !c.voters().HasName("c") || c.voters().HasName("b") {
		t.Errorf("ORDER: the voters are %v", c.voters())
	}
}
