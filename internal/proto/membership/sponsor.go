// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// A daemon without voters could join any cluster, but must join only one. So it chooses a sponsor among the daemons
// that know voters, and borrows the sponsor's voters for its own roster. Daemons of other clusters are then strangers
// to it, and so are the daemons without voters that have joined them. It has voters of its own as soon as it has the
// data.
//
// A daemon cannot undo the adoption of data. So it accepts no uninvited sponsor as long as one of its
// configured peers is silent: that peer may belong to another cluster. With Config.Join, it accepts one only if it has
// no peers.

// An affinity says why a daemon without voters would join the cluster of a contact. The highest one wins.
type affinity uint8

const (
	affinityNone affinity = iota
	// affinityOpen: the contact has come uninvited, and this daemon waits for no other one.
	affinityOpen
	// affinityInvited: this daemon has sent the first packet, the contact names it, or the two have been in one
	// cluster.
	affinityInvited
	// affinityConfigured: the contact is at a configured address, or this daemon names it.
	affinityConfigured
	// affinitySeated: the data of such a contact's cluster also has this daemon as a voter.
	affinitySeated
)

// affinityOf returns the affinity for c alone, without the other daemons of its cluster. isOpen is the result of that
// method.
func (m *Machine) affinityOf(c *contact, isOpen bool) affinity {
	switch {
	case slices.Contains(m.cfg.Peers, c.addr), m.namesDaemon(c.id.Name):
		return affinityConfigured
	case c.isInvited, c.roster.NamesYou:
		return affinityInvited
	case isOpen:
		return affinityOpen
	}
	return affinityNone
}

// SetHasUnresolved replaces Config.HasUnresolved, after a new look-up of the names.
func (m *Machine) SetHasUnresolved(has bool) { m.cfg.HasUnresolved = has }

// isOpen reports whether this daemon joins a cluster that comes uninvited.
func (m *Machine) isOpen(now time.Duration) bool {
	var present []netip.AddrPort
	for _, s := range m.order {
		r := m.rows[s]
		if !m.within(now, r) || r.kept {
			continue
		}
		if !r.features.Has(evs.Level1) {
			return true // a released daemon cannot tell which cluster it has joined
		}
		present = append(present, r.addr)
	}
	return !m.cfg.HasUnresolved && !slices.ContainsFunc(m.cfg.Peers, func(a netip.AddrPort) bool {
		isMine := a == m.here || a == m.echo
		return !isMine && (m.cfg.Join || !slices.Contains(present, a))
	})
}

// chooseSponsor chooses the contact with voters of its own whose cluster has the highest affinity. Among equals, the
// present cluster stays. Borrowed voters are not borrowed again, so they disappear with the last daemon that owns them.
func (m *Machine) chooseSponsor(now time.Duration) {
	var best *contact
	bestScore := affinityNone
	isOpen := m.isOpen(now)
	for _, c := range m.contacts {
		if !hasOwnVoters(&c.roster) || !m.isRecent(now, c) {
			continue
		}
		score := m.affinityOfCluster(now, c, isOpen)
		c.isInvited = c.isInvited || score >= affinityInvited
		isPresent := m.sponsor != nil && isSameCluster(&m.sponsor.roster, &c.roster)
		stays := c == m.sponsor || (isPresent && best != m.sponsor)
		isTie := score == bestScore && score != affinityNone
		if score > bestScore || (isTie && stays) {
			best = c
			bestScore = score
		}
	}
	m.sponsor = best
}

// affinityOfCluster returns the highest affinity among c and the daemons of its cluster. A member of my configuration
// counts as invited, because it may have bootstrapped in this ring.
func (m *Machine) affinityOfCluster(now time.Duration, c *contact, isOpen bool) affinity {
	score := m.affinityOf(c, isOpen)
	if r := m.lookup(c.id.Inc); r != nil && c.isAdmitted && m.confSet.has(r.slot) {
		score = max(score, affinityInvited)
	}
	for _, o := range m.contacts {
		if score == affinityConfigured {
			break
		}
		if o != c && m.isRecent(now, o) && isSameCluster(&o.roster, &c.roster) {
			score = max(score, m.affinityOf(o, isOpen))
		}
	}
	if score == affinityConfigured && slices.Contains(c.roster.Stored, packet.HashName(m.cfg.Me.Name)) {
		return affinitySeated // a daemon of another cluster may have taken the address of another peer
	}
	return score
}

// borrowVoters puts the voters of my sponsor into p. At the bound, those of its data come first.
func (m *Machine) borrowVoters(p *packet.Roster) {
	if m.sponsor == nil {
		return
	}
	p.IsBorrowed = true
	for _, h := range slices.Concat(m.sponsor.roster.Stored, m.sponsor.roster.Configured) {
		if len(p.Configured) < packet.MaxRosterVoters && !slices.Contains(p.Configured, h) {
			p.Configured = append(p.Configured, h)
		}
	}
	slices.Sort(p.Configured)
}
