// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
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
			s.longest = []time.Duration{0, time.Second, 40 * time.Second, 40 * time.Second}[s.Rand.IntN(4)]
			s.followsViews = s.Rand.IntN(2) == 0
			s.answerBytes = s.Rand.IntN(2) * (kindAt + 1 + s.Rand.IntN(1000))
			s.populate()
			s.storm(13, scenario.Own)
			s.checkNothingLost()
			s.storm(24, scenario.Partitions|scenario.Crashes|scenario.Own)
			s.restartDuringTransfer()
			s.splitThreeWays()
			s.bootWithLateNetwork()
		})
		inSite(t, seed, seen, func(s *site) {
			s.populate()
			s.loadWithAnswers(16)
			s.loadWithAnswers(32 << s.Rand.IntN(3))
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
}

func inSite(t *testing.T, seed uint64, seen map[string]int, story func(*site)) {
	cfg := scenario.Config{Seed: seed, TCP: seed%2 == 1, Seen: seen}
	cfg.Delay = time.Duration(1+rand.New(rand.NewPCG(seed, 2)).IntN(20)) * time.Millisecond
	if seed%5 == 0 {
		cfg.Delay *= 3
	}
	inWorld(t, cfg, func(w *world) {
		w.paddingBytes = w.Rand.IntN(100_000)
		story(&site{
			world: w, born: map[string]time.Time{}, used: map[string]time.Time{},
			basis: map[entry][]entry{}, backlogBytes: budgetBytes, rowBytes: bulkBytes,
		})
	})
}

func (s *site) populate() {
	for _, host := range hosts {
		s.startPrograms(host)
	}
	s.converge()
}

// startPrograms starts up to four programs at a host that has none.
func (s *site) startPrograms(host string) {
	if len(s.at(host)) == 0 {
		for range 1 + s.Rand.IntN(4) {
			s.start(host)
		}
	}
}

func (s *site) at(host string) []*program {
	return slices.DeleteFunc(slices.Clone(s.programs), func(p *program) bool { return p.host != host })
}

// storm injects faults, and then demands one state. With only the site's own faults, the first program always runs, and
// others end only while it has the newest state.
func (s *site) storm(faults int, kinds scenario.Kinds) {
	s.calm, s.sheltered = false, kinds == scenario.Own
	s.Workload = s.workload()
	s.wait(func() { s.Storm(faults, kinds) })
	s.heal()
	s.converge()
}

func (s *site) workload() scenario.Workload {
	atProgram := func(do func(*program)) func(*rig.Host) {
		return s.atHost(func(host string) {
			if all := s.at(host); len(all) > 0 {
				do(all[s.Rand.IntN(len(all))])
			}
		})
	}
	ending := func(end func(*program)) func(*rig.Host) {
		return atProgram(func(p *program) {
			if first := s.programs[0]; !s.sheltered || (p != first && first.serves && !first.stalls) {
				end(p)
			}
		})
	}
	return scenario.Workload{
		StartPrograms: s.atHost(s.startPrograms),
		KillPrograms: func(h *rig.Host, _ bool) {
			s.locked(func() {
				for _, p := range s.at(h.Name) {
					s.kill(p)
				}
			})
		},
		BeforeCrash: s.atHost(func(host string) {
			for _, p := range s.at(host) {
				p.doomed = true
			}
		}),
		Faults: []scenario.Fault{
			{Name: "load in bulk", Weight: 4, Strike: atProgram(func(p *program) {
				p.bulk = s.Rand.IntN(3 * budgetBytes / bulkBytes)
			})},
			{Name: "stall a callback under load", Weight: 2, Strike: atProgram(func(p *program) {
				p.hiccup, s.programs[0].bulk = true, 2*budgetBytes/bulkBytes
			})},
			{Name: "end a session", Weight: 2, Strike: ending((*program).loseSession)},
			{Name: "replace a program", Weight: 4, Strike: ending(s.replace)},
			{Name: "outlast callbacks", Weight: 4, Strike: func(*rig.Host) { time.Sleep(s.UpTo(40 * time.Second)) }},
		},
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
		s.Count("joiners without a donor")
	default:
		s.t.Errorf("LIVE: the joiner %s ends with %v", p.name, err)
	}
}

// checkReplacement compares a replaced state with its successor, which has caught up.
func (s *site) checkReplacement(p *program, old ledger, logged bool) {
	discarded := missing(old, p.state)
	lost := len(discarded)
	s.Count(fmt.Sprintf("replacements with loss %v, one origin %v", lost > 0, old.Origin == p.state.Origin))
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
