// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/membership"
	"evensong/replicated"
)

const ms = time.Millisecond

// stage is a cluster in which a test lets daemons stall.
type stage struct {
	*Cluster
	t       *testing.T
	rnd     *rand.Rand
	stalled bool // daemons that stall again and again go on with that

	misses []string // the times that a flappingRow has missed
}

// onStage runs a test with daemons that have worked for a while.
func onStage(t *testing.T, cfg Config, daemons int, test func(s *stage)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var names []string
		for i := range daemons {
			names = append(names, fmt.Sprintf("d%02d", i))
		}
		s := &stage{Cluster: cfg.Start(t, names...), t: t, rnd: rand.New(rand.NewPCG(cfg.Seed, 3))}
		time.Sleep(time.Second + s.within(time.Second))
		test(s)
	})
}

func (s *stage) within(d time.Duration) time.Duration { return time.Duration(s.rnd.Int64N(int64(d))) }

// other returns a random daemon that is not d.
func (s *stage) other(d *daemon) *daemon {
	return s.daemons[(d.Index+1+s.rnd.IntN(len(s.daemons)-1))%len(s.daemons)]
}

func (s *stage) locked(do func()) {
	s.net.Lock()
	defer s.net.Unlock()
	do()
}

// stall lets a daemon stall once, after a delay.
func (s *stage) stall(d *daemon, delay, length time.Duration) {
	s.locked(func() {
		s.net.After(delay, func() { hang(d) })
		s.net.After(delay+length, d.resume)
	})
}

// flap lets daemons stall in each period, give or take a tenth of the time between two stalls, until calm.
func (s *stage) flap(length, period time.Duration, daemons ...*daemon) {
	var again func(d *daemon)
	again = func(d *daemon) {
		if !s.stalled {
			return
		}
		hang(d)
		s.net.After(length, d.resume)
		runs := period - length
		s.net.After(length+runs*9/10+s.within(runs/5), func() { again(d) })
	}
	s.locked(func() {
		s.stalled = true
		for _, d := range daemons {
			s.net.After(s.within(min(period, time.Second)), func() { again(d) })
		}
	})
}

func (s *stage) calm() { s.locked(func() { s.stalled = false }) }

func (s *stage) numbers(at *daemon, opts ...replicated.Option) *replicated.Map[int] {
	return openMap[int](s.t, s.Open(at.Name, "s", opts...), "m")
}

// waits are the times that updates have taken, sorted.
type waits []time.Duration

func (w waits) longest() time.Duration { return w[len(w)-1] }

// update begins an update after each interval for some time, and repeats those that fail.
func (s *stage) update(m *replicated.Map[int], interval, length time.Duration) waits {
	var all sync.WaitGroup
	took := make(waits, length/interval)
	for i := range took {
		all.Go(func() {
			begin := time.Now()
			for m.Put(s.t.Context(), "k", i) != nil && time.Since(begin) < time.Minute {
				time.Sleep(5 * ms)
			}
			took[i] = time.Since(begin)
		})
		time.Sleep(interval)
	}
	all.Wait()
	slices.Sort(took)
	return took
}

// changes returns how many configurations a daemon has installed.
func (s *stage) changes(d *daemon) (n int) {
	s.locked(func() { n = int(d.node.Stats().Order.Installs) })
	return n
}

// verdicts returns how often roll calls have excluded a daemon, by the counts of all daemons.
func (s *stage) verdicts() (n int) {
	s.locked(func() {
		for _, d := range s.daemons {
			if d.node != nil {
				n += int(d.node.Stats().Order.Silences)
			}
		}
	})
	return n
}

func (s *stage) members(d *daemon) int { return len(configurationAt(d).Members) }

var rollCalls = map[string]membership.RollCall{"auto": membership.RollCallAuto, "off": membership.RollCallOff}
