// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/data"
)

// embedded returns a replica without a file and without a state directory. Each letter of voters is a name.
func embedded(name string, run uint64, voters string) *Machine {
	named := strings.Split(voters, "")
	return New(Config{Me: name, Run: run, Named: named, Voters: DefaultVoters(named), Join: voters == ""}, nil)
}

// command runs an operator's command at a replica, and delivers its messages.
func (r *ringOf) command(m *Machine, do func(*Effects) error) error {
	var fx Effects
	err := do(&fx)
	r.order(m, &fx)
	if fx.Reform {
		r.form(r.all...)
	}
	return err
}

func (r *ringOf) recoverAt(m *Machine, from string) error {
	return r.command(m, func(fx *Effects) error { return m.Recover(from, 1000*r.n, fx) })
}

func (r *ringOf) bootstrapAt(m *Machine) error {
	return r.command(m, func(fx *Effects) error { return m.Bootstrap(1000*r.n, fx) })
}

func (r *ringOf) addVoter(m *Machine, name string) error {
	return r.command(m, func(fx *Effects) error { return m.AddVoter(name, fx) })
}

func seatsOf(m *Machine) (ids []uint64) {
	for _, v := range m.voters().Voters {
		ids = append(ids, v.ID)
	}
	return ids
}

// The first of two names waits for the second one. A third daemon is no substitute.
func TestBootstrapCountsByName(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	e := embedded("e", 1, "em")
	r.form(e, embedded("x", 3, ""))
	if e.State() != StateWaiting || !strings.Contains(e.WhyWaiting().String(), "start m,") {
		t.Fatalf("LOST: without m, e is %v: %s", e.State(), e.WhyWaiting())
	}
	r.form(e, embedded("m", 2, "em"))
	if !e.Complete() {
		t.Errorf("with m, e is %v: %s", e.State(), e.WhyWaiting())
	}
}

// withoutSeatID returns a voter whose stored list has the ID zero for all seats.
func withoutSeatID(name string, run uint64) *Machine {
	list := List{Since: 1, Voters: []Voter{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
	return New(embedded(name, run, "abc").cfg, oldDisk(list, "x"))
}

// Seats with the ID zero count until their successors can claim them.
func TestSeatsWithoutID(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	a, b := withoutSeatID("a", 1), withoutSeatID("b", 2)
	r.form(a, b)
	if !a.Complete() || !slices.Equal(seatsOf(a), []uint64{0, 0, 0}) {
		t.Fatalf("SEATS: while c is away, a is %v with the seats %v", a.State(), seatsOf(a))
	}
	r.form(a, b, embedded("c", 3, "abc"))
	if !a.Complete() || !slices.Equal(seatsOf(a), []uint64{1, 2, 3}) {
		t.Fatalf("SEATS: after its return, a is %v with the seats %v", a.State(), seatsOf(a))
	}
	for _, l := range a.lists {
		if seats(l) < 2 {
			t.Errorf("SEATS: two votes were missing at once: %v", l)
		}
	}
}

// A cluster in memory that no program uses needs no operator, however its daemons restart.
func TestClaimsLeaveDataBlank(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	a, b := embedded("a", 1, "abc"), embedded("b", 2, "abc")
	r.form(a, b, embedded("c", 3, "abc"))
	r.form(a, b, embedded("c", 4, "abc"))
	r.form(a, embedded("b", 5, "abc"), embedded("c", 6, "abc"))
	if !a.Complete() {
		t.Errorf("LIVE: a is %v: %s", a.State(), a.WhyWaiting())
	}
}

// Data that is set aside waits for a command, whatever list its daemon gets.
func TestAsideUntilCommand(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	b, c := embedded("b", 2, "abc"), embedded("c", 3, "abc")
	r.form(embedded("a", 1, "abc"), b, c)
	r.update(b)
	a := embedded("a", 4, "a")
	r.form(a)
	r.update(a)
	own := a.Epoch()
	mark := a.Stored()
	r.form(a, b, c)
	r.update(b)
	change, _ := a.Since(mark)
	continues := b.Complete() && slices.Equal(b.Aside(), []string{"a"})
	isRecorded := change != nil && change.Aside
	if !continues || !isRecorded || a.Download.waiting.length > 0 {
		t.Fatalf("ASIDE: b is %v beside %v; a writes %+v, and queues %d",
			b.State(), b.Aside(), change, a.Download.waiting.length)
	}
	if err := r.recoverAt(a, "a"); !errors.Is(err, ErrOthersWork) {
		t.Errorf("ASIDE: the choice of the single voter's data: %v", err)
	}
	empty := embedded("e", 5, "")
	r.form(a, empty)
	why := empty.WhyWaiting().String()
	if !strings.Contains(why, "of a is set aside") || strings.Contains(why, "recover") {
		t.Errorf("ADVICE: at an empty member beside such data: %s", why)
	}
	r.form(a, b)
	for _, from := range []string{"a", "b", ""} {
		if err := r.recoverAt(a, from); !errors.Is(err, ErrAside) {
			t.Fatalf("ASIDE: beside a minority, the choice of %q: %v", from, err)
		}
	}
	disk, _, _ := a.DurableState()
	a = New(embedded("a", 4, "abc").cfg, disk)
	for _, members := range [][]*Machine{{a}, {a, b, c}} {
		r.form(members...)
		if a.State() != StateWaiting || a.Epoch() != own {
			t.Fatalf("ASIDE: among %d, a is %v with data %d", len(members), a.State(), a.Epoch())
		}
	}
	if !strings.Contains(a.WhyWaiting().String(), "recover --from b --yes") {
		t.Errorf("ADVICE: %s", a.WhyWaiting())
	}
	if err := r.recoverAt(a, "b"); err != nil || !a.Complete() || a.Epoch() != b.Epoch() || a.Replacements() == 0 {
		t.Errorf("ASIDE: after the command, a is %v: %v", a.State(), err)
	}
}

// Members with Join bootstrap at a command, and an empty one takes data only beside its peer.
func TestJoin(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	a, b := embedded("a", 1, ""), embedded("b", 2, "")
	a.peers.None = true
	r.form(a, b)
	var late Effects
	if a.State() != StateWaiting || b.Bootstrap(1, &late) != nil || r.bootstrapAt(a) != nil {
		t.Fatalf("JOIN: no bootstrap: a is %v", a.State())
	}
	r.order(b, &late)
	r.update(a)
	if !a.Complete() || a.Epoch().IsRecovered() || !b.AwaitsPeer() || b.Len() > 0 {
		t.Fatalf("JOIN: a is %v, and b is %v with %d entries", a.State(), b.State(), b.Len())
	}
	if !errors.Is(r.bootstrapAt(b), ErrExists) || !errors.Is(r.addVoter(a, "b"), ErrAbstains) {
		t.Error("JOIN: b can bootstrap or vote without the data")
	}
	_ = r.command(b, func(fx *Effects) error {
		b.SetPeers(Peers{Members: []string{"a"}}, fx)
		return nil
	})
	c := embedded("c", 3, "")
	c.peers.Members = []string{"b"}
	r.form(a, b, c)
	if err := errors.Join(r.addVoter(a, "b"), r.addVoter(a, "c")); err != nil || !b.Complete() {
		t.Fatalf("JOIN: beside its peer, b is %v: %v", b.State(), err)
	}

	for _, name := range []string{"x", "a"} { // only a voter takes data without any peer
		empty := embedded(name, 4, "")
		empty.peers.None = true
		r.form(empty, b, c)
		if empty.Complete() != (name == "a") {
			t.Errorf("JOIN: %s is %v", name, empty.State())
		}
	}
	x, y := embedded("x", 5, ""), embedded("y", 6, "")
	x.peers.Members = []string{"y"}
	y.peers.Members = []string{"x"}
	r.form(b, c, x, y)
	if !x.AwaitsPeer() || !y.AwaitsPeer() {
		t.Errorf("JOIN: beside each other, two empty peers are %v and %v", x.State(), y.State())
	}
	r.form(b, x)
	why := x.WhyWaiting().String()
	if !strings.Contains(why, "start a, c,") {
		t.Errorf("ADVICE: at an empty member beside a minority: %s", why)
	}
	r.form(b)
	if err := r.recoverAt(b, "b"); err != nil || !slices.Equal(seatsOf(b), []uint64{vacant, 2, vacant}) {
		t.Errorf("JOIN: a recovery from a copy has the seats %v: %v", seatsOf(b), err)
	}
	r.form(c)
	if err := r.recoverAt(c, ""); err != nil || !slices.Equal(seatsOf(c), []uint64{3}) {
		t.Errorf("JOIN: an empty recovery has the seats %v: %v", seatsOf(c), err)
	}
}

// A bootstrap that only other members have delivered can be repeated.
func TestInterruptedBootstrap(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	a, b := embedded("a", 1, ""), embedded("b", 2, "")
	b.peers.Members = []string{"a"}
	r.form(a, b)
	var fx Effects
	err := a.Bootstrap(9000, &fx)
	err = errors.Join(err, b.HandleMessage(r.now(), r.now(), "a", fx.Sends[0].Payload, &Effects{}))
	r.form(a, b)
	if err = errors.Join(err, r.bootstrapAt(a)); err != nil || !b.Complete() || b.Epoch() <= 9000 {
		t.Errorf("JOIN: b is %v with data %d: %v", b.State(), b.Epoch(), err)
	}
}

// A copy of a single voter's data meets a quorum, also with damage. That stops neither cluster.
func TestCopyIsSetAside(t *testing.T) {
	for _, health := range []Health{Sound, Damaged} {
		r := &ringOf{t: t, direct: true}
		a, x := embedded("a", 1, "a"), New(Config{Me: "x", Run: 9}, nil)
		r.form(a, x)
		r.update(a)
		b, c := embedded("b", 2, "bcd"), embedded("c", 3, "bcd")
		r.form(b, c, embedded("d", 4, "bcd"))
		r.update(b)
		x.health = health
		r.form(b, c, x)
		if !b.Complete() || !x.IsAside() {
			t.Fatalf("ASIDE: beside a %v copy, b is %v", health, b.State())
		}
		r.form(a, x)
		if !a.Complete() || !x.Complete() {
			t.Errorf("ASIDE: after the return of its %v copy, a is %v, and the copy %v", health, a.State(), x.State())
		}
	}
}

// Without a file, a member's data survives a newcomer that has begun data beside a daemon without a vote.
func TestStrayBesideSingleVoter(t *testing.T) {
	r := &ringOf{t: t, direct: true}
	m, e := embedded("m", 1, "m"), embedded("e", 2, "e")
	r.form(m)
	r.update(m)
	r.form(e, New(Config{Me: "f", Run: 3}, nil))
	r.update(e)
	disk, _, _ := m.DurableState()
	m = New(embedded("m", 1, "efm").cfg, disk)
	r.form(m, e)
	if m.State() != StateWaiting {
		t.Errorf("REPLACED: m is %v", m.State())
	}
}

// An orderly stop waits until a restarted voter has its seat, and not only the log.
func TestNeededUntilClaimed(t *testing.T) {
	testNeededUntilClaimed(t, true)
	testNeededUntilClaimed(t, false) // the seats have the ID zero
}

func testNeededUntilClaimed(t *testing.T, hasIDs bool) {
	r := &ringOf{t: t, direct: true}
	a, b := withoutSeatID("a", 1), withoutSeatID("b", 2)
	if hasIDs {
		a, b = embedded("a", 1, "abc"), embedded("b", 2, "abc")
		r.form(a, b, embedded("c", 3, "abc"))
		r.update(a)
	}
	c := embedded("c", 4, "abc")
	c.cfg.Durable = true // so that it acknowledges the log only when told
	r.form(a, b, c)
	var hold Effects
	_, version, length := c.DurableState()
	c.HandleWritten(r.now(), version, length, &hold)
	err := a.HandleMessage(r.now(), r.now(), "c", hold.Sends[0].Payload, &Effects{})
	if err != nil || !a.Needed() {
		t.Errorf("SEATS: a may stop, although c has no vote yet: %v", err)
	}
}

// Empty data gets the newest rules, also beside absent voters.
func TestRulesOfEmptyRecovery(t *testing.T) {
	r := &ringOf{t: t}
	a := embedded("a", 1, "abc")
	r.form(a)
	err := r.recoverAt(a, "")
	disk, _, _ := a.DurableState()
	state, _ := Replay(disk)
	if err != nil || state.Rules() != data.Rules {
		t.Errorf("RULES: the data has rules %d: %v", state.Rules(), err)
	}
}

// The advice names swapped state directories.
func TestSwappedDirectories(t *testing.T) {
	r, a, b, c := threeVoters(t)
	r.update(a)
	b.cfg.Me = "c"
	c.cfg.Me = "b"
	r.form(a, b, c)
	why := a.WhyWaiting().String()
	if !strings.Contains(why, "c has the state directory of b, and b has the state directory of c") {
		t.Errorf("ADVICE: %s", why)
	}
}
