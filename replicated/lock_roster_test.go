// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/testing/testseed"
)

// An entryLog has all changes of one object in their order, and its state. Rosters follow it at their own pace.
type entryLog struct {
	r       *rand.Rand
	changes []entryChange // the first one has position 1
	entries map[string]ticket
}

type entryChange struct {
	key, value string
	deleted    bool
}

func (l *entryLog) write(c entryChange) uint64 {
	l.changes = append(l.changes, c)
	at := uint64(len(l.changes))
	if c.deleted {
		delete(l.entries, c.key)
	} else {
		l.entries[c.key] = ticket{version: at, value: c.value}
	}
	return at
}

// A rosterCopy is a program's roster. From time to time its session ends, and it gets a new copy in parts, with changes
// between them.
type rosterCopy struct {
	*roster
	at int // changes that it has
}

// advance passes on the next change, or begins again with a copy.
func (f *rosterCopy) advance(l *entryLog) {
	if l.r.IntN(10) == 0 {
		f.Begin()
		// The parts have the state of their moment. This copy has all entries twice, the old ones first.
		old := f.at
		f.at = len(l.changes)
		for key, t := range l.entries {
			if l.r.IntN(2) == 0 {
				f.Set([]byte(key), []byte(t.value), t.version, false)
			}
		}
		for i := old; i < f.at; i++ {
			f.pass(l, i)
		}
		for key, t := range l.entries {
			f.Set([]byte(key), []byte(t.value), t.version, false)
		}
		f.Show()
		return
	}
	if f.at < len(l.changes) {
		f.pass(l, f.at)
		f.Show()
		f.at++
	}
}

func (f *rosterCopy) pass(l *entryLog, i int) {
	c := l.changes[i]
	f.Set([]byte(c.key), []byte(c.value), uint64(i+1), c.deleted)
}

// catchUp passes on all changes.
func (f *rosterCopy) catchUp(l *entryLog) {
	for f.at < len(l.changes) {
		f.advance(l)
	}
}

// A simulated program takes part while it has a key. Its session can end: then it stops its work before the daemons end
// its entry, because its lease ends first.
type participant struct {
	rosterCopy
	name    int
	key     string
	working bool
	share   Share
	planner *planner
	writes  string // value on its way to the daemons; empty: none
	version uint64 // that the entry must have then
}

func newEntryLog(seed uint64) *entryLog {
	return &entryLog{r: rand.New(rand.NewPCG(seed, 0)), entries: map[string]ticket{}}
}

func participants(n int) (all []*participant) {
	for i := range n {
		all = append(all, &participant{name: i, rosterCopy: rosterCopy{roster: newRoster()}})
	}
	return all
}

func (p *participant) enter(l *entryLog) {
	p.key = fmt.Sprintf("%x:%d", l.r.Uint32(), p.name)
	l.write(entryChange{key: p.key, value: "x"})
}

func (p *participant) leave(l *entryLog) {
	p.working, p.writes = false, ""
	l.write(entryChange{key: p.key, deleted: true})
	p.key = ""
}

// Each copy replaces the previous one, with its blocker.
func TestBlockerAcrossDaemons(t *testing.T) {
	r := newRoster()
	r.prefix = "own"
	for _, other := range []ticket{{key: blockerKey, version: 9}, {key: "newer", version: 7}} {
		r.Begin()
		r.Set([]byte("own"), []byte("1"), 5, false)
		r.Set([]byte(other.key), []byte("2"), other.version, false)
		r.Show()
		_, holds, _, _ := r.find("own")
		if holds != (other.key == "newer") {
			t.Errorf("beside the entry %q, holding the lock is %t", other.key, holds)
		}
	}
}

// At most one program holds a lock at any moment, with any copy. Each holder has a higher token. In the end
// each one gets the lock.
func TestOneHolder(t *testing.T) {
	for seed := range testseed.Of(t, 100, 1000) {
		l := newEntryLog(seed)
		all := participants(5)
		last := uint64(0)
		holders := 0
		look := func(p *participant) {
			own, first, _, _ := p.find(p.key)
			if p.key == "" || p.working || !first {
				return
			}
			for _, other := range all {
				if other.working {
					t.Fatalf("DATA-8: programs %d and %d hold the lock", other.name, p.name)
				}
			}
			if token := own.version; token <= last {
				t.Fatalf("token %d after %d", token, last)
			} else {
				last = token
			}
			p.working = true
			holders++
		}
		for step := 0; step < 500 || (holders < 4 && step < 5000); step++ {
			p := all[l.r.IntN(len(all))]
			switch l.r.IntN(6) {
			case 0:
				if p.key == "" {
					p.enter(l)
				}
			case 1:
				if p.working || p.key != "" && l.r.IntN(4) == 0 { // done, or the session ends
					p.leave(l)
				}
			default:
				p.advance(l)
				look(p)
			}
		}
		if holders < 4 {
			t.Errorf("only %d holders", holders)
		}
		for range all {
			waiting := 0
			for _, p := range all {
				p.catchUp(l)
				look(p)
				if p.key != "" {
					waiting++
				}
			}
			for _, p := range all {
				if p.working {
					p.leave(l)
					waiting--
				}
			}
			if waiting == 0 {
				break
			}
		}
		if len(l.entries) > 0 {
			t.Errorf("%d programs never get the lock", len(l.entries))
		}
	}
}

// Shares that programs work on at the same moment never overlap. When no program comes or goes, each one gets a share.
func TestSharesDoNotOverlap(t *testing.T) {
	for seed := range testseed.Of(t, 20, 1000) {
		l := newEntryLog(seed)
		all := participants(5)
		begun, clock := 0, time.Unix(1, 0)
		// step does the same as the loop of Split: it stops, then writes, then begins.
		step := func(p *participant) {
			entries, _, _ := p.look()
			own, ok := entries[p.key]
			if !ok || p.writes != "" {
				return // the copy does not have the entry, or the change, yet
			}
			clock, p.planner.running = clock.Add(minEntryDelay/2), Share{}
			if p.working {
				p.planner.running = p.share
			}
			plan := p.planner.plan(clock, entries)
			now, share := plan.value, plan.share
			switch {
			case p.working && share != p.share:
				p.working = false
			case own.value != now:
				p.writes, p.version = now, own.version
			case plan.ready && !p.working:
				for _, other := range all {
					if other.working && (other.share.Count != share.Count || other.share.Rank == share.Rank) {
						t.Fatalf("OVERLAP: %+v and %+v", other.share, share)
					}
				}
				p.working, p.share = true, share
				begun++
			}
		}
		arrive := func(p *participant) {
			if p.writes != "" && l.entries[p.key].version == p.version {
				l.write(entryChange{key: p.key, value: p.writes})
			}
			p.writes = ""
			p.catchUp(l) // a call returns when the copy includes its update
		}
		for i := 0; i < 2000 || (begun < 5 && i < 10_000); i++ { // a schedule with few shares continues
			p := all[l.r.IntN(len(all))]
			switch l.r.IntN(60) {
			case 0:
				if p.key == "" {
					p.key = fmt.Sprintf("%s%x", reservingPrefix, l.r.Uint64())
					p.planner = &planner{key: p.key, lease: time.Second}
					l.write(entryChange{key: p.key, value: newWorker})
				}
			case 1:
				if p.key != "" {
					p.leave(l)
				}
			case 2, 3, 4, 5, 6, 7, 8, 9:
				arrive(p)
			default:
				p.advance(l)
				step(p)
			}
		}
		if begun < 5 {
			t.Errorf("only %d shares began", begun)
		}
		for range 20 { // the workers with a share divide the work, and then do so again with the new ones
			clock = clock.Add(maxEntryDelay)
			for _, p := range all {
				arrive(p)
				step(p)
			}
		}
		ranks := map[int]bool{}
		for _, p := range all {
			if p.working {
				ranks[p.share.Rank] = true
			}
		}
		if len(ranks) != len(l.entries) {
			t.Errorf("%d of %d programs have a share", len(ranks), len(l.entries))
		}
	}
}
