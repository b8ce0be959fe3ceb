// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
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
// sponsor.go has the rule for daemons without voters, and known.go the past voters.

// A Stranger is a daemon of another cluster that sends to this one.
type Stranger struct {
	Name string
	Addr netip.AddrPort
}

// Strangers returns the daemons that are refused, and have sent a packet recently.
func (m *Machine) Strangers(now time.Duration) (list []Stranger) {
	for _, c := range m.contacts {
		if c.isNoted && m.isRecent(now, c) {
			list = append(list, Stranger{c.id.Name, c.addr})
		}
	}
	return list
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
func (m *Machine) namesDaemon(name string) bool {
	for _, names := range m.cfg.names() {
		if slices.Contains(names, name) {
			return name != m.cfg.Me.Name // each daemon has its own name
		}
	}
	return false
}

// isNamed reports whether my configuration names c, or c's names me.
func (m *Machine) isNamed(c *contact) bool { return c.roster.NamesYou || m.namesDaemon(c.id.Name) }

// admits reports whether c, whose roster is known, may be in a ring with this daemon.
func (m *Machine) admits(now time.Duration, c *contact) bool {
	switch {
	case !hasVoters(&c.roster), m.isNamed(c):
		return true
	case hasVoters(&m.roster):
		return isSameCluster(&m.roster, &c.roster)
	}
	return m.affinityOf(c, m.isOpen(now)) != affinityNone
}

// updateRoster computes my roster, and reports whether it has changed. After a change, advanceContacts judges all
// contacts again.
func (m *Machine) updateRoster(now time.Duration) bool {
	next := packet.Roster{Name: m.cfg.Me.Name, Family: m.family}
	if m.family != 0 { // the file of the voters outlasts data that an operator has deleted
		next.Stored = m.knownVoters.Past
	}
	for _, name := range m.cfg.DataVoters[:min(len(m.cfg.DataVoters), packet.MaxRosterVoters)] {
		next.Configured = append(next.Configured, packet.HashName(name))
	}
	if hasVoters(&next) {
		m.sponsor = nil
	} else {
		m.chooseSponsor(now)
		m.borrowVoters(&next)
	}
	was := &m.roster
	hasSameVoters := slices.Equal(next.Configured, was.Configured) && slices.Equal(next.Stored, was.Stored)
	if hasSameVoters && next.Family == was.Family && next.IsBorrowed == was.IsBorrowed && was.Version != 0 {
		return false
	}
	next.Version = was.Version
	m.roster = next
	m.renewRoster(now)
	return true
}

// renewRoster gives my roster a new version.
func (m *Machine) renewRoster(now time.Duration) {
	m.roster.Version++
	if len(m.contacts) > 0 {
		m.judgeAt = max(now, 1)
	}
}

// tickContacts expires silent contacts, and chooses the sponsor again.
func (m *Machine) tickContacts(now time.Duration) {
	if !m.exchangesRosters() {
		return
	}
	m.forgetContacts(func(c *contact) bool {
		return now-c.spokeAt > deadMemory*m.cfg.TokenTimeout && m.lookup(c.id.Inc) == nil
	})
	if !hasOwnVoters(&m.roster) {
		m.updateRoster(now)
	}
}

// advanceContacts judges all contacts, if my roster has changed.
func (m *Machine) advanceContacts(now time.Duration, fx *Effects) {
	if m.judgeAt == 0 {
		return
	}
	m.judgeAt = 0
	if !m.exchangesRosters() {
		return
	}
	m.announceRoster(now, fx)
	contacts := slices.Clone(m.contacts) // a verdict can send a packet, and that forgets old contacts
	for _, c := range contacts {         // first, so that no held Join begins a ring with a stranger
		if c.isAdmitted && !m.admits(now, c) {
			m.refuse(now, c, fx)
		}
	}
	for _, c := range contacts {
		if !c.isAdmitted && c.hasRoster() && m.admits(now, c) {
			m.admit(now, c, fx)
		}
	}
}

// judgeContact admits or refuses c, whose roster has just come.
func (m *Machine) judgeContact(now time.Duration, c *contact, fx *Effects) {
	if !hasOwnVoters(&m.roster) {
		m.updateRoster(now)
	}
	m.advanceContacts(now, fx)
	if m.admits(now, c) {
		m.admit(now, c, fx)
		return
	}
	if c.isAdmitted {
		m.refuse(now, c, fx)
	}
	// Log a refusal only if it lasts, because the next roster may end it.
	if !c.isNoted && now-c.refusedAt >= m.cfg.ProbeInterval {
		c.isNoted = true
		kind := NoteStranger
		if !hasVoters(&m.roster) {
			kind = NoteUninvited
		}
		fx.Notes = append(fx.Notes, Note{Kind: kind, Peer: c.id, Addr: c.addr})
	}
	for _, s := range m.order {
		r := m.rows[s]
		sharesAddress := r.addr == c.addr && r.id.Inc != c.id.Inc
		if sharesAddress && now-r.spokeAt > m.windowOf(r) {
			r.answered = false // the stranger has taken its address
		}
	}
}

// admit accepts the packets of c, and handles its held Join or probe.
func (m *Machine) admit(now time.Duration, c *contact, fx *Effects) {
	c.isAdmitted = true
	c.isNoted = false
	if r := m.lookup(c.id.Inc); r != nil && r.isStranger {
		r.isStranger = false
		r.welcome()
	}
	m.release(now, c, fx)
}

// refuse ends the admission of c. It also ends a ring or an attempt that includes c.
func (m *Machine) refuse(now time.Duration, c *contact, fx *Effects) {
	c.isAdmitted = false
	c.refusedAt = now
	r := m.lookup(c.id.Inc)
	if r == nil {
		return
	}
	r.isStranger = true
	r.kept = true
	isMember := m.state == StateOperational && m.confSet.has(r.slot)
	switch {
	case isMember, m.attempt != nil && m.attempt.set.has(r.slot):
		m.enterGather(now, ReasonStranger, r.id, set{}, nil, fx)
	case m.state == StateGather:
		m.propose(now, fx)
	}
}
