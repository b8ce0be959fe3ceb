// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testseed"
)

// P-31, H9: a daemon accepts a new configuration in every state, also during a membership change. This causes no
// change, and the present one ends as usual. From then on, the daemon sends to the new peers.
func TestReconfigureInEveryState(t *testing.T) {
	for _, s := range allStates {
		d := newDuet(t, 1, true)
		d.to(s)
		next := Config{Peers: []netip.AddrPort{virtual.Address(9), virtual.Address(12)}, TokenTimeout: time.Second, Facts: []byte("y"), Accelerated: true}
		d.do(func(now time.Duration, fx *Effects) { d.m.Reconfigure(now, next, fx) })
		d.state(s)
		d.steps()
		if s == StateStarting || s == StateLeaving || s == StateLeft {
			if len(d.fx.Sends) > 0 {
				t.Errorf("%v: something was sent", s)
			}
		}
		switch s {
		case StateCommit:
			d.storeAll(nil)
			d.commit(d.token(10, 2))
			d.steps(StepRecover)
		case StateRecover:
			d.installed(10)
			d.state(StateOperational)
		case StateStarting:
			d.start()
			d.state(StateGather)
		case StateLeaving:
			for d.m.State() != StateLeft {
				d.advance()
			}
			continue
		case StateLeft:
			continue
		case StateGather, StateOperational:
		}
		for range 20 { // the new peer gets probes, and daemons that have answered get the new facts
			d.advance()
			for _, x := range d.fx.Sends {
				if x.Kind != packet.KindProbe && x.Kind != packet.KindJoin {
					continue
				}
				_, body, err := packet.Open(packet.ClusterID("c"), x.Bytes)
				if err != nil {
					t.Fatal(err)
				}
				j, err := packet.ParseJoin(body)
				if err != nil || j.TokenTimeout != 1000 || !j.Accelerated {
					t.Fatalf("%v: to %v: %+v, %v", s, x.To, j, err)
				}
				if !slices.Contains(x.To, virtual.Address(12)) && string(j.Facts) != "y" {
					t.Fatalf("%v: to %v: the facts are %q", s, x.To, j.Facts)
				}
				if slices.Contains(x.To, virtual.Address(12)) {
					s = 0
				}
			}
		}
		if s != 0 {
			t.Errorf("%v: nothing was sent", s)
		}
	}
}

// A difference is noted again when either side changes it, and when it is over.
func TestDifferencesAfterReconfigure(t *testing.T) {
	d := newDuet(t, 1, false)
	d.start()
	says := func(facts string, timeout uint32) (kinds []NoteKind) {
		j := d.says(packet.StateGather)
		j.TokenTimeout, j.Facts = timeout, []byte(facts)
		d.join(j)
		for _, x := range d.fx.Notes {
			if x.Kind == NoteTimeoutDiffers || x.Kind == NoteFactsDiffer || x.Kind == NoteFactsAgree {
				kinds = append(kinds, x.Kind)
			}
		}
		return kinds
	}
	change := func(facts string, timeout time.Duration) {
		d.do(func(now time.Duration, fx *Effects) {
			d.m.Reconfigure(now, Config{Facts: []byte(facts), TokenTimeout: timeout}, fx)
		})
	}
	for i, step := range []struct {
		mine   string // not empty: what I change to
		theirs string
		millis uint32
		want   []NoteKind
	}{
		{"", "x", 250, nil},
		{"", "y", 250, []NoteKind{NoteFactsDiffer}},
		{"", "y", 250, nil},
		{"", "z", 250, []NoteKind{NoteFactsDiffer}},
		{"w", "z", 500, []NoteKind{NoteFactsDiffer}},
		{"", "w", 500, []NoteKind{NoteFactsAgree}},
		{"", "w", 250, []NoteKind{NoteTimeoutDiffers}},
		{"w", "w", 250, []NoteKind{}},
		{"v", "w", 500, []NoteKind{NoteFactsDiffer}},
	} {
		if step.mine != "" {
			change(step.mine, 500*time.Millisecond)
		}
		if got := says(step.theirs, step.millis); !slices.Equal(got, step.want) {
			t.Errorf("step %d: notes %v, want %v", i, got, step.want)
		}
	}
}

// lists lets daemon i read a file that lists the daemons of these numbers.
func (c *cluster) lists(i int, who ...int) {
	c.nodes[i].input(func(now time.Duration, fx *Effects) {
		next := c.nodes[i].m.cfg
		next.Listed = names(who...)
		c.nodes[i].m.Reconfigure(now, next, fx)
	})
}

// noted reports whether daemon i has a note of this kind about daemon k since a time.
func (c *cluster) noted(i int, kind NoteKind, k int, since time.Duration) bool {
	return slices.ContainsFunc(c.nodes[i].notes, func(n timed) bool {
		return n.Kind == kind && n.at >= since && n.Peer.Name == fmt.Sprintf("d%02d", k)
	})
}

// The first daemon in ring order is removed from one file after the other, on a network that loses packets. Until the
// last file, no daemon reacts. Then the others exclude it in one change. It joins again when one file has it. All
// daemons note the difference.
func TestListsChangeOneByOne(t *testing.T) {
	for seed := range testseed.Of(t, 5, 20) {
		c := newCluster(t, seed, 5)
		c.Loss = 0.02
		c.form(0, 3*time.Second)
		for i := range 5 {
			c.lists(i, 0, 1, 2, 3, 4)
		}
		c.Pass(time.Second)
		begin := c.Now
		order := c.Rand.Perm(4)
		for _, k := range order[:3] {
			c.lists(k+1, 1, 2, 3, 4)
			c.Pass(time.Duration(c.Rand.Int64N(int64(time.Second))))
		}
		c.Pass(time.Second)
		if !c.together(0, 1, 2, 3, 4) || c.installsSince(1, begin) != 0 {
			t.Fatalf("seed %d: the members changed although daemon %d still lists all", seed, order[3]+1)
		}
		if first := order[0] + 1; !c.noted(first, NoteStillListed, 0, begin) || !c.noted(0, NoteNotListed, first, begin) {
			t.Errorf("seed %d: not said that the lists differ", seed)
		}
		c.lists(order[3]+1, 1, 2, 3, 4)
		c.within(1500*time.Millisecond, "removal", func() bool { return c.together(1, 2, 3, 4) })
		c.Pass(3 * time.Second)
		for i := 1; i < 5; i++ {
			if n := c.installsSince(i, begin); n != 1 || !c.together(1, 2, 3, 4) {
				t.Errorf("seed %d: daemon %d installed %d configurations, want 1", seed, i, n)
			}
			if !c.noted(i, NoteKeptOut, 0, begin) {
				t.Errorf("seed %d: daemon %d does not say that it keeps one out", seed, i)
			}
		}
		if !c.together(0) {
			t.Errorf("seed %d: the removed daemon is not alone", seed)
		}
		c.lists(order[1]+1, 0, 1, 2, 3, 4)
		c.within(2*time.Second, "return", func() bool { return c.together(0, 1, 2, 3, 4) })
	}
}

// Members with data wait for a newcomer's round trip. That wait must begin as soon as the first list lets the newcomer
// in. Otherwise they would report that they hear it, and then refuse the merge that follows from their reports.
func TestFirstListAddsDaemonInOneChange(t *testing.T) {
	for seed := range testseed.Of(t, 5, 200) {
		c := newCluster(t, seed, 4)
		c.tweak = func(i int, cfg *Config) {
			if i < 3 {
				cfg.Listed, cfg.Peers = names(0, 1, 2), cfg.Peers[:3]
			}
		}
		for i := range 3 {
			c.start(i)
			c.nodes[i].m.table.SetListVersion(packet.ListVersion{Epoch: 1})
		}
		c.within(time.Second, "start", func() bool { return c.together(0, 1, 2) })
		c.Pass(time.Second)
		begin := c.Now
		c.start(3)
		c.Pass(time.Duration(c.Rand.Int64N(int64(100 * time.Millisecond))))
		c.lists(0, 0, 1, 2, 3)
		hasHeard := false
		c.within(2*time.Second, "merge", func() bool {
			m := c.nodes[1].m
			r := m.table.Lookup(c.nodes[3].id.Inc)
			hears := r != nil && m.table.Rows[0].Heard.Has(r.Slot)
			if hasHeard && !hears {
				t.Fatalf("seed %d: a member has ceased to hear the newcomer", seed)
			}
			hasHeard = hears
			return c.together(0, 1, 2, 3)
		})
		if n := c.installsSince(1, begin); n != 1 {
			t.Errorf("seed %d: a member installed %d configurations, want 1", seed, n)
		}
	}
}

// While token timeouts differ, all daemons use the longest timeout and the shortest interval, within bounds.
func TestPace(t *testing.T) {
	d := newDuet(t, 1, false)
	d.to(StateOperational)
	for _, x := range []struct {
		millis uint32
		want   detect.Pace
	}{
		{250, detect.Pace{Slowest: 250 * time.Millisecond, Quickest: 250 * time.Millisecond, Wait: 1, Repeat: 1}},
		{5000, detect.Pace{Slowest: 5 * time.Second, Quickest: 250 * time.Millisecond, Wait: 1, Repeat: 1}},
		{50, detect.Pace{Slowest: 250 * time.Millisecond, Quickest: 50 * time.Millisecond, Wait: 1, Repeat: 1}},
		{4_000_000_000, detect.Pace{Slowest: 8 * time.Second, Quickest: 250 * time.Millisecond, Wait: 1, Repeat: 1}},
		{0, detect.Pace{Slowest: 250 * time.Millisecond, Quickest: 250 * time.Millisecond, Wait: 1, Repeat: 1}},
	} {
		j := d.says(packet.StateOperational)
		j.TokenTimeout, j.ProbeInterval = x.millis, x.millis
		d.join(j)
		if got := d.m.detector.Pace(); got != x.want {
			t.Errorf("a peer with %d ms: pace %v, want %v", x.millis, got, x.want)
		}
	}
	if d.now += time.Minute; true { // silence ends it
		d.do(d.m.Advance)
	}
	if got := d.m.detector.Pace().Slowest; got != 250*time.Millisecond {
		t.Errorf("slowest %v after a minute of silence", got)
	}
}
