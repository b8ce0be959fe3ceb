// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/session"
)

// outsideTime is how long a daemon may be out of every ring before it closes its clients. Its stable storage or another
// daemon with its name may keep it out. Until then clients wait, as during any change of configuration. A disk may
// pause for a second or two, and a restarted daemon with a new address waits as long for its name.
const outsideTime = 3 * time.Second

// Unstored reports whether this daemon is in no ring because its stable storage accepts no ring number. The second
// result reports whether it serves no clients, for this reason or another: it has closed its clients and refuses new
// ones, so that they connect to another daemon.
func (m *Machine) Unstored() (is, unserved bool) {
	why, _ := m.outside()
	return why == session.ReasonStorage, m.unserved != session.Running
}

// outside returns why this daemon is in no ring, and from when on; Running: nothing keeps it out. It does not matter to
// a daemon that leaves.
func (m *Machine) outside() (why session.Reason, since time.Duration) {
	o := m.order.Membership()
	if s := o.State(); s == membership.StateLeaving || s == membership.StateLeft {
		return session.Running, 0
	}
	if since, is := o.Unstored(); is {
		return session.ReasonStorage, since
	}
	if since, is := o.Nameless(); is {
		return session.ReasonName, since
	}
	return session.Running, 0
}

// watchOutside closes clients when this daemon is out of every ring for long, and accepts clients again when it is
// back.
func (m *Machine) watchOutside(now time.Duration, fx *Effects) {
	why, since := m.outside()
	switch {
	case why != session.Running && m.unserved == session.Running && now-since >= outsideTime:
		m.unserved = why
		text := "cannot write to the state directory; the daemon refuses clients until a write succeeds. Check the disk"
		if why == session.ReasonName {
			text = "another daemon uses this daemon's name; this daemon refuses clients until the other one stops. Stop one of the two, or give it a different name"
		}
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Text: text,
			Attrs: []evs.Attr{{Key: "for", Value: now - since}, {Key: "sessions", Value: len(m.conns)}}})
		var ids []uint64
		for id, c := range m.conns {
			if c.user != "" && !c.closing { // those that have no name yet are refused when they give it
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		for _, id := range ids {
			c := m.conns[id]
			m.dismiss(now, c, why, fx)
		}
	case why == session.Running && m.unserved != session.Running:
		text := "the daemon can write to its state directory again, and accepts clients again"
		if m.unserved == session.ReasonName {
			text = "no other daemon uses this daemon's name; the daemon accepts clients again"
		}
		m.unserved = session.Running
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Info, Text: text})
	}
}

// outsideDeadline is when watchOutside has something to do; zero: never.
func (m *Machine) outsideDeadline() time.Duration {
	if why, since := m.outside(); why != session.Running && m.unserved == session.Running {
		return since + outsideTime
	}
	return 0
}
