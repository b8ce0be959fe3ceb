// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/evensongtest"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/vsync"
)

// The promise: while one program with the newest state runs and is connected, that state survives. A merge discards
// updates only if both sides have made some, and then the loser is told.
//
// A state can only disappear by the end of Run or by Load. checkEnd and checkReplacement judge these two.
func TestPromise(t *testing.T) {
	seen := map[string]int{}
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 4), 500) {
		inSite(t, seed, seen, func(s *site) {
			s.longest = []time.Duration{0, time.Second, 40 * time.Second, 40 * time.Second}[s.rnd.IntN(4)]
			s.followsViews = s.rnd.IntN(2) == 0
			s.answerBytes = s.rnd.IntN(2) * (kindAt + 1 + s.rnd.IntN(1000))
			s.populate()
			s.disturb(10, false)
			s.checkNothingLost()
			s.disturb(16, true)
			s.restartDuringTransfer()
			s.splitThreeWays()
		})
		inSite(t, seed, seen, func(s *site) {
			s.populate()
			s.loadWithAnswers(16)
			s.loadWithAnswers(32 << s.rnd.IntN(3))
		})
		inSite(t, seed, seen, func(s *site) {
			s.backlogBytes = 0
			s.joinOnNarrowLink()
		})
	}
	t.Log(seen)
}

// A site has programs on three hosts. They reconnect after each lost session, as the manual shows it.
type site struct {
	*world
	rnd          *rand.Rand
	longest      time.Duration // of a callback
	followsViews bool
	sheltered    bool // a connected holder exists all the time
	calm         bool // no program sends, and callbacks are quick
	scripted     bool // programs send no heartbeats, and callbacks take only the times that the test sets

	backlogBytes  int           // MaxBacklog
	rowBytes      int           // of an update in a bulk load
	answerBytes   int           // of each program's answer to such an update; zero means none
	overloaded    bool          // the answers exceed their bound
	hasSplit      bool          // the network has caused a view
	longestAnswer time.Duration // of a Send in Apply

	programs []*program
	born     map[string]time.Time // when the session of each origin began
	used     map[string]time.Time // by when each origin existed, if one of its members has made an update
	basis    map[entry][]entry    // the state of the sender of each update. The keys have no view
	seen     map[string]int       // counts the situations that the seeds have reached
}

var hosts = []string{"a", "b", "c"}

func inSite(t *testing.T, seed uint64, seen map[string]int, story func(*site)) {
	rnd := rand.New(rand.NewPCG(seed, 1))
	cfg := evensongtest.Config{Seed: seed, Delay: time.Duration(1+rnd.IntN(20)) * time.Millisecond}
	cfg.Transport = transports[seed%2]
	if seed%5 == 0 {
		cfg.Delay *= 3
	}
	inWorld(t, cfg, func(w *world) {
		w.paddingBytes = rnd.IntN(100_000)
		story(&site{
			world: w, rnd: rnd, born: map[string]time.Time{}, used: map[string]time.Time{},
			basis: map[entry][]entry{}, seen: seen, backlogBytes: budgetBytes, rowBytes: bulkBytes,
		})
	})
}

func (s *site) populate() {
	for _, host := range hosts {
		for range 1 + s.rnd.IntN(4) {
			s.start(host)
		}
	}
	s.converge()
}

func (s *site) at(host string) []*program {
	return slices.DeleteFunc(slices.Clone(s.programs), func(p *program) bool { return p.host != host })
}

// disturb injects faults, and then demands one state. Without network faults, the first program always runs, and others
// end only while it has the newest state.
func (s *site) disturb(steps int, network bool) {
	s.calm, s.sheltered = false, !network
	for range steps {
		p := s.programs[s.rnd.IntN(len(s.programs))]
		switch kind := s.rnd.IntN(6); {
		case network && s.rnd.IntN(2) == 0:
			s.disturbHost(p.host)
		case kind < 2:
			p.bulk = s.rnd.IntN(3 * budgetBytes / bulkBytes)
		case kind == 2:
			p.hiccup = true
			s.programs[0].bulk = 2 * budgetBytes / bulkBytes
		case !network && (p == s.programs[0] || !s.programs[0].serves || s.programs[0].stalls):
		case kind == 3:
			p.loseSession()
		default:
			s.kill(p)
			s.start(p.host)
		}
		s.sleep(time.Duration(s.rnd.Int64N(int64(10*time.Millisecond) << s.rnd.IntN(13))))
	}
	s.wait(s.Heal)
	s.converge()
}

func (s *site) disturbHost(host string) {
	switch kind := s.rnd.IntN(8); kind {
	case 0, 1:
		s.split(host)
	case 2:
		s.split(hosts...)
	case 3, 4: // the daemon restarts, or the whole host with a late network
		for _, p := range s.at(host) {
			p.doomed = true
		}
		s.wait(func() { s.Crash(host) })
		if kind == 4 {
			for _, p := range s.at(host) {
				s.kill(p)
				s.start(host)
			}
			s.split(host)
		}
		s.wait(func() { s.Restart(host) })
	default:
		s.wait(s.Heal)
	}
}

// converge lets the queues drain, and checks the rules LIVE, EQUAL and ONCE.
func (s *site) converge() {
	s.calm = true
	waits := func(p *program) bool {
		return !p.serves || p.busy || p.sending || len(p.view.Members) != len(s.programs)
	}
	for quiet, start := 0, time.Now(); quiet < 8; quiet++ {
		s.sleep(time.Second)
		i := slices.IndexFunc(s.programs, waits)
		if i < 0 {
			continue
		}
		quiet = 0
		if p := s.programs[i]; time.Since(start) > 100*time.Second {
			s.t.Fatalf("LIVE: %s serves %v, is busy %v and sends %v in %v", p.name, p.serves, p.busy, p.sending, p.view)
		}
	}
	first := s.programs[0]
	for _, p := range s.programs {
		s.checkHistory(p.name, p.state, p.view.ID)
		a, b := p.state, first.state
		if a.Origin != b.Origin || a.Views != b.Views || !slices.Equal(a.Entries, b.Entries) {
			s.t.Fatalf("EQUAL: %s differs from %s", p.name, first.name)
		}
	}
}

// checkNothingLost holds if the first program has had the newest state all the time.
func (s *site) checkNothingLost() {
	p := s.programs[0]
	if len(p.state.Entries) != len(s.applied) {
		s.t.Fatalf("SURVIVES: %d of %d updates remain without a partition", len(p.state.Entries), len(s.applied))
	}
}

// checkEnd demands that only the test ends the session of a holder.
func (s *site) checkEnd(p *program, err error) {
	switch {
	case p.doomed:
	case p.holds:
		s.t.Errorf("SURVIVES: the holder %s ends with %v", p.name, err)
	case errors.Is(err, vsync.ErrStateLost) && !s.sheltered:
		s.seen["joiners without a donor"]++
	case errors.Is(err, vsync.ErrBacklogFull) && (s.longest > time.Second || s.overloaded):
		s.seen["joiners with a full backlog"]++ // senders do not wait for a stalled donor
	default:
		s.t.Errorf("LIVE: the joiner %s ends with %v", p.name, err)
	}
}

// checkReplacement compares a replaced state with its successor, which has caught up.
func (s *site) checkReplacement(p *program, old ledger, logged bool) {
	discarded := missing(old, p.state)
	lost := len(discarded)
	s.seen[fmt.Sprintf("replacements with loss %v, one origin %v", lost > 0, old.Origin == p.state.Origin)]++
	switch {
	case lost == 0:
	case !logged:
		s.t.Errorf("TOLD: %s loses %d updates without a warning in its log", p.name, lost)
	case !s.hasMadeOne(missing(p.state, old), discarded):
		s.t.Errorf("SURVIVES: %s loses %d updates to a side that has made none", p.name, lost)
	case s.born[p.state.Origin].Sub(s.used[old.Origin]) > time.Second && !s.used[old.Origin].IsZero():
		s.t.Errorf("SURVIVES: %s loses %d updates to the younger origin %s", p.name, lost, p.state.Origin)
	}
}

// hasMadeOne reports whether a winner's side has made one of its further updates. An update belongs to the other side
// if its sender had one of the discarded updates.
func (s *site) hasMadeOne(gained, discarded map[entry]bool) bool {
	for e := range gained {
		basis := s.basis[entry{Sender: e.Sender, Number: e.Number}]
		if !slices.ContainsFunc(basis, func(earlier entry) bool { return discarded[earlier] }) {
			return true
		}
	}
	return false
}

// missing returns the updates in a that b lacks.
func missing(a, b ledger) map[entry]bool {
	updates := map[entry]bool{}
	for _, e := range a.Entries {
		updates[e] = true
	}
	for _, e := range b.Entries {
		delete(updates, e)
	}
	return updates
}
