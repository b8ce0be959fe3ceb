// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/membership"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// The pauses that LIVE-14 promises for a daemon that hangs.
const (
	maxHang       = 45 * ms
	maxHangLeased = 120 * ms // a program at that daemon has a read lease
)

// TestRollCallEndsPause lets each daemon hang, in a cluster of its own.
func TestRollCallEndsPause(t *testing.T) {
	testlong.Test(t, "a long simulation")
	t.Parallel()
	for _, limit := range []time.Duration{maxHang, maxHangLeased} {
		var worst time.Duration
		for seed := range testseed.Of(t, 1, 20) {
			for k := range 3 + 5 {
				daemons, i := 5, k
				if k >= 5 {
					daemons, i = 3, k-5
				}
				onStage(t, Config{Seed: seed<<3 | uint64(k)}, daemons, func(s *stage) {
					victim := s.daemons[i]
					m := s.numbers(s.other(victim))
					if limit == maxHangLeased {
						s.readLatest(victim, 1200*ms)
					}
					s.stall(victim, 100*ms+s.within(100*ms), 700*ms)
					pause := s.update(m, 5*ms, 1300*ms).longest()
					worst = max(worst, pause)
					if pause > limit || s.members(victim) != daemons {
						t.Errorf("seed %d, daemon %d of %d: LIVE-14: a pause of %v, then %d members",
							seed, i, daemons, pause, s.members(victim))
					}
				})
			}
		}
		t.Logf("the longest pause is %v of %v", worst, limit)
	}
}

// moments returns the times from first on that lie before end.
func moments(first, end, step time.Duration) (all []time.Duration) {
	for at := first; at < end; at += step {
		all = append(all, at)
	}
	return all
}

// TestHangDuringTick: a daemon hangs while it asks for a read lease. The others deliver its tick only with the change.
func TestHangDuringTick(t *testing.T) {
	for _, at := range testlong.Cases(t, 5, moments(0, 2*ms, 100*time.Microsecond)) {
		onStage(t, Config{Seed: 1}, 5, func(s *stage) {
			m := s.numbers(s.daemons[0])
			s.readLatest(s.daemons[2], ms)
			s.stall(s.daemons[2], at, 200*ms)
			pause := s.update(m, 5*ms, 250*ms).longest()
			if pause > maxHangLeased {
				t.Errorf("LIVE-14: a hang %v after a read pauses updates for %v", at, pause)
			}
		})
	}
}

// readLatest keeps a read lease at a daemon for some time.
func (s *stage) readLatest(at *daemon, length time.Duration) {
	m := s.numbers(at, replicated.WithLatest())
	go func() {
		for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(5 * ms) {
			_, _ = m.Get(s.t.Context(), "k")
		}
	}()
}

// TestRollCallWithRepeatedStalls lets one daemon stall for a time in each period.
func TestRollCallWithRepeatedStalls(t *testing.T) {
	testlong.Test(t, "a long simulation")
	rows := [][2]time.Duration{{50, 500}, {200, 1000}, {500, 2000}, {1000, 1500}, {2000, 5000}}
	for _, row := range rows {
		t.Run(fmt.Sprintf("%d in %d", row[0], row[1]), func(t *testing.T) {
			t.Parallel()
			prompt, longest := 100.0, time.Duration(0)
			for seed := range testseed.Of(t, 1, 20) {
				daemons := 3 + 2*int(seed/5%2)
				onStage(t, Config{Seed: seed}, daemons, func(s *stage) {
					victim := s.daemons[int(seed)%daemons]
					m := s.numbers(s.other(victim))
					s.flap(row[0]*ms, row[1]*ms, victim)
					took := s.update(m, 5*ms, 20*time.Second)
					prompt = min(prompt, took.shareBelow(20*ms))
					longest = max(longest, took.longest())
				})
			}
			t.Logf("at least %.1f %% prompt, the longest wait is %v", prompt, longest)
			if prompt < 96 {
				t.Errorf("LIVE-14: only %.1f %% of the updates are prompt", prompt)
			}
		})
	}
}

// TestRollCallAccusesNoSoundDaemon: neither loss nor distance makes a daemon seem silent. The side without a majority
// accuses nobody, and the majority excludes no daemon that it needs.
func TestRollCallAccusesNoSoundDaemon(t *testing.T) {
	testlong.Test(t, "a long simulation")
	everywhere := func(share float64) func(s *stage) {
		return func(s *stage) {
			for _, d := range s.daemons {
				lossy(share, true, false)(d)
			}
		}
	}
	for name, begin := range map[string]func(s *stage){
		"10 % loss":    everywhere(0.1),
		"25 % loss":    everywhere(0.25),
		"far":          func(s *stage) { s.moveAway(s.daemons[1], 20*ms) },
		"one cut link": func(s *stage) { s.daemons[0].Drops = between(s.daemons[0], s.daemons[2]) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range testseed.Of(t, 4, 40) {
				onStage(t, Config{Seed: seed}, 3+2*int(seed%2), func(s *stage) {
					m := s.numbers(s.daemons[0])
					s.locked(func() { begin(s) })
					s.update(m, 20*ms, 8*time.Second)
					s.update(m, 700*ms, 4*time.Second) // each roll call begins on an idle ring
					if n := s.verdicts(); n > 0 {
						t.Errorf("seed %d: LIVE-14: %d verdicts against daemons that answer", seed, n)
					}
				})
			}
		})
	}
}

// TestIdleRingCallsNoRoll: calls end when nothing waits, also if answers have suddenly become slow.
func TestIdleRingCallsNoRoll(t *testing.T) {
	for seed := range testseed.Of(t, 2, 20) {
		onStage(t, Config{Seed: seed}, 3, func(s *stage) {
			m := s.numbers(s.daemons[0])
			s.locked(func() { s.daemons[1].Far = 6 * ms })
			s.update(m, 20*ms, 100*ms)
			time.Sleep(time.Second)
			sent := func() (n int) {
				s.locked(func() { n = s.daemons[0].directs + s.daemons[1].directs + s.daemons[2].directs })
				return n
			}
			before := sent()
			time.Sleep(5 * time.Second)
			if n := sent() - before; n > 0 {
				t.Errorf("seed %d: LIVE-14: an idle ring sends %d direct packets", seed, n)
			}
		})
	}
}

func between(a, b *daemon) func(from, to *network.Machine) bool {
	return func(from, to *network.Machine) bool {
		return from == a.Machine && to == b.Machine || from == b.Machine && to == a.Machine
	}
}

// moveAway lengthens the way to a daemon within a second.
func (s *stage) moveAway(d *daemon, far time.Duration) {
	for i := range time.Duration(20) {
		s.net.After(50*ms*i, func() { d.Far = far * (i + 1) / 20 })
	}
}

// TestRollCallKeepsMajority: with three of five daemons left, a short stall must not end the majority.
func TestRollCallKeepsMajority(t *testing.T) {
	onStage(t, Config{}, 5, func(s *stage) {
		m := s.numbers(s.daemons[0])
		s.Crash("d03", "d04")
		time.Sleep(time.Second)
		before := s.changes(s.daemons[0])
		s.stall(s.daemons[1], 100*ms, 150*ms)
		s.update(m, 5*ms, time.Second)
		if n := s.changes(s.daemons[0]) - before; n > 0 {
			t.Errorf("LIVE-14: a stall of a daemon that the majority needs causes %d changes", n)
		}
	})
}

// TestRollCallIsUnseen: by default, programs get the same events as without roll calls.
func TestRollCallIsUnseen(t *testing.T) {
	testlong.Test(t, "a long simulation")
	programs := map[string]func(s *stage, here, there *daemon) *client.Conn{
		"a member there": func(s *stage, here, there *daemon) *client.Conn {
			s.join(s.Dial(there.Name))
			return s.join(s.Dial(here.Name))
		},
		"a receiver there": func(s *stage, here, there *daemon) *client.Conn {
			receiver, sender := s.Dial(there.Name), s.Dial(here.Name)
			go func() {
				for range 30 {
					time.Sleep(30 * ms)
					_ = sender.Send(s.t.Context(), receiver.PrivateGroup(), []byte("hello"))
				}
			}()
			return receiver
		},
		"members elsewhere": func(s *stage, here, _ *daemon) *client.Conn { return s.join(s.Dial(here.Name)) },
		"the primary mark": func(s *stage, here, _ *daemon) *client.Conn {
			return s.join(s.Dial(here.Name, client.WithPrimary()))
		},
	}
	for seed := range testseed.Of(t, 2, 20) {
		for name, open := range programs {
			auto, verdicts := eventsBesideStall(t, Config{Seed: seed}, open)
			off, _ := eventsBesideStall(t, Config{Seed: seed, rollCall: membership.RollCallOff}, open)
			if len(off) == 0 || !slices.Equal(auto, off) {
				t.Errorf("%s, seed %d: LIVE-14: the program gets\n%q\nand without roll calls\n%q", name, seed, auto, off)
			}
			if (verdicts > 0) != (name == "members elsewhere") {
				t.Errorf("%s, seed %d: LIVE-14: %d verdicts", name, seed, verdicts)
			}
		}
	}
}

// TestVerdictExcludesNoOtherDaemon: a daemon with a group member stalls during the changes that a roll call causes.
func TestVerdictExcludesNoOtherDaemon(t *testing.T) {
	try := func(at time.Duration, isBusy bool) {
		onStage(t, Config{Seed: uint64(at)}, 5, func(s *stage) {
			sound, silent, spared := s.daemons[0], s.daemons[1], s.daemons[3]
			m := s.numbers(sound)
			s.join(s.Dial(spared.Name))
			if isBusy {
				s.locked(func() {
					silent.node.HandleBusy(silent.clock(), &silent.fx)
					silent.perform()
					// The kernel's timestamps tell a real daemon of its stall.
					s.net.After(189*ms, func() { silent.node.SetSocketWait(90 * ms) })
					s.net.After(191*ms, func() { silent.node.SetSocketWait(0) })
				})
				s.stall(silent, 100*ms, 90*ms)
			} else {
				s.stall(silent, 100*ms, 60*ms)
			}
			s.stall(spared, at, 160*ms)
			s.update(m, 5*ms, 600*ms)
			s.locked(func() {
				for _, c := range sound.node.ChangesAfter(0) {
					if slices.Contains(c.Gone, spared.me) {
						t.Errorf("LIVE-14: a short stall at %v excludes a daemon with a group member", at)
					}
				}
			})
		})
	}
	for _, at := range testlong.Cases(t, 7, moments(120*ms, 165*ms, 1300*time.Microsecond)) {
		try(at, false)
	}
	for _, at := range testlong.Cases(t, 4, moments(140*ms, 165*ms, 500*time.Microsecond)) {
		try(at, true)
	}
}

// TestRollCallSparesBusyDaemon: the patience with a daemon that its own work delays follows the length of its delays.
func TestRollCallSparesBusyDaemon(t *testing.T) {
	for _, row := range []struct {
		delay, ago, stall time.Duration
		isExcluded        bool
	}{
		{12 * ms, 100 * ms, 50 * ms, false},
		{12 * ms, 100 * ms, 100 * ms, true},
		{12 * ms, 9 * time.Second, 50 * ms, true},
		{50 * ms, 100 * ms, 200 * ms, false},
		{50 * ms, 9 * time.Second, 100 * ms, true},
	} {
		onStage(t, Config{}, 3, func(s *stage) {
			m := s.numbers(s.daemons[0])
			busy := s.daemons[1]
			s.locked(func() {
				busy.node.HandleBusy(busy.clock(), &busy.fx)
				busy.perform()
			})
			s.stall(busy, 5*ms, row.delay)
			s.locked(func() { // as the kernel's timestamps tell a real daemon
				s.net.After(4*ms+row.delay, func() { busy.node.SetSocketWait(row.delay) })
				s.net.After(6*ms+row.delay, func() { busy.node.SetSocketWait(0) })
			})
			s.update(m, ms, 100*ms)
			time.Sleep(row.ago)
			s.stall(busy, 5*ms, row.stall)
			s.update(m, ms, 400*ms)
			if n := s.verdicts(); (n > 0) != row.isExcluded {
				t.Errorf("%+v: LIVE-14: %d verdicts", row, n)
			}
		})
	}
}

// The gaps of a busy daemon look like a round trip of 10 ms. They must not lengthen both the steps and their number,
// and another member that hangs still gets whole steps, in which the busy one can answer.
func TestRollCallBesideBusyDaemon(t *testing.T) {
	for _, row := range []struct {
		victim       int
		stall, pause time.Duration
		isExcluded   bool
	}{{1, 30 * ms, 70 * ms, false}, {1, 500 * ms, 80 * ms, true}, {2, 500 * ms, 200 * ms, true}} {
		onStage(t, Config{}, 3, func(s *stage) {
			m := s.numbers(s.daemons[0])
			busy := s.daemons[1]
			s.SetDelay(busy.Name, s.daemons[0].Name, 10*ms)
			s.SetDelay(busy.Name, s.daemons[2].Name, 10*ms)
			s.update(m, 100*ms, 30*time.Second)
			s.locked(func() {
				busy.node.HandleBusy(busy.clock(), &busy.fx)
				busy.perform()
			})
			s.update(m, 5*ms, 200*ms)
			s.stall(s.daemons[row.victim], 5*ms, row.stall)
			pause := s.update(m, ms, 400*ms).longest()
			if n := s.verdicts(); (n > 0) != row.isExcluded || pause > row.pause {
				t.Errorf("%+v: LIVE-14: %d verdicts, and a pause of %v", row, n, pause)
			}
		})
	}
}

// If all members are busy and distant, a round still lasts long enough for the answers of a majority.
func TestRollCallAmongBusyDaemons(t *testing.T) {
	onStage(t, Config{Delay: 5 * ms}, 3, func(s *stage) {
		m := s.numbers(s.daemons[0])
		s.update(m, 100*ms, 30*time.Second)
		s.locked(func() {
			for _, d := range s.daemons {
				d.node.HandleBusy(d.clock(), &d.fx)
				d.perform()
			}
		})
		s.update(m, 5*ms, 200*ms)
		s.stall(s.daemons[1], 5*ms, time.Second)
		if pause := s.update(m, ms, 500*ms).longest(); s.verdicts() == 0 || pause > 300*ms {
			t.Errorf("LIVE-14: %d verdicts, and a pause of %v", s.verdicts(), pause)
		}
	})
}

// TestRollCallUnderLoss: a little loss does not lengthen the usual pause.
func TestRollCallUnderLoss(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, share := range []float64{0.01, 0.05} {
		var pauses []time.Duration
		for seed := range uint64(61) {
			onStage(t, Config{Seed: seed, Delay: ms / 2}, 3, func(s *stage) {
				victim := s.daemons[seed%3]
				m := s.numbers(s.other(victim))
				s.locked(func() {
					for _, d := range s.daemons {
						lossy(share, true, false)(d)
					}
				})
				s.update(m, 100*ms, 3*time.Second)
				s.stall(victim, 50*ms+s.within(50*ms), 500*ms)
				pauses = append(pauses, s.update(m, 5*ms, 300*ms).longest())
			})
		}
		slices.Sort(pauses)
		median := pauses[len(pauses)/2]
		t.Logf("%.0f %% loss: the median pause is %v, and the longest %v", 100*share, median, slices.Max(pauses))
		if median > 50*ms {
			t.Errorf("LIVE-14: at %.0f %% loss, the median pause is %v", 100*share, median)
		}
	}
}

// With RollCallOn, a daemon with group members is excluded too.
func TestRollCallOn(t *testing.T) {
	events, verdicts := eventsBesideStall(t, Config{rollCall: membership.RollCallOn},
		func(s *stage, here, there *daemon) *client.Conn {
			s.join(s.Dial(there.Name))
			return s.join(s.Dial(here.Name))
		})
	if verdicts == 0 || !slices.Contains(events, "view of 1") {
		t.Errorf("%d verdicts, and the events %q", verdicts, events)
	}
}

func (s *stage) join(c *client.Conn) *client.Conn {
	if err := c.Join(s.t.Context(), "g"); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(10 * ms)
	return c
}

// eventsBesideStall returns the events of a program while a daemon stalls for less than the token timeout.
func eventsBesideStall(t *testing.T, cfg Config, open func(s *stage, here, there *daemon) *client.Conn) (
	events []string, verdicts int,
) {
	var mu sync.Mutex
	onStage(t, cfg, 3, func(s *stage) {
		there := s.daemons[cfg.Seed%3]
		here := s.other(there)
		m := s.numbers(here)
		c := open(s, here, there)
		go func() {
			for e := range c.Events(s.t.Context()) { //nolint:errcheck // an error ends the loop
				if _, hint := e.(*client.Peers); hint { // the addresses of the connected daemons do change
					continue
				}
				text := fmt.Sprintf("%T", e)
				if v, ok := e.(*client.View); ok {
					text = fmt.Sprintf("view of %d", len(v.Members))
				}
				mu.Lock()
				events = append(events, text)
				mu.Unlock()
			}
		}()
		s.stall(there, ms, 150*ms)
		s.update(m, 5*ms, time.Second)
		verdicts = s.verdicts()
	})
	return events, verdicts
}
