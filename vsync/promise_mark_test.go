// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/vsync"
)

// settleTime is how long a view and a mark must have lasted when an update is sent. If the ring still delivers that
// update, the choice is surely over. The time of a delivery proves nothing, because the ring may have stood still.
const settleTime = time.Second

// A markSite checks the promise about merges from outside. A program cannot see the moment of a choice, so the checker
// knows updates that surely count, and updates that may count. The last state must have one of the latter, from a ring
// that is not older than any of the former.
type markSite struct {
	*world
	sureRing uint64
	dated    []datedUpdate
	sentAt   map[entry]time.Time         // the entries have no view
	began    map[client.ViewID][][]entry // the states with which members have begun a view
	chosen   map[client.ViewID][]string  // the winners
}

// A datedUpdate is an update that a member has applied under the mark.
type datedUpdate struct {
	entry
	ring     uint64
	member   string
	members  int  // of its view
	isLoaded bool // the member has loaded a snapshot in that view, so it has the winner's state
}

// A markedProgram sends as the manual advises: while it is ready and has the mark.
type markedProgram struct {
	*member
	mark     client.PrimaryChange
	since    time.Time // of the last view, mark or replacement
	loadedIn client.ViewID
	serves   bool
	isSilent bool
}

func (s *markSite) start(host string) *markedProgram {
	p := &markedProgram{member: s.add(host)}
	s.run(p.member, func(r *vsync.Replica) {
		apply, ready, event := r.Apply, r.Ready, r.Event
		r.Apply = func(m *vsync.Message) {
			apply(m)
			s.locked(func() { s.noteUpdate(p) })
		}
		r.Ready = func() {
			ready()
			s.locked(func() { p.serves, p.since = true, time.Now() })
		}
		replace := r.BeforeReplace
		r.BeforeReplace = func(winner vsync.Candidate) {
			replace(winner)
			s.locked(func() { p.loadedIn = p.view.ID })
		}
		r.Obsolete = func(vsync.Candidate) { s.locked(func() { p.serves = false }) }
		r.Choose = func(all []vsync.Candidate) int {
			s.locked(func() { s.chosen[p.view.ID] = all[0].Members })
			return 0
		}
		r.Event = func(ev vsync.Event) {
			event(ev)
			s.locked(func() { s.noteEvent(p, ev) })
		}
	})
	return p
}

func (s *markSite) noteEvent(p *markedProgram, ev vsync.Event) {
	switch ev := ev.(type) {
	case *vsync.PrimaryChange:
		p.mark, p.since = ev.PrimaryChange, time.Now()
	case *vsync.View:
		p.since, s.began[ev.ID] = time.Now(), append(s.began[ev.ID], p.state.Entries)
	}
}

func (s *markSite) noteUpdate(p *markedProgram) {
	if p.mark.Primary != client.PrimaryYes {
		return
	}
	e := p.state.Entries[len(p.state.Entries)-1]
	s.dated = append(s.dated, datedUpdate{e, p.mark.Ring, p.PrivateGroup(), len(p.view.Members), p.loadedIn == e.View})
	sentAt := s.sentAt[entry{Sender: e.Sender, Number: e.Number}]
	if p.serves && e.View == p.view.ID && sentAt.Sub(p.since) >= settleTime {
		s.sureRing = max(s.sureRing, p.mark.Ring)
	}
}

// mayCount reports whether the member's state can have won the view of an update.
func (s *markSite) mayCount(u datedUpdate) bool {
	states := s.began[u.View]
	differs := func(other []entry) bool { return !slices.Equal(other, states[0]) }
	hasWon := u.isLoaded || slices.Contains(s.chosen[u.View], u.member)
	return hasWon || (len(states) == u.members && !slices.ContainsFunc(states, differs))
}

// cut divides the hosts into up to three random parts, or lets only the last host change sides.
func (s *markSite) cut() {
	last := s.Hosts[len(s.Hosts)-1]
	if i := slices.IndexFunc(s.Hosts, func(h *rig.Host) bool { return h.Part != last.Part }); i >= 0 && s.Rand.IntN(2) == 0 {
		s.Note("%s joins %s", last.Name, s.Hosts[i].Name)
		last.SetPart(s.Hosts[i].Part)
		return
	}
	parts := 2 + s.Rand.IntN(2)
	var chosen []int
	for _, h := range s.Hosts {
		chosen = append(chosen, s.Rand.IntN(parts))
		h.SetPart(chosen[len(chosen)-1])
	}
	s.Note("the parts are %v", chosen)
}

// flap reconnects all hosts, and restores the partition a few round trips after a program has seen that.
func (s *markSite) flap(p *markedProgram) {
	var parts []int
	for _, h := range s.Hosts {
		parts = append(parts, h.Part)
	}
	s.Partition()
	for range 3000 {
		if len(p.view.Members) == len(s.members) {
			break
		}
		s.sleep(time.Millisecond)
	}
	s.sleep(s.UpTo(8 * s.Delay))
	for i, h := range s.Hosts {
		h.SetPart(parts[i])
	}
	s.Count("flaps")
}

// TestMarkedUpdatesSurvive checks PRIMARY with five members, whose links fail for a few round trips or for seconds.
func TestMarkedUpdatesSurvive(t *testing.T) {
	seen := map[string]int{}
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 8), 500) {
		cfg := scenario.Config{Seed: seed, Seen: seen, TCP: seed%4 == 0, Delay: time.Duration(2+seed%7) * time.Millisecond}
		scenario.Run(t, cfg, func(s *scenario.Scenario) {
			layout := [][]string{{"a", "b", "c", "d", "e"}, {"a", "a", "b", "b", "c"}, {"a", "a", "a", "b", "b"}}[seed%3]
			s.Start([]string{"a", "b", "c", "d", "e"}[:5-2*min(seed%3, 1)]...) // the last layout has a witness
			s.Locked(func() {
				site := &markSite{world: &world{Scenario: s, t: s.T, applied: map[entry]bool{}, primary: true}}
				site.began, site.chosen = map[client.ViewID][][]entry{}, map[client.ViewID][]string{}
				site.sentAt = map[entry]time.Time{}
				site.play(layout)
			})
		})
	}
	t.Log(seen)
}

func (s *markSite) play(layout []string) {
	var programs []*markedProgram
	for _, host := range layout {
		p := s.start(host)
		s.until("the state of "+host, func() bool { return p.serves })
		programs = append(programs, p)
	}
	isOver := false
	for _, p := range programs {
		go s.locked(func() {
			for s.sleep(4 * s.Delay); !isOver && s.t.Context().Err() == nil; s.sleep(4 * s.Delay) {
				if p.serves && !p.isSilent && p.mark.Primary == client.PrimaryYes {
					s.sentAt[entry{Sender: p.PrivateGroup(), Number: p.count + 1}] = time.Now()
					s.send(p.member)
				}
			}
		})
	}
	defer func() { isOver = true }()
	for range 4 {
		for range 1 + s.Rand.IntN(4) {
			s.cut()
			for range 1 + s.Rand.IntN(2) {
				for _, p := range programs {
					p.isSilent = s.Rand.IntN(2) == 0
				}
				s.sleep(s.UpTo([]time.Duration{10 * s.Delay, 4 * time.Second}[min(s.Rand.IntN(4), 1)]))
				if s.Rand.IntN(3) == 0 {
					s.flap(programs[s.Rand.IntN(len(programs))])
				}
			}
		}
		for _, p := range programs {
			p.isSilent = true
		}
		s.sleep(s.UpTo(2 * time.Second))
		s.heal()
		s.settle()
		s.judge(programs[0].state)
	}
}

func (s *markSite) judge(state ledger) {
	isKept := func(u datedUpdate) bool {
		return u.ring >= s.sureRing && s.mayCount(u) && slices.Contains(state.Entries, u.entry)
	}
	s.Count(fmt.Sprint("merges that discard updates: ", len(state.Entries) < len(s.applied)))
	if s.sureRing != 0 && !slices.ContainsFunc(s.dated, isKept) {
		s.t.Fatalf("PRIMARY: the state has no counted update of ring %d, or of a later one", s.sureRing)
	}
}
