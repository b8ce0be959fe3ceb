// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// With TERMS, a client asks for a short lease, or for the end of its session with its process. GRANT names the terms
// in force, and why the daemon refuses the others. Safety does not depend on GRANT: clients count only on KEPT.

// Terms is the request of a connection.
type Terms struct {
	Lease   time.Duration // zero: the lease of all sessions
	OnExit  bool          // the host reports the end of the client's process
	Refusal string        // why the host refuses the release on exit; empty: it does not
}

// grantBasis has the facts from which all grants follow.
type grantBasis struct {
	rules         uint64 // zero: not known yet
	all, shortest time.Duration
}

// takeTerms stores the request of a TERMS frame, and answers it if it can.
func (m *Machine) takeTerms(conn *connection, terms *Terms) {
	conn.terms = terms
	conn.granted = frame.NativeGrantInfo{}
	m.leases.hasTerms = true
	m.reviewGrants()
	m.grant(conn)
}

// reviewGrants tells the clients whose terms have changed.
func (m *Machine) reviewGrants() {
	l := &m.leases
	if !l.hasTerms {
		return
	}
	basis := grantBasis{all: m.lease().Length, shortest: l.shortest}
	if m.state != nil {
		// A state that is behind the log may still get newer rules.
		isNewest := m.status.Commits && m.state.Index() >= m.gateway.current
		if isNewest || m.state.Rules() >= 4 {
			basis.rules = m.state.Rules()
			basis.all = m.leaseOfLocks()
		}
	}
	if basis == l.basis {
		return
	}
	l.basis = basis
	for _, id := range m.all.ids {
		m.grant(m.conns[id])
	}
}

// grant sends a GRANT, unless it would repeat the last one.
func (m *Machine) grant(conn *connection) {
	terms, basis := conn.terms, &m.leases.basis
	if terms == nil || (terms.Lease != 0 && basis.rules == 0) {
		return
	}
	lease := basis.all
	g := frame.NativeGrantInfo{Sentence: terms.Refusal}
	switch {
	case terms.Lease == 0:
	case basis.rules < 4:
		g.Sentence = fmt.Sprintf("a short lease needs data format version 4, but the data has version %d; "+
			"upgrade all daemons, and run %q", basis.rules, advice.Upgrade.For(m.gateway.reader))
	default:
		lease = min(m.shorten(terms.Lease), lease)
	}
	g.LeaseMillis = uint32(lease.Milliseconds())
	g.OnExit = terms.OnExit
	if g != conn.granted {
		conn.granted = g
		m.enqueue(conn, func(b []byte) []byte { return frame.AppendNativeGrant(b, g) })
	}
}

// takeExit ends the registration of a process that has ended. No program counts on its lease, so the daemon does not
// wait, even if the session has moved to another daemon.
func (m *Machine) takeExit(now time.Duration, client update.Registration, fx *Effects) {
	c := m.leases.lease(client, now)
	c.hasExited = true
	m.checkExited(now, c, fx)
}

// checkExited sends the update that ends the registration of an exited process, until it has taken effect.
func (m *Machine) checkExited(now time.Duration, c *lease, fx *Effects) {
	l := &m.leases
	isRegistered := false
	if m.state != nil {
		_, _, _, isRegistered = m.state.Session(c.client)
	}
	if !isRegistered && len(c.keepalives) == 0 {
		l.forget(c)
		return
	}
	if m.status.Commits {
		fx.Updates = append(fx.Updates, update.AppendLeave(nil, c.client))
	}
	c.overdue = true
	l.check(now+retryTime, c)
}
