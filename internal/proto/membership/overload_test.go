// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
	"evensong/internal/testing/testlong"
)

// startedCluster returns n daemons in one ring.
func startedCluster(t *testing.T, n int, tweak func(int, *Config)) *cluster {
	c := newCluster(t, 1, n)
	c.tweak = tweak
	c.form(100*time.Millisecond, 3*time.Second)
	c.Pass(time.Second)
	return c
}

func (d *daemon) runLate(delay time.Duration) {
	d.c.Pass(delay + time.Millisecond)
	d.input(func(now time.Duration, fx *Effects) { d.m.HandleLate(now, delay, 0, fx) })
}

// runLateOften makes five timers in a row late, so that the daemon's estimate follows.
func (d *daemon) runLateOften(delay time.Duration) {
	for range 5 {
		d.runLate(delay)
	}
}

// Late timers stretch the timers of a daemon, unless it is only one. The others follow unless they are a sound
// majority. Calm brings the timers back.
func TestSlowdown(t *testing.T) {
	c := startedCluster(t, 3, nil)
	d, peer := c.nodes[0], c.nodes[1]
	var seen []int
	for range 4 {
		d.runLate(300 * time.Millisecond)
		seen = append(seen, d.m.detector.Slowdown())
	}
	if slowest := peer.m.detector.Pace().Slowest; slowest != detect.DefaultTokenTimeout {
		t.Errorf("a sound majority waits for %v", slowest)
	}
	c.nodes[2].runLate(100 * time.Millisecond)
	c.nodes[2].runLate(100 * time.Millisecond)
	c.Pass(50 * time.Millisecond)
	if !slices.Equal(seen, []int{1, 2, 4, 4}) || peer.m.detector.Pace().Slowest < time.Second {
		t.Errorf("the slowdowns are %v, and a peer waits for %v", seen, peer.m.detector.Pace().Slowest)
	}
	c.within(6*time.Second, "calm", func() bool { return peer.m.detector.Pace().Slowest == detect.DefaultTokenTimeout })
	if d.noted(NoteOverloaded) != 1 || d.noted(NoteOverloadEnded) != 1 || peer.noted(NoteTimeoutDiffers) > 0 ||
		len(d.installs) > 2 {
		t.Errorf("the notes are %v, and the peer's %v", d.notes, peer.notes)
	}
}

// An overdue token stretches the timers of a large cluster only if the daemon itself waits for the processor.
func TestOverdueToken(t *testing.T) {
	d := startedCluster(t, 24, nil).nodes[0]
	for _, x := range []struct {
		delay    time.Duration
		slowdown int
	}{{time.Millisecond, 1}, {10 * time.Millisecond, 2}} {
		d.runLateOften(x.delay)
		d.input(func(now time.Duration, _ *Effects) { d.m.HandleOverdue(now) })
		if got := d.m.detector.Slowdown(); got != x.slowdown {
			t.Errorf("OVERLOAD: with timers that are %v late, the slowdown is %d", x.delay, got)
		}
	}
}

// After one daemon has doubled the timers, another one follows only if its delay would exceed them.
func TestOverdueTokenWithStretchedTimers(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, row := range []struct {
		delay    time.Duration
		patient  bool // it stretches the timers of a change, but not the token timeout
		slowdown int
	}{{20 * time.Millisecond, false, 1}, {40 * time.Millisecond, false, 2}, {40 * time.Millisecond, true, 2}} {
		d := startedCluster(t, 24, nil).nodes[0]
		d.runLateOften(row.delay)
		d.input(func(now time.Duration, _ *Effects) {
			if row.patient {
				d.m.detector.ObserveSilence(now, d.m.table.Rows[2])
				if !d.m.detector.ChoosePatience(now, nil) {
					t.Fatal("the change after a verdict is not patient")
				}
			}
			d.m.table.Rows[1].Timeout = 2*d.m.cfg.TokenTimeout + time.Millisecond // it announces one doubling
			d.m.keepPace(now)
			d.m.HandleOverdue(now)
		})
		if d.m.detector.Slowdown() != row.slowdown {
			t.Errorf("OVERLOAD: %+v: the slowdown is %d", row, d.m.detector.Slowdown())
		}
	}
}

// An overdue token keeps a daemon's doubled timers from halving. They double again only if its delay would exceed them.
func TestOverdueTokenWithOwnStretchedTimers(t *testing.T) {
	for delay, want := range map[time.Duration]int{20 * time.Millisecond: 2, 40 * time.Millisecond: 4} {
		c := startedCluster(t, 24, nil)
		d := c.nodes[0]
		d.input(func(now time.Duration, _ *Effects) { d.m.slowDown(now) })
		c.Pass(d.m.cfg.TokenTimeout) // it announces the timers
		d.runLateOften(delay)
		d.input(func(now time.Duration, _ *Effects) {
			d.m.HandleOverdue(now)
			if d.m.detector.CalmAt() != now+health.CalmTime*d.m.cfg.TokenTimeout {
				t.Errorf("OVERLOAD: with timers that are %v late, the overdue token is no sign of overload", delay)
			}
		})
		if d.m.detector.Slowdown() != want {
			t.Errorf("OVERLOAD: with timers that are %v late, the slowdown is %d, want %d",
				delay, d.m.detector.Slowdown(), want)
		}
	}
}

// A daemon of a large cluster that waits for the processor sends no additional probes while the token is away.
func TestCrowdedDaemonAddsNoProbes(t *testing.T) {
	for delay, want := range map[time.Duration]bool{time.Millisecond: true, 5 * time.Millisecond: false} {
		d := startedCluster(t, 24, nil).nodes[0]
		d.runLateOften(delay)
		d.input(func(now time.Duration, _ *Effects) { d.m.HandleStall(now) })
		probes := d.m.soonAt != 0
		if probes != want {
			t.Errorf("LIVE-12: with timers that are %v late, an additional probe is due: %t", delay, probes)
		}
	}
}

// A member that hangs during an attempt of a large cluster does not slow the others down.
func TestHangDuringAttempt(t *testing.T) {
	rows := []struct {
		victim, witness int // the victim hangs when the witness reaches the state
		state           State
	}{
		{12, 0, StateCommit}, {22, 0, StateCommit}, {12, 14, StateCommit}, {0, 14, StateCommit}, {12, 14, StateRecover},
	}
	for _, row := range testlong.Cases(t, 5, rows) {
		c := startedCluster(t, 24, nil)
		c.kill(23)
		for end := c.Now + time.Second; c.nodes[row.witness].m.State() != row.state; c.Pass(100 * time.Microsecond) {
			if c.Now > end {
				t.Fatalf("%+v: no attempt has begun", row)
			}
		}
		c.kill(row.victim)
		c.within(2*time.Second, "the change", func() bool { return c.together(c.all()...) })
		if slices.ContainsFunc(c.nodes, func(d *daemon) bool { return d.m.detector.Slowdown() > 1 }) {
			t.Errorf("%+v: LIVE-13: a sound daemon has slowed down", row)
		}
	}
}

// A file with twice the timeout is no overload.
func TestOtherTimeoutIsNoSlowdown(t *testing.T) {
	c := startedCluster(t, 2, func(i int, cfg *Config) { cfg.TokenTimeout = detect.DefaultTokenTimeout << i })
	if c.nodes[0].noted(NoteTimeoutDiffers) == 0 {
		t.Error("no note says that the timeouts differ")
	}
}

// Size stretches the token timeout and the lease, unless the file sets timers. Neither does overload then.
func TestFixedTimers(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for fixed, want := range map[bool]detect.Pace{
		false: {Slowest: 2 * detect.DefaultTokenTimeout, Quickest: detect.DefaultTokenTimeout, Wait: 1.25, Repeat: 2.5},
		true:  {Slowest: detect.DefaultTokenTimeout, Quickest: detect.DefaultTokenTimeout, Wait: 1, Repeat: 1},
	} {
		d := startedCluster(t, 40, func(_ int, cfg *Config) { cfg.FixedTimers = fixed }).nodes[0]
		pause := d.m.detector.Pause()
		d.runLate(100 * time.Millisecond)
		d.runLate(100 * time.Millisecond)
		d.c.Pass(100 * time.Millisecond)
		if got := d.m.detector.Pace(); got != want || (d.m.detector.Pause()-pause).Abs() > pause/100 {
			t.Errorf("fixed %t: the pace is %+v, want %+v; the pause was %v and is %v",
				fixed, got, want, pause, d.m.detector.Pause())
		}
	}
}

// In a large cluster, most Joins and probes are brief.
func TestBriefPackets(t *testing.T) {
	testlong.Test(t, "a long simulation")
	c := newCluster(t, 1, 40)
	count := map[bool]int{}
	c.Drop = func(_, to int, s *packet.Send) bool {
		if s.Kind != packet.KindJoin && s.Kind != packet.KindProbe {
			return false
		}
		j, err := packet.ParseJoin(s.Bytes[packet.HeaderSize:])
		if err != nil {
			t.Fatalf("a packet for daemon %d: %v", to, err)
		}
		count[len(j.Named) > 0]++
		return false
	}
	c.form(100*time.Millisecond, 3*time.Second)
	clear(count)
	c.kill(0)
	c.within(2*time.Second, "crash", func() bool { return c.together(c.all()...) })
	if count[true] < 4*count[false] {
		t.Errorf("%d packets are brief, and %d whole", count[true], count[false])
	}
}

// A large cluster first takes failures for overload. It still gives up a link that is cut, and a daemon that loses
// much.
func TestBadLinksInLargeCluster(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const n, bad = 24, 23
	for name, lost := range map[string]func(c *cluster, from, to int) bool{
		"cut one way":     func(_ *cluster, from, to int) bool { return from == 5 && to == bad },
		"cut in the ring": func(_ *cluster, from, to int) bool { return from == bad-1 && to == bad },
		"lossy":           func(c *cluster, _, to int) bool { return to == bad && c.Rand.IntN(2) == 0 },
	} {
		c := startedCluster(t, n, nil)
		c.Drop = func(from, to int, _ *packet.Send) bool { return lost(c, from, to) }
		c.within(30*time.Second, name, func() bool { return c.together(c.all()[:bad]...) })
		c.Drop = nil
		c.within(15*time.Second, name+", healed", func() bool { return c.together(c.all()...) })
	}
}

// Brief packets fit a path that drops fragments, so they do not show that the Commit token needs parts.
func TestLargeClusterWithoutFragments(t *testing.T) {
	c := newCluster(t, 1, 32)
	c.Carries = func(_, _ int) int { return packet.BaseDatagram }
	c.form(100*time.Millisecond, 3*time.Second)
}

// A starved daemon measures no loss, but it sees that a lossy link has healed.
func TestStarvedDaemonEndsVeto(t *testing.T) {
	c := startedCluster(t, 5, nil)
	c.Drop = func(from, to int, _ *packet.Send) bool { return from == 4 && to == 0 && c.Rand.IntN(2) == 0 }
	d := c.nodes[0]
	c.within(time.Minute, "veto", func() bool {
		return d.m.detector.Vetoes(d.m.table.Lookup(c.nodes[4].id.Inc)) && !c.together(c.all()...)
	})
	c.Drop = nil
	for range 20 {
		d.runLate(70 * time.Millisecond)
		c.Pass(300 * time.Millisecond)
	}
	if !c.together(c.all()...) {
		t.Error("the healthy daemon is still out")
	}
}

// The timers of a large cluster are normal soon after the overload, also if the slow daemon has ended. One slow token
// is no overload.
func TestLargeClusterCalmsDown(t *testing.T) {
	testlong.Test(t, "a long simulation")
	c := startedCluster(t, 48, nil)
	peer := c.nodes[0]
	calm := func() bool {
		return peer.m.detector.Pace().Slowest == detect.DefaultTokenTimeout && c.together(c.all()...)
	}
	for i, d := range c.nodes[1:3] {
		var seen []int
		for range 3 {
			d.input(func(now time.Duration, _ *Effects) { d.m.HandleTokenWait(now, time.Second, time.Second) })
			c.Pass(300 * time.Millisecond)
			seen = append(seen, d.m.detector.Slowdown())
		}
		if !slices.Equal(seen, []int{1, 2, 4}) {
			t.Errorf("slow tokens make the slowdowns %v", seen)
		}
		if i == 1 {
			c.kill(d.i)
		}
		c.within(5*time.Second, "calm", calm)
	}
}
