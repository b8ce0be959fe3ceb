// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// Without a key or mutual TLS, nothing proves that a daemon belongs to the cluster. So a daemon without a file admits
// only listed ones (Config.ListedOnly):
//
//  1. It lists the daemons that its configuration or its data names, and those on loopback (admit/listed.go).
//  2. It lists each daemon that a listed one lists. So a name at one member is enough, and all members reach the same
//     result, whatever their own lists are.
//  3. An incarnation stays listed. So no ring ends because the member that named a daemon stops, because DNS has
//     another answer, or because a voter is removed.
//  4. An unlisted daemon has no say about names (names.go). It holds none, and its refusals do not count. Its row can
//     replace that of a silent listed daemon, so that operators get a report, but yields when that daemon returns.
//
// Joins and probes carry the result as the sender's list. lists.go keeps the other daemons out. They get only
// introductions, from which they learn that they are not listed.

// isRefused reports whether r stays out under Config.ListedOnly.
func (m *Machine) isRefused(r *peers.Row) bool { return m.cfg.ListedOnly && !r.IsListed }

// maybeList applies rule 1 to r. An address counts only if packets have come from there.
func (m *Machine) maybeList(r *peers.Row) {
	if !m.isRefused(r) {
		return
	}
	var from netip.AddrPort
	if r.AddrDirect {
		from = r.Addr
	}
	r.IsListed = m.gate.Lists(r.ID.Name, from)
}

// adoptList applies rule 2 to the list that r has just sent.
func (m *Machine) adoptList(r *peers.Row) {
	m.maybeList(r)
	if !m.cfg.ListedOnly || !r.IsListed {
		return
	}
	for _, s := range m.table.Order {
		if r.Listed.Has(s) {
			m.table.Rows[s].IsListed = true
		}
	}
}

// isUnlistedNamesake reports whether rule 4 drops a packet of id.
func (m *Machine) isUnlistedNamesake(now time.Duration, from netip.AddrPort, id evs.ProcID) bool {
	if !m.cfg.ListedOnly || !m.gate.IsUnlisted(id, from) {
		return false
	}
	holder := m.holder(now, id.Name, id.Inc)
	return holder != nil && holder.Addr != from
}

// isUnlistedRefusal reports whether rule 4 drops p. A namesake has no row here, so a listed daemon lists it by naming
// it as the holder.
func (m *Machine) isUnlistedRefusal(from netip.AddrPort, sender evs.Incarnation, p *packet.Claim) bool {
	id := evs.ProcID{Inc: sender}
	if p.Holder == sender {
		id.Name = p.Name
	}
	return p.Verdict == packet.ClaimTaken && sender != m.name.holder && m.gate.IsUnlisted(id, from)
}

// yields reports whether rule 4 gives the name of alive back to r, which it has replaced.
func (m *Machine) yields(alive, r *peers.Row) bool { return m.isRefused(alive) && r.IsListed }

// isLasting reports whether a refusal between this daemon and r, which began at since, is worth a report. Under
// Config.ListedOnly, a new member is refused until the news of the member that lists it has spread.
func (m *Machine) isLasting(now, since time.Duration, r *peers.Row) bool {
	return !m.cfg.ListedOnly || now-since >= m.table.WindowOf(r)
}

// Unlisted returns the daemons that send to this one, and stay out under Config.ListedOnly.
func (m *Machine) Unlisted(now time.Duration) (list []admit.Stranger) {
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		isSending := r.Usable() && now-r.SpokeAt <= m.table.WindowOf(r)
		if m.isRefused(r) && isSending && m.noted.Of(r).told == lotKept {
			list = append(list, admit.Stranger{Name: r.ID.Name, Addr: r.Addr})
		}
	}
	return list
}

// RefusedBy returns the Excluders of a daemon with Config.ListedOnly.
func (m *Machine) RefusedBy(now time.Duration) (list []admit.Stranger) {
	excluders := m.excluders(now)
	for _, s := range m.table.Order {
		if r := m.table.Rows[s]; m.cfg.ListedOnly && excluders.Has(s) {
			list = append(list, admit.Stranger{Name: r.ID.Name, Addr: r.Addr})
		}
	}
	return list
}
