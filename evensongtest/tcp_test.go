// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/packet"
	"evensong/internal/server/streams"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

var transports = []string{"udp", "tcp"}

// A stop, a cut or a kill pauses writes at most 20 ms longer than on UDP with refusals.
func TestFailoverOnTCP(t *testing.T) {
	for name, fault := range map[string]func(*daemon){
		"stop": hang, "cut": func(d *daemon) { d.Part = 1 }, "kill": (*daemon).crash,
	} {
		for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 3), 60) {
			var pauses []time.Duration
			for _, transport := range transports {
				onStage(t, Config{Seed: seed, Transport: transport, refuses: true}, 3+2*int(seed/3%2), func(s *stage) {
					victim := s.daemons[seed%3]
					m := s.numbers(s.other(victim))
					s.locked(func() { s.net.After(100*ms+s.within(100*ms), func() { fault(victim) }) })
					pauses = append(pauses, s.update(m, 2*ms, 500*ms).longest())
				})
			}
			t.Logf("seed %d: a %s pauses writes for %v on %v", seed, name, pauses, transports)
			if pauses[1] > pauses[0]+20*ms {
				t.Errorf("seed %d: after a %s, TCP needs %v longer", seed, name, pauses[1]-pauses[0])
			}
		}
	}
}

// A daemon returns within 1.5 s after a cut of any length.
func TestReturnOnTCP(t *testing.T) {
	lengths := append(moments(100*ms, 7*time.Second, 310*ms), 20*time.Second, 45*time.Second, 3*time.Minute)
	var worst time.Duration
	for i, length := range testlong.Cases(t, 8, lengths) {
		for seed := range testseed.Of(t, 1, 20) {
			onStage(t, Config{Seed: seed<<8 | uint64(i), Transport: "tcp"}, 3, func(s *stage) {
				victim := s.daemons[i%3]
				s.inject(func(d *daemon) { d.Part = 1 }, victim)
				time.Sleep(length + s.within(length/20))
				began := time.Now()
				s.Heal()
				s.awaitAll()
				s.update(s.numbers(victim), ms, ms)
				took := time.Since(began)
				worst = max(worst, took)
				if took > 1500*ms {
					t.Errorf("seed %d: after a cut of %v, %s writes again after %v", seed, length, victim.Name, took)
				}
			})
		}
	}
	t.Log("the slowest return takes", worst)
}

// LIVE-17 and LIVE-18: distant daemons need no settings, and a spike or a stall of 1 s costs groups no message.
func TestSpikesOnTCP(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 4), 96) {
		synctest.Test(t, func(t *testing.T) {
			trip, isStall := millis(20, 150, 40, 300)[seed%2+seed/4%2*2], (seed+1)/2%2 == 0
			c := Config{Seed: seed, Transport: "tcp", Delay: trip / 2}.Start(t, layout{sizes: []int{1, 1, 1}}.names()...)
			c.awaitAll()
			x := &siteTrial{Cluster: c, t: t}
			x.join()
			stop := x.members[seed%3].sendEvery(t, 50*ms)
			time.Sleep(time.Second)
			from := c.daemons[seed/8%3]
			for _, to := range c.daemons {
				switch {
				case to == from:
				case isStall:
					c.Stall(from.Name, to.Name, time.Second)
				default:
					c.SetDelay(from.Name, to.Name, trip/2+time.Second)
				}
			}
			time.Sleep(10 * time.Second)
			c.inject(func(to *daemon) { from.Link(to.Machine).Delay = trip / 2 }, c.daemons...)
			time.Sleep(5 * time.Second)
			sent := stop()
			time.Sleep(5 * time.Second)
			for i, m := range x.members {
				if m.views.Load() != 0 || m.messages.Load() != sent || sent < 300 {
					t.Errorf("LIVE-18: at a round trip of %v, member %d has %d views, and %d of %d messages",
						trip, i, m.views.Load(), m.messages.Load(), sent)
				}
			}
		})
	}
}

// LIVE-21: messages fill 70 % of a link of 10 Mbit/s, and a full link of 1 Mbit/s costs no view or lock. Near daemons
// need a longer token timeout for the latter, because the token waits behind the data of its stream.
func TestNarrowLinksOnTCP(t *testing.T) {
	type row struct {
		mbit      int
		trip      time.Duration
		isFromAll bool
		variant   string
		goodput   float64
	}
	for _, x := range testlong.Cases(t, 7, []row{
		{10, 20 * ms, false, "steady", 70}, {10, ms, false, "steady", 70}, {10, 80 * ms, true, "steady", 70},
		{1, 20 * ms, false, "steady", 45}, {1, 80 * ms, true, "steady", 35}, {1, ms, true, "patient", 30},
	}) {
		l := layout{[]int{1, 1, 1}, x.trip, x.mbit}
		r := linkRow{layout: l, queue: 50 * ms, isFromAll: x.isFromAll, variant: x.variant}
		s := r.play(t, 1)
		t.Logf("%v: %+v", r, s)
		if s.goodput < x.goodput || s.views+s.locks > 0 {
			t.Errorf("LIVE-21: %v: %+v", r, s)
		}
	}
}

// A ring that has chosen the larger packets keeps its members and locks when its links narrow to 1 Mbit/s.
func TestLargerPacketsOnTCP(t *testing.T) {
	rows := []linkRow{
		{layout: layout{trip: 20 * ms}}, {layout: layout{trip: 80 * ms}}, {layout: layout{trip: ms}, variant: "patient"},
	}
	for _, r := range testlong.Cases(t, 3, rows) {
		r.sizes, r.mbit = []int{1, 1, 1}, 1
		r.queue = 200 * ms
		synctest.Test(t, func(t *testing.T) {
			x := &linkTrial{linkRow: r, uplinks: make([]network.Lane, 3)}
			x.connect(t, 1)
			c := x.c
			holder, conn := newProgram(t, c, c.daemons[0]).hold("job"), c.Dial("a1")
			send := func(messages, bytes int, pause time.Duration) {
				for range messages {
					if err := conn.Send(t.Context(), "unread", make([]byte, bytes)); err != nil {
						t.Fatal(err)
					}
					time.Sleep(pause)
				}
			}
			send(200, bulkBytes, 0)
			time.Sleep(3 * time.Second)
			ring, larger := configurationAt(c.daemons[0]).ID, 0
			c.inject(x.limit, c.daemons...)
			c.inject(func(d *daemon) {
				d.faults.observe = func(fx *node.Effects) {
					for _, s := range fx.Sends {
						if s.Kind == packet.KindData && len(s.Bytes) == largerPacketBytes {
							larger++
						}
					}
				}
			}, c.daemons[0])
			send(6, 40_000, 2*time.Second)
			c.inject(func(d *daemon) { d.faults.observe = nil }, c.daemons[0])
			hasChanged, isLost := configurationAt(c.daemons[0]).ID != ring, holder.lost.Load() != nil
			if larger == 0 || hasChanged || isLost {
				t.Errorf("LIVE-21: %v: %d larger packets; a new ring: %t; a lost lock: %t", r, larger, hasChanged, isLost)
			}
		})
	}
}

// Under loss, a holder keeps its lock, and programs that compete for another one never have it together.
func TestLocksUnderLossOnTCP(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 4, 48) {
		loss, delay := []float64{0.01, 0.05}[seed%2], millis(0, 10)[seed/3%2]
		onStage(t, Config{Seed: seed, Transport: "tcp", Delay: delay}, 3+2*int(seed/4%2), func(s *stage) {
			holder := keepLock(s.t, s.Open("d00", "demo"), "kept")
			before := s.changes(s.daemons[0])
			ctx, cancel := context.WithTimeout(s.t.Context(), span(10*time.Second, 2*time.Minute))
			defer cancel()
			var holders, terms atomic.Int64
			for _, d := range s.daemons {
				space := s.Open(d.Name, "demo")
				go func() {
					for ctx.Err() == nil {
						_ = space.Lock(ctx, "passed", func(held context.Context, _ replicated.Token) error {
							terms.Add(1)
							isAlone := holders.Add(1) == 1
							time.Sleep(100 * ms)
							holders.Add(-1)
							if isLost := held.Err() != nil && ctx.Err() == nil; !isAlone || isLost {
								t.Errorf("DATA-8: seed %d: the holder is alone: %t; it has lost: %t", seed, isAlone, isLost)
							}
							return nil
						})
					}
				}()
			}
			s.inject(lossy(loss, true, false), s.daemons...)
			<-ctx.Done()
			time.Sleep(5 * time.Second)
			t.Logf("seed %d, loss %v, delay %v: %d terms, %d changes of the ring",
				seed, loss, delay, terms.Load(), s.changes(s.daemons[0])-before)
			if holder.Err() != nil || terms.Load() < 20 {
				t.Errorf("LOCK: seed %d: the holder has %v, beside %d terms", seed, holder.Err(), terms.Load())
			}
		})
	}
}

// The machine of a paused daemon accepts connections, and that of a crashed one refuses them.
func TestFaultsOfStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Transport: "tcp"}.Start(t, "a", "b", "c")
		expect := func(after string, want streams.Fault) {
			time.Sleep(7 * time.Second)
			var got streams.Fault
			c.inject(func(d *daemon) {
				if state := d.carrier.ring.States()[0]; !state.IsUp {
					got = state.Last.Fault
				}
			}, c.daemons[0])
			if got != want {
				t.Errorf("after the %s, the stream has the fault %q, want %q", after, got, want)
			}
		}
		c.Pause("b")
		expect("pause", streams.FaultNoDaemon)
		c.Resume("b")
		expect("resumption", "")
		c.Partition("b")
		expect("partition", streams.FaultSilent)
		c.Heal()
		c.Crash("b")
		expect("crash", streams.FaultRefused)
		c.Restart("b")
		expect("restart", "")
	})
}

// One seed is one history, although goroutines carry the packets.
func TestSeedRepeatsOnTCP(t *testing.T) {
	var histories [2][]network.Line
	for i := range histories {
		onStage(t, Config{Seed: 7, Transport: "tcp"}, 4, func(s *stage) {
			m := s.numbers(s.daemons[0])
			s.inject(lossy(0.01, true, false), s.daemons...)
			s.Crash("d01")
			s.update(m, 5*ms, 200*ms)
			s.Restart("d01")
			s.Pause("d02")
			s.Partition("d03")
			time.Sleep(3 * time.Second)
			s.Heal()
			s.Resume("d02")
			s.locked(func() { histories[i] = slices.Clone(s.net.History.Lines) })
		})
	}
	if first, second := fmt.Sprint(histories[0]), fmt.Sprint(histories[1]); first != second {
		t.Errorf("the same seed gives two histories:\n%s\n%s", first, second)
	}
}

func TestStallHoldsPackets(t *testing.T) {
	for _, transport := range transports {
		onStage(t, Config{Transport: transport}, 2, func(s *stage) {
			m, before := s.numbers(s.daemons[0]), s.changes(s.daemons[0])
			s.Stall("d00", "d01", 100*ms)
			s.Stall("d00", "d01", ms)
			took := s.update(m, 10*ms, 200*ms)
			if took.longest() < 100*ms || took.longest() > 105*ms || s.changes(s.daemons[0]) != before {
				t.Errorf("on %s, the updates take %v", transport, took)
			}
		})
	}
}
