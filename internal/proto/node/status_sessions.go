// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/netip"
	"time"

	"evensong/internal/proto/session"
)

// SessionStatus is the state of one client connection, for operators who look for slow clients. Times are those of the
// machine's inputs.
type SessionStatus struct {
	ID       uint64
	Name     string         // private name; during the handshake the known part, else empty
	Peer     netip.AddrPort // invalid for a Unix socket
	State    session.State
	Protocol string        // its protocol, as session.Machine names it
	Since    time.Duration // when it was accepted
	TLS      bool          // through TLS
	Cert     string        // the name in its certificate; empty: none

	// What waits for the client to read.
	QueuedBytes    int
	QueuedMessages int           // a partly written one included
	HighBytes      int           // the most bytes that have waited
	PinnedBytes    int           // memory kept for it; what others wait for, too, counts in each
	WrittenBytes   uint64        // that have left for the client
	StalledSince   time.Duration // something waits, and the client has taken nothing since then; zero: nothing waits
	OverSince      time.Duration // over its budget since then; zero: it is not
	Dropped        uint64        // Unreliable messages left out for it

	// Input of the client.
	InputBytes   int  // waits for the token
	InputStalled bool // not read until there is room
}

// Sessions returns all client connections that are not closing, by number. It visits each of them.
func (m *Machine) Sessions() []SessionStatus { return m.SessionPage(0, len(m.conns)) }

func (m *Machine) sessionStatus(c *conn) SessionStatus {
	s := SessionStatus{
		ID: c.id, Name: c.session.Info().Private, Peer: c.peer, State: c.session.State(), Protocol: c.session.Protocol(), Since: c.since,
		QueuedBytes: c.queue.Bytes(), QueuedMessages: c.queue.Messages(), HighBytes: c.queue.High(), PinnedBytes: c.queue.Pinned(),
		WrittenBytes: c.queue.Wrote(), Dropped: c.dropped, InputBytes: m.order.Queued(c.id), InputStalled: c.stalled,
	}
	cert, isSecure := c.session.TLS()
	s.Cert = cert.Text
	s.TLS = isSecure
	if s.QueuedBytes > 0 {
		s.StalledSince = c.moved
	}
	if c.over {
		s.OverSince = c.overSince
	}
	return s
}
