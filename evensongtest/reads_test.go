// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// withoutPage returns the option that connects a space to the daemon on its machine by TCP.
func (s *stage) withoutPage(d *daemon) replicated.Option {
	return replicated.WithClient(client.WithDialFunc(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return s.dial(ctx, d, "tcp", d.Name+":"+portText)
	}))
}

// read begins a read of each map after each interval, so that a slow read hides no others. No test writes its key.
func (s *stage) read(interval, length time.Duration, maps ...*replicated.Map[int]) waits {
	var all sync.WaitGroup
	took := make(waits, int(length/interval)*len(maps))
	for i := range took {
		all.Go(func() {
			begin := time.Now()
			_, err := maps[i%len(maps)].Get(s.t.Context(), "other")
			took[i] = time.Since(begin)
			if err != nil && !errors.Is(err, replicated.ErrNotFound) {
				s.t.Error(err)
			}
		})
		time.Sleep(interval / time.Duration(len(maps)))
	}
	all.Wait()
	slices.Sort(took)
	return took
}

// shareBelow returns the percentage of the calls that have taken less than a time.
func (w waits) shareBelow(limit time.Duration) float64 {
	n, _ := slices.BinarySearch(w, limit)
	return 100 * float64(n) / float64(len(w))
}

// Each daemon has a reader with the page, and a program writes another key. A local read takes no virtual time.
func TestLatestReadsStayLocal(t *testing.T) {
	for _, daemons := range testlong.Cases(t, 3, []int{3, 5, 7}) {
		for _, roundTrip := range []time.Duration{6 * ms, 20 * ms, 60 * ms, 150 * ms} {
			t.Run(fmt.Sprintf("%d at %v", daemons, roundTrip), func(t *testing.T) {
				t.Parallel()
				for seed := range testseed.Of(t, 1, 5) {
					onStage(t, Config{Seed: seed, Delay: roundTrip / 2}, daemons, func(s *stage) {
						s.wantLocalReads(roundTrip)
					})
				}
			})
		}
	}
}

func (s *stage) wantLocalReads(roundTrip time.Duration) {
	var maps []*replicated.Map[int]
	for _, d := range s.daemons {
		maps = append(maps, s.numbers(d, replicated.WithLatest()))
	}
	written := s.numbers(s.daemons[0])
	warmUp, length := 50*roundTrip, 200*roundTrip
	var writer sync.WaitGroup
	writer.Go(func() { s.update(written, roundTrip, warmUp+length) })
	s.read(20*ms, warmUp, maps...)
	local := s.read(20*ms, length, maps...).shareBelow(1)
	writer.Wait()
	s.t.Logf("%.1f %% of the reads are local", local)
	if local < 95 {
		s.t.Errorf("READS: only %.1f %% of the reads are local", local)
	}
}

// Neither a reader without the page nor a quorum read waits for the ticks of other readers.
func TestReadsPassTicks(t *testing.T) {
	const roundTrip = 20 * ms
	onStage(t, Config{Delay: roundTrip / 2}, 3, func(s *stage) {
		leased := s.numbers(s.daemons[0], replicated.WithLatest(), s.withoutPage(s.daemons[0]))
		plain := s.numbers(s.daemons[0], s.withoutPage(s.daemons[0]))
		for _, d := range s.daemons {
			s.readLatest(d, 6*time.Second)
		}
		time.Sleep(time.Second)
		latest := s.read(7*ms, 2*time.Second, leased).longest()
		quorum := s.read(31*ms, 2*time.Second, plain).longest()
		if latest > ms || quorum > roundTrip+2*ms {
			t.Errorf("READS: a lease read takes %v, and a quorum read %v", latest, quorum)
		}
		time.Sleep(2 * time.Second)
	})
}

// A quorum read waits neither for earlier reads nor for the writes of other keys.
func TestQuorumReadTakesOneRoundTrip(t *testing.T) {
	const roundTrip = 20 * ms
	onStage(t, Config{Delay: roundTrip / 2}, 3, func(s *stage) {
		m := s.numbers(s.daemons[0])
		var writers sync.WaitGroup
		for _, d := range s.daemons {
			written := s.numbers(d)
			writers.Go(func() { s.update(written, 7*ms, 3*time.Second) })
		}
		s.read(2*ms, time.Second, m)
		share := s.read(2*ms, time.Second, m).shareBelow(roundTrip * 11 / 10)
		writers.Wait()
		t.Logf("%.1f %% of the reads take one round trip", share)
		if share < 90 {
			t.Errorf("READS: only %.1f %% of the reads take one round trip", share)
		}
	})
}

func TestQuorumReadsWithLoss(t *testing.T) {
	const roundTrip = 20 * ms
	rows := []struct{ daemons, percent, roundTrips int }{{3, 1, 3}, {5, 1, 3}, {7, 1, 3}, {3, 10, 5}}
	for _, row := range testlong.Cases(t, 3, rows) {
		onStage(t, Config{Delay: roundTrip / 2}, row.daemons, func(s *stage) {
			m := s.numbers(s.daemons[1], s.withoutPage(s.daemons[1]))
			s.locked(func() {
				for _, d := range s.daemons {
					d.Drops = func(from, _ *network.Machine) bool { return from == d.Machine && s.rnd.IntN(100) < row.percent }
				}
			})
			took := s.read(13*ms, 20*time.Second, m)
			p99 := took[len(took)*99/100]
			t.Logf("%+v: p99 %v, longest %v", row, p99, took.longest())
			if p99 > time.Duration(row.roundTrips)*roundTrip {
				t.Errorf("READS: %+v: the p99 is %v", row, p99)
			}
		})
	}
}

func TestFastestQuorumAnswers(t *testing.T) {
	onStage(t, Config{}, 3, func(s *stage) {
		s.locked(func() { s.daemons[2].Far = 50 * ms })
		time.Sleep(90 * time.Second)
		if s.members(s.daemons[0]) != 3 {
			s.t.Fatal("the distant daemon is no member")
		}
		maps := []*replicated.Map[int]{s.numbers(s.daemons[0]), s.numbers(s.daemons[1])}
		time.Sleep(time.Second)
		took := s.read(50*ms, time.Second, maps...).longest()
		if took > 2*ms {
			t.Errorf("READS: a read at a near voter takes %v", took)
		}
	})
}

// A reader's daemon on a local network becomes late. Its lease must not grow with its slow ticks.
func TestLateReader(t *testing.T) {
	rows := []time.Duration{20 * ms, 100 * ms, 200 * ms, 400 * ms, 2 * time.Second}
	for _, late := range testlong.Cases(t, 3, rows) {
		onStage(t, Config{}, 3, func(s *stage) {
			m := s.numbers(s.daemons[0])
			reader := s.numbers(s.daemons[2], replicated.WithLatest())
			ctx, stop := context.WithCancel(s.t.Context())
			var reading sync.WaitGroup
			reading.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(20 * ms) {
					_, _ = reader.Get(ctx, "other")
				}
			})
			time.Sleep(time.Second)
			s.locked(func() { s.daemons[2].Far = late / 2 })
			pause := s.update(m, 100*ms, 30*time.Second).longest()
			stop()
			reading.Wait()
			t.Logf("%v late: the longest update takes %v", late, pause)
			if pause > 1500*ms {
				t.Errorf("READS: a reader that is %v late pauses updates for %v", late, pause)
			}
		})
	}
}
