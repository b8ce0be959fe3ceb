// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Host names outlast addresses, and stale DNS leads a daemon to another installation, which may have the same names. So
// a daemon with Config.Host judges others by their data alone, and greets no daemon before it has judged it.
// docs/protocol/joining.md has the rules, to which the comments refer as JOIN-n.

// ancestryOf returns the ancestry in a roster. The short form has only a family.
func ancestryOf(p *packet.Roster) packet.Ancestry {
	if p.IsLong {
		return p.Ancestry
	}
	return packet.Ancestry{Origin: p.Family, Family: p.Family}
}

// ancestry returns that of my data. Without one, this daemon borrows that of its sponsor, or else that of an admitted
// daemon, so that it never relays between two installations (JOIN-4). The lender must have data or a sponsor, or two
// empty daemons would keep an ancestry alive for ever.
func (g *Gate) ancestry(now time.Duration) packet.Ancestry {
	if g.hasOrigin() {
		return packet.Ancestry{Origin: g.knownVoters.Origin, Family: g.family}
	}
	if g.sponsor != nil {
		return ancestryOf(&g.sponsor.roster)
	}
	for _, c := range g.contacts {
		theirs := ancestryOf(&c.roster)
		if c.isAdmitted && g.isRecent(now, c) && theirs.Origin != 0 && (c.roster.Family != 0 || c.roster.IsBorrowed) {
			return theirs
		}
	}
	return packet.Ancestry{}
}

// hasOrigin reports whether this daemon has data that no bootstrap can replace (JOIN-3).
func (g *Gate) hasOrigin() bool { return g.family != 0 && g.knownVoters.Origin != 0 }

// oldestOrigin returns my origin, or an older one of a daemon with the same data. A member that has joined after a
// recovery has not seen the first family.
func (g *Gate) oldestOrigin() uint64 {
	origin := g.knownVoters.Origin
	for _, c := range g.contacts {
		if theirs := c.roster.Ancestry; g.hasFamily(c.roster.Family) && theirs.Family == g.family && theirs.Origin != 0 {
			origin = min(origin, theirs.Origin)
		}
	}
	return origin
}

// isApart reports whether JOIN-1 keeps c out. Members with data stay together, because their replicas have compared
// it, and are about to have the same.
func (g *Gate) isApart(c *contact) bool {
	isComparing := g.family != 0 && g.isMember(c)
	return g.cfg.Host != "" && !isComparing && g.roster.Ancestry.IsApart(ancestryOf(&c.roster))
}

// isEmptyNamesake reports whether c has no data, and the name of a member. It could otherwise win that name.
func (g *Gate) isEmptyNamesake(c *contact) bool {
	return g.cfg.Host != "" && g.hasOrigin() && c.roster.Family == 0 && !g.isMember(c) && g.namesake(c) >= 0
}

// IsEmptyNamesake reports whether the gate refuses a daemon for that reason. The member then keeps its name.
func (g *Gate) IsEmptyNamesake(inc evs.Incarnation) bool {
	c := g.contactByInc[inc]
	return c != nil && c.hasRoster() && !g.isApart(c) && g.isEmptyNamesake(c)
}

func (g *Gate) isMember(c *contact) bool {
	r := g.table.Lookup(c.id.Inc)
	return r != nil && c.isAdmitted && g.table.Members.Has(r.Slot)
}

// isGuarded reports whether JOIN-2 applies.
func (g *Gate) isGuarded() bool { return g.cfg.Host != "" && g.roster.Ancestry.Origin != 0 }

// MayGreet reports whether a Join, a probe or a claim may go to an address (JOIN-2).
func (g *Gate) MayGreet(now time.Duration, a netip.AddrPort) bool {
	if !g.isGuarded() {
		return true
	}
	c := g.lastAt(a)
	return c != nil && c.isAdmitted && g.isRecent(now, c)
}

// HostOf returns the host name of a daemon, or nothing. The word of a member comes first, then my memory, and then the
// books of admitted daemons (JOIN-9).
func (g *Gate) HostOf(name string) string {
	if name == g.cfg.Me.Name {
		return g.cfg.Host
	}
	if r := g.member(name); r != nil {
		if c := g.contactByInc[r.ID.Inc]; c != nil && c.hasRoster() {
			return c.roster.Host
		}
	}
	host := hostIn(g.knownVoters.Hosts, name)
	for _, c := range g.contacts {
		if host == "" && c.isAdmitted {
			host = hostIn(c.roster.Book, name)
		}
	}
	return host
}

func hostIn(book []packet.HostName, name string) string {
	for _, e := range book {
		if e.Name == name {
			return e.Host
		}
	}
	return ""
}

// book returns the host names for my roster. On streams, a newcomer needs those of all members to dial them.
func (g *Gate) book() (book []packet.HostName) {
	if g.family != 0 {
		book = slices.Clone(g.knownVoters.Hosts)
	}
	for _, c := range g.contacts {
		if g.cfg.Dials && c.roster.Host != "" && g.isMember(c) && hostIn(book, c.id.Name) == "" {
			book = append(book, packet.HostName{Name: c.id.Name, Host: c.roster.Host})
		}
	}
	return book[:min(len(book), packet.MaxBook)]
}

// HeardHosts returns the host names in the books of the admitted daemons, except those of members. A dialer may need
// them. Names repeat.
func (g *Gate) HeardHosts(now time.Duration) (hosts []string) {
	isMember := map[string]bool{}
	for _, name := range g.table.NamesOf(g.table.Members) {
		isMember[name] = true
	}
	for _, c := range g.contacts {
		if !c.isAdmitted || !g.isRecent(now, c) {
			continue
		}
		for _, e := range c.roster.Book {
			if !isMember[e.Name] {
				hosts = append(hosts, e.Host)
			}
		}
	}
	return hosts
}
