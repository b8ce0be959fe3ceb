// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// A starting daemon can install rings before it has met all its peers: a dial takes several round trips, and a working
// majority lets a distant newcomer wait (detect/arrival.go). A client that joined a group in such a ring would take
// itself for the first member. So the node serves no group while this daemon is reaching a peer (START). A peer counts
// until it is a member, refuses, falls silent, or turns out to be a stranger:
//
//   - on streams, each configured or remembered address counts from the start, because the transport dials it;
//   - any other address counts from its first packet, so silent peers on UDP delay nothing.
//
// The wait delays no ring and changes no packet, so replicated data does not notice it.

// ReachingTime bounds the wait of a starting daemon for its peers.
const ReachingTime = 5 * time.Second

// maxAwaited bounds the addresses that the wait remembers. Further ones do not count.
const maxAwaited = 2 * packet.MaxProcs

// reaching is the wait of a starting daemon for its peers.
type reaching struct {
	reachingUntil time.Duration                    // zero: the wait is over
	awaited       map[netip.AddrPort]time.Duration // when the wait for each address ends; zero: not awaited
}

// newReaching begins the wait. A daemon without peers has none.
func newReaching(cfg *Config, now time.Duration) reaching {
	if len(cfg.Peers) == 0 {
		return reaching{}
	}
	return reaching{reachingUntil: now + ReachingTime, awaited: map[netip.AddrPort]time.Duration{}}
}

// IsReaching reports whether the wait for the peers still lasts.
func (m *Machine) IsReaching() bool { return m.reachingUntil != 0 }

// ObservePeer records that a daemon of this cluster has sent a packet from an address.
func (m *Machine) ObservePeer(now time.Duration, from netip.AddrPort) {
	m.await(from, now+m.cfg.ReachTimeout)
}

// ObserveNoPeer records that no daemon at an address can merge with this one: it refuses, or it is this daemon.
func (m *Machine) ObserveNoPeer(at netip.AddrPort) { m.await(at, 0) }

// ObserveAlias records that a dial of one address has reached a daemon that sends from source. They can differ.
func (m *Machine) ObserveAlias(dialed, source netip.AddrPort) {
	m.gate.SetAlias(unmap(dialed), unmap(source))
	if dialed == source {
		return
	}
	m.await(dialed, 0)
	if _, isKnown := m.awaited[unmap(source)]; !isKnown {
		m.await(source, m.reachingUntil)
	}
}

func (m *Machine) await(a netip.AddrPort, until time.Duration) {
	if !m.IsReaching() {
		return
	}
	if _, isKnown := m.awaited[unmap(a)]; isKnown || len(m.awaited) < maxAwaited {
		m.awaited[unmap(a)] = until
	}
}

// MaybeEndReaching ends the wait if an installed ring lacks no peer that counts. The node calls it when the groups of
// that ring are complete.
func (m *Machine) MaybeEndReaching(now time.Duration) {
	if m.IsReaching() && m.state == StateOperational && !m.unreached(now).IsValid() {
		m.reaching = reaching{}
	}
}

// advanceReaching ends the wait at its bound.
func (m *Machine) advanceReaching(now time.Duration, fx *Effects) {
	if !m.IsReaching() || now < m.reachingUntil {
		return
	}
	if a := m.unreached(m.reachingUntil); a.IsValid() {
		fx.Notes = append(fx.Notes, Note{Kind: NoteUnreached, Addr: a})
	}
	m.reaching = reaching{}
}

// unreached returns the lowest address that counts. It is invalid if there is none.
func (m *Machine) unreached(now time.Duration) netip.AddrPort {
	addrs := m.awaitedAddrs(now)
	slices.SortFunc(addrs, netip.AddrPort.Compare)
	rows := m.table.ByAddress()
	for _, a := range addrs {
		r := rows[a]
		isDecided := r != nil && (m.table.Members.Has(r.Slot) || r.KeptOut)
		if !isDecided && !m.gate.RefusesAt(a) {
			return a
		}
	}
	return netip.AddrPort{}
}

// awaitedAddrs returns the addresses that this daemon dials or hears, in no particular order.
func (m *Machine) awaitedAddrs(now time.Duration) []netip.AddrPort {
	var addrs []netip.AddrPort
	if m.cfg.Dials {
		addrs = slices.Clone(m.gate.WantedPeers())
		for _, v := range m.gate.SoughtVoters() {
			addrs = append(addrs, v.Addr)
		}
	}
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool {
		_, hasNews := m.awaited[a]
		return hasNews
	})
	for a, until := range m.awaited {
		if until != 0 && now <= until {
			addrs = append(addrs, a)
		}
	}
	return addrs
}
