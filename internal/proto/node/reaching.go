// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/netip"
	"time"
)

// A starting daemon serves no group while it is reaching a peer (membership/reaching.go). It accepts clients at once.
// The first join or message of a session holds that session's lane, so its requests keep their order, and wait as they
// do during a change of the membership. Sessions that only use replicated data do not wait.

// holdGroups lets the requests of c wait, if this daemon is reaching a peer.
func (m *Machine) holdGroups(c *conn) {
	if m.holdsGroups && (c.joins || !m.isLeaving) {
		m.order.HoldLane(c.id)
	}
}

// watchReaching releases the requests when the wait is over.
func (m *Machine) watchReaching(now time.Duration) {
	if !m.holdsGroups {
		return
	}
	if !m.groups.Exchanging() {
		m.order.Membership().MaybeEndReaching(now)
	}
	if !m.order.Membership().IsReaching() {
		m.holdsGroups = false
		m.wake = m.order.ReleaseLanes() || m.wake
	}
}

// releaseSenders lets a daemon that leaves send its accepted messages. Sessions with a join stay held, because their
// clients would get a view that lacks the peers.
func (m *Machine) releaseSenders() {
	m.isLeaving = true
	m.wake = m.order.ReleaseLanes() || m.wake
	for _, c := range m.conns {
		m.holdGroups(c)
	}
}

// The host reports dials and handshakes, which the machine cannot see. These inputs have no effects: the next probe
// applies them.

// ObservePeer records a datagram with the cluster key that the host has not passed on, such as one of its handshake.
func (m *Machine) ObservePeer(now time.Duration, from netip.AddrPort) {
	m.order.Membership().ObservePeer(now, from)
}

// ObserveNoPeer records that an address refuses this daemon's streams, or is its own.
func (m *Machine) ObserveNoPeer(at netip.AddrPort) { m.order.Membership().ObserveNoPeer(at) }

// ObserveAlias records that a stream to one address leads to a daemon that announces an address, maybe another.
func (m *Machine) ObserveAlias(dialed, announced netip.AddrPort) {
	m.order.Membership().ObserveAlias(dialed, announced)
}

// SetResolved takes the addresses of an absent voter's host name. The next probe applies them.
func (m *Machine) SetResolved(host string, addrs []netip.AddrPort) {
	m.order.Gate().SetResolved(host, addrs)
}

// Search sends the next probe soon: see membership.Machine.Search.
func (m *Machine) Search(now time.Duration, fx *Effects) {
	m.begin()
	m.order.Search(now, &m.ofx)
	m.finish(now, fx)
}
