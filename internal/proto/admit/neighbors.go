// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"cmp"
	"net/netip"
	"slices"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Two installations of one program can have the same names, and so the same voters. Stale DNS then leads a daemon of
// one to the other, and only their data tells them apart. Other data alone does not make a stranger, because a daemon
// that has bootstrapped again must meet its cluster. But daemons with different data never compete for a name:
//
//   - A daemon with other data is a stranger while a member of this ring has its name.
//   - It takes no name from a daemon of this cluster, and holds a name only as a member (membership/names.go).
//   - Its refusals count only for a daemon that waits alone with its data. That daemon may have been replaced after a
//     recovery or a new bootstrap, which both begin another family.
//
// A daemon without data uses the family of the last ring that reported its name as free.
//
// The configuration outranks the data, because a cluster can bootstrap again while a clone has a name. So these rules
// do not protect a member at the wrong address from the daemon at the listed one.

// HasOtherData reports whether a daemon is known to have data of another family than this one, and the configuration
// does not prefer it to the member with its name.
func (g *Gate) HasOtherData(inc evs.Incarnation) bool {
	own, theirs := cmp.Or(g.family, g.familyOf(g.home)), g.familyOf(inc)
	c := g.contactByInc[inc]
	return (own != 0 && theirs != 0 && own != theirs && !g.isPreferred(c)) || (c != nil && g.isApart(c))
}

// isPreferred reports whether c is in place and among the configured peers, while its namesake is out of place.
// A daemon without a file prefers no daemon, because the members of such a cluster are never in place.
func (g *Gate) isPreferred(c *contact) bool {
	s := g.namesake(c)
	hasFile := g.cfg.Placed || g.cfg.Listed != nil
	if s < 0 || !hasFile || !c.isPlaced || !slices.Contains(g.cfg.Peers, c.addr) {
		return false
	}
	if s == 0 {
		return !g.cfg.Placed
	}
	return !g.table.Rows[s].Placed
}

// IsAloneWithData reports whether this daemon has data, and knows no other daemon with the same family.
func (g *Gate) IsAloneWithData() bool {
	hasMyData := func(c *contact) bool { return g.hasFamily(c.roster.Family) }
	return g.family != 0 && !slices.ContainsFunc(g.contacts, hasMyData)
}

// familyOf returns the family in a daemon's roster. It is zero without a roster or without data.
func (g *Gate) familyOf(inc evs.Incarnation) uint64 {
	if c := g.contactByInc[inc]; c != nil {
		return c.roster.Family
	}
	return 0
}

// isNeighbor reports whether c has other data, and the name of a member at another address.
func (g *Gate) isNeighbor(c *contact) bool { return g.HasOtherData(c.id.Inc) && g.namesake(c) >= 0 }

// namesake returns the slot of the member that has c's name at another address; -1: there is none.
func (g *Gate) namesake(c *contact) int {
	for _, s := range g.table.Order {
		r := g.table.Rows[s]
		hasName := r.ID.Name == c.id.Name && r.ID.Inc != c.id.Inc
		if hasName && (s == 0 || (g.table.Members.Has(s) && r.Addr != c.addr)) {
			return s
		}
	}
	return -1
}

// NoteClaim learns whether the sender of a request or a refusal is in place. That daemon may send no Joins to this one.
func (g *Gate) NoteClaim(sender evs.Incarnation, p *packet.Claim) {
	isAboutSender := p.Verdict == packet.ClaimAsked || (p.Verdict == packet.ClaimTaken && p.Holder == sender)
	if c := g.contactByInc[sender]; c != nil && isAboutSender {
		c.isPlaced = p.Placed
	}
}

// HandleAnswer takes an answer to a claim, while this daemon waits for its name. Such a daemon sends no Joins, so it
// asks for the sender's roster here. The request is shorter than the answer.
func (g *Gate) HandleAnswer(from netip.AddrPort, sender evs.Incarnation, answer *packet.Claim, host Host) {
	if answer.Verdict == packet.ClaimFree && answer.Settled {
		g.home = sender
	}
	if c := g.contactByInc[sender]; !g.isClosed && (c == nil || !c.hasRoster()) {
		request := packet.Roster{Asks: true, To: sender, Name: g.cfg.Me.Name}
		host.Send(from, packet.AppendRoster(make([]byte, packet.HeaderSize), &request))
	}
}
