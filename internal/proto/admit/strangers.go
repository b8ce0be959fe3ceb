// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// Deviation: in the papers, there is one system. Here two clusters can have the same name and key, and a daemon of one
// can get an address that the other still sends to. So addresses say nothing about a daemon's cluster. Two daemons that
// both know voters are strangers, unless
//
//   - they have a voter in common: a configured one, or a present or past voter of their data;
//   - they have the same data; or
//   - the configuration of one has the name of the other.
//
// A daemon ignores the Joins and probes of a stranger. So it does not hear the stranger, learns no address from it, and
// is never in a ring with it, whatever third daemons relay. The rule is symmetric and has only the two rosters as its
// input (contacts.go). No third daemon can vouch for a stranger, because that daemon would link two clusters.
//
// sponsor.go has the rule for daemons without voters, neighbors.go that for equal names, and known.go the past voters.

// A Stranger is a daemon that sends to this one, and does not belong to its cluster.
type Stranger struct {
	Name string
	Addr netip.AddrPort
}

// Strangers returns the daemons that are refused, and have sent a packet recently.
func (g *Gate) Strangers(now time.Duration) (list []Stranger) {
	for _, c := range g.contacts {
		if c.isNoted && g.isRecent(now, c) {
			list = append(list, Stranger{c.id.Name, c.addr})
		}
	}
	return list
}

// RefusesAt reports whether the daemon that has last sent from an address is refused.
func (g *Gate) RefusesAt(a netip.AddrPort) bool {
	last := g.lastAt(a)
	return last != nil && last.isNoted
}

// lastAt returns the contact that has last sent from an address, or nil.
func (g *Gate) lastAt(a netip.AddrPort) (last *contact) {
	for _, c := range g.contacts {
		if c.addr == a && (last == nil || c.spokeAt > last.spokeAt) {
			last = c
		}
	}
	return last
}

// hasVoters reports whether a roster has voters, its own or borrowed ones.
func hasVoters(p *packet.Roster) bool { return len(p.Configured)+len(p.Stored) > 0 }

// hasOwnVoters reports whether the daemon of a roster knows voters from its configuration or its data.
func hasOwnVoters(p *packet.Roster) bool { return hasVoters(p) && !p.IsBorrowed }

// isSameCluster reports whether two rosters have the same data, or a voter in common.
func isSameCluster(a, b *packet.Roster) bool {
	isInB := func(h packet.NameHash) bool { return slices.Contains(b.Stored, h) || slices.Contains(b.Configured, h) }
	hasSameData := a.Family != 0 && a.Family == b.Family
	return hasSameData || slices.ContainsFunc(a.Stored, isInB) || slices.ContainsFunc(a.Configured, isInB)
}

// names returns the lists of a configuration that have names of daemons.
func (c *Config) names() [5][]string {
	return [...][]string{c.Named, c.DataVoters, c.Listed, c.Daemons, c.Voters}
}

func namesSameDaemons(a, b *Config) bool {
	x, y := a.names(), b.names()
	return slices.EqualFunc(x[:], y[:], slices.Equal)
}

// namesDaemon reports whether my configuration has a name.
func (g *Gate) namesDaemon(name string) bool {
	for _, names := range g.cfg.names() {
		if slices.Contains(names, name) {
			return name != g.cfg.Me.Name // each daemon has its own name
		}
	}
	return false
}

// IsConfigured reports whether my configuration has a daemon's name or address, or the data has it as a voter.
func (g *Gate) IsConfigured(name string, addr netip.AddrPort) bool {
	return g.namesDaemon(name) || slices.Contains(g.cfg.Peers, addr) || slices.Contains(g.presentVoters, name)
}

// isNamed reports whether my configuration names c, or c's names me.
func (g *Gate) isNamed(c *contact) bool { return c.roster.NamesYou || g.namesDaemon(c.id.Name) }

// admits reports whether c, whose roster is known, may be in a ring with this daemon.
func (g *Gate) admits(now time.Duration, c *contact) bool {
	switch {
	case c.roster.IsLong != c.isLong, g.isNeighbor(c), g.isApart(c), g.isEmptyNamesake(c):
		return false
	case !hasVoters(&c.roster), g.isNamed(c):
		return true
	case hasVoters(&g.roster):
		return isSameCluster(&g.roster, &c.roster)
	}
	return g.affinityOf(c, g.isOpen(now)) != affinityNone
}

// updateRoster computes my roster, and reports whether it has changed. After a change, Advance judges all
// contacts again.
func (g *Gate) updateRoster(now time.Duration) bool {
	next := packet.Roster{Name: g.cfg.Me.Name, Family: g.family, Host: g.cfg.Host, Book: g.book()}
	if g.family != 0 { // the file of the voters outlasts data that an operator has deleted
		next.Stored = g.knownVoters.Past
	}
	for _, name := range g.cfg.DataVoters[:min(len(g.cfg.DataVoters), packet.MaxRosterVoters)] {
		next.Configured = append(next.Configured, packet.HashName(name))
	}
	if hasVoters(&next) {
		g.sponsor = nil
	} else {
		g.chooseSponsor(now)
		g.borrowVoters(&next)
	}
	next.Ancestry = g.ancestry(now)
	was := &g.roster
	hasSameVoters := slices.Equal(next.Configured, was.Configured) && slices.Equal(next.Stored, was.Stored)
	hasSameData := next.Family == was.Family && next.Ancestry == was.Ancestry && next.IsBorrowed == was.IsBorrowed
	if hasSameVoters && hasSameData && slices.Equal(next.Book, was.Book) && was.Version != 0 {
		return false
	}
	next.Version = was.Version
	g.roster = next
	g.renewRoster(now)
	return true
}

// renewRoster gives my roster a new version.
func (g *Gate) renewRoster(now time.Duration) {
	g.roster.Version++
	if len(g.contacts) > 0 {
		g.judgeAt = max(now, 1)
	}
}

// Tick expires silent contacts, and chooses the sponsor again.
func (g *Gate) Tick(now time.Duration) {
	if g.isClosed {
		return
	}
	g.forgetContacts(func(c *contact) bool {
		return now-c.spokeAt > peers.DeadMemory*g.cfg.TokenTimeout && g.table.Lookup(c.id.Inc) == nil
	})
	g.borrow(now)
}

// borrow updates my roster, if that depends on the contacts.
func (g *Gate) borrow(now time.Duration) {
	if !g.hasOrigin() {
		g.updateRoster(now)
	}
}

// Advance judges all contacts, if my roster has changed.
func (g *Gate) Advance(now time.Duration, host Host) {
	if g.judgeAt == 0 {
		return
	}
	g.judgeAt = 0
	if g.isClosed {
		return
	}
	g.announceRoster(now, host)
	contacts := slices.Clone(g.contacts) // a verdict can send a packet, and that forgets old contacts
	for _, c := range contacts {         // first, so that no held Join begins a ring with a stranger
		if c.isAdmitted && !g.admits(now, c) {
			g.refuse(now, c, host)
		}
	}
	for _, c := range contacts {
		if !c.isAdmitted && c.hasRoster() && g.admits(now, c) {
			g.admit(now, c, host)
		}
	}
}

// judgeContact admits or refuses c, whose roster has just come.
func (g *Gate) judgeContact(now time.Duration, c *contact, host Host) {
	g.borrow(now)
	g.Advance(now, host)
	if g.admits(now, c) {
		g.admit(now, c, host)
		return
	}
	if c.isAdmitted {
		g.refuse(now, c, host)
	}
	// Log a refusal only if it lasts, because the next roster may end it.
	// The namesake of a member learns of that from its claim.
	if !c.isNoted && !g.isEmptyNamesake(c) && now-c.refusedAt >= g.cfg.ProbeInterval {
		c.isNoted = true
		host.Report(c.id, c.addr, g.whyRefused(c))
	}
	g.table.ReleaseAddr(now, c.addr, c.id.Inc)
}

// A Refusal says why the gate keeps a daemon out.
type Refusal uint8

// The refusals.
const (
	OtherVoters Refusal = iota // it has other voters, or other data and the name of a member
	Uninvited                  // this daemon has no voters, and waits for its peers
	OtherData                  // JOIN-1
)

func (g *Gate) whyRefused(c *contact) Refusal {
	switch {
	case g.isApart(c):
		return OtherData
	case !hasVoters(&g.roster):
		return Uninvited
	}
	return OtherVoters
}

// admit accepts the packets of c, and handles its held Join or probe.
func (g *Gate) admit(now time.Duration, c *contact, host Host) {
	c.isAdmitted = true
	c.isNoted = false
	g.borrow(now)
	g.maybeMarkFound(now, c, host)
	if r := g.table.Lookup(c.id.Inc); r != nil {
		host.Admit(r)
	}
	g.release(now, c, host)
}

// refuse ends the admission of c. It also ends a ring or an attempt that includes c.
func (g *Gate) refuse(now time.Duration, c *contact, host Host) {
	c.isAdmitted = false
	c.refusedAt = now
	if r := g.table.Lookup(c.id.Inc); r != nil {
		host.Refuse(now, r)
	}
}
