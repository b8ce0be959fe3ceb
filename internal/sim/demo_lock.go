// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// In a demo with data, all daemons vote, and their programs can take one lock.

// demoTick is the time between two looks of a program at its lock.
const demoTick = 5 * time.Millisecond

// The states of a program that has asked for the lock.
const (
	lockWaits = "waits"
	lockHolds = "holds"
)

// LockState is what a program knows about the lock, from a moment on.
type LockState struct {
	At   int64 `json:"at"`
	Host int   `json:"host"`
	lockState
}

type lockState struct {
	State string `json:"state,omitempty"` // waits or holds; empty: it does not want the lock
	Until int64  `json:"until,omitempty"` // end of the holder's lease
	// Minority says that the program's daemon is in a ring with too few voters.
	Minority bool `json:"minority,omitempty"`
}

// claimant is the program of a host.
type claimant struct {
	locker
	wanted bool
	told   lockState
}

// demoLock is the lock of a demo.
type demoLock struct {
	programs []*claimant
	last     int           // host of the last holder
	ended    time.Duration // when that holder has stopped; zero: there was none
}

// addData lets the daemons keep data on disk, and connects the programs to it. No daemon has started yet.
func (d *Demo) addData(seed uint64) {
	w, r := d.w, rand.New(rand.NewPCG(seed, 0x10c4))
	w.stalls = 0 // a story has only the faults that it tells
	for i, h := range w.hosts {
		w.voters, h.data.durable = append(w.voters, h.name), true
		p := &claimant{}
		p.r, p.c, p.name = r, w.clients[i], DemoHosts[i].User
		p.wants, p.holding = func() bool { return p.wanted }, func() {}
		p.connect()
		var tick func()
		tick = func() {
			p.do(p.act)
			w.after(demoTick, tick)
		}
		w.after(0, tick)
		d.lock.programs = append(d.lock.programs, p)
	}
}

// ready reports whether each program could ask for the lock at once.
func (l *demoLock) ready() bool {
	for _, p := range l.programs {
		if p.client == 0 || !p.whole {
			return false
		}
	}
	return true
}

// want lets the program of a host ask for the lock, or release it.
func (d *Demo) want(host int, wanted bool) {
	p, who := d.lock.programs[host], title(DemoHosts[host].User)
	if p.wanted == wanted || d.w.hosts[host].node == nil {
		return
	}
	switch p.wanted = wanted; {
	case wanted:
		d.event("lock", "%s asks for the lock.", who)
	case p.told.State == lockHolds:
		d.event("lock", "%s releases the lock.", who)
	default:
		d.event("lock", "%s stops waiting for the lock.", who)
	}
}

// crash ends the program of a host. The next one knows nothing of its session.
func (l *demoLock) crash(host int) {
	if l.programs != nil {
		l.programs[host].wanted = false
		l.programs[host].forget(0)
		l.programs[host].conn = nil
	}
}

// tellLock records what the programs know about the lock. Two holders at once are a failure.
func (d *Demo) tellLock() {
	w, l := d.w, &d.lock
	holder := -1
	for i, p := range l.programs {
		s := d.lockStateOf(i)
		if s.State == lockHolds {
			if holder >= 0 {
				w.fail("LOCK", "%s and %s hold the lock at the same time", l.programs[holder].name, p.name)
			}
			holder = i
		}
		if s == p.told {
			continue
		}
		if s.State == lockHolds && s.Until != p.told.Until {
			w.at(p.until, func() {}) // tell runs after each event, so it sees the end of the lease at its exact time
		}
		d.describeLock(i, s)
		p.told = s
		d.scene.Locks = append(d.scene.Locks, LockState{d.time(w.now), i, s})
	}
}

// lockStateOf returns the state of a program. Like a call of Lock in package replicated, a holder whose lease has ended
// gives up.
func (d *Demo) lockStateOf(host int) (s lockState) {
	p, h := d.lock.programs[host], &d.hosts[host]
	s.Minority = h.State == "ring" && 2*len(h.Members) <= len(DemoHosts)
	switch {
	case !p.wanted:
	case p.holds():
		s.State, s.Until = lockHolds, d.time(p.until)
	case p.told.State == lockHolds:
		p.wanted = false
		d.event("trouble", "%[1]s's lease has ended. %[1]s stops working and gives up the lock. "+
			"No other program has it yet.", title(p.name))
	default:
		s.State = lockWaits
	}
	return s
}

// describeLock tells how the state of a program changes.
func (d *Demo) describeLock(host int, s lockState) {
	l, now := &d.lock, d.w.now
	p := l.programs[host]
	who, held, holds := title(p.name), p.told.State == lockHolds, s.State == lockHolds
	switch {
	case held && !holds:
		l.last, l.ended = host, now
	case holds && !held && l.ended != 0 && l.last != host:
		d.event("lock", "%s gets the lock, %s after %s has stopped using it.",
			who, tenths(now-l.ended), title(DemoHosts[l.last].User))
	case holds && !held:
		d.event("lock", "%s holds the lock. A quorum of the daemons must renew its lease within %s.",
			who, tenths(p.until-now))
	case holds && s.Minority && !p.told.Minority:
		d.event("trouble", "Daemon %s has no quorum, so it cannot renew %s's lease. That ends in %s.",
			DemoHosts[host].Daemon, who, tenths(p.until-now))
	}
}

// tenths formats a time. A time below 0.1 s has milliseconds, so that it does not look like none.
func tenths(t time.Duration) string {
	if t < 100*time.Millisecond {
		return fmt.Sprintf("%d ms", t.Milliseconds())
	}
	return fmt.Sprintf("%.1f s", t.Seconds())
}
