// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Daemons of evs.Level1 exchange rosters, from which strangers.go decides whether they may meet. A daemon holds the
// Joins and probes of another one until it has admitted the sender. It answers each of them with its own roster, and
// asks for the sender's. So a first contact takes one more round trip, and released daemons get no roster.
//
// A roster that has changed goes to each contact until the contact acknowledges it.

const (
	// maxContacts bounds the contacts. At the bound, a new one replaces the longest-silent contact without a row.
	maxContacts = 2 * maxRows
	// maxHeldBytes bounds a Join that is held. A longer one is dropped, and its sender repeats it.
	maxHeldBytes = 4096
)

// A contact is a daemon of evs.Level1 that has sent a packet to this one.
type contact struct {
	id       evs.ProcID // without a rank
	addr     netip.AddrPort
	answered bool // a packet from addr had this daemon's incarnation
	credit   int  // bytes that may go to addr (addresses.go)
	spokeAt  time.Duration
	askedAt  time.Duration

	roster packet.Roster // its newest one; Version zero: none has come
	acked  uint32        // the version of my roster that it has

	hasJoined bool          // a Join or probe has come
	held      *packet.Join  // its last Join or probe, while it is not admitted
	heldAt    time.Duration // when held arrived
	heldProbe bool

	isAdmitted bool
	refusedAt  time.Duration // since when it is refused; meaningful with a roster only
	isNoted    bool          // the log has reported its refusal
	isInvited  bool          // this daemon has sought its cluster (sponsor.go)
	isFound    bool          // it is a voter that has answered at its remembered address (known.go)
}

func (c *contact) hasRoster() bool { return c.roster.Version != 0 }

// isRecent reports whether c has sent a packet within the window after which a daemon counts as unheard.
func (m *Machine) isRecent(now time.Duration, c *contact) bool {
	if r := m.lookup(c.id.Inc); r != nil {
		return now-c.spokeAt <= m.windowOf(r)
	}
	return now-c.spokeAt <= m.timers.window
}

// exchangesRosters reports whether this daemon takes and sends rosters.
func (m *Machine) exchangesRosters() bool {
	return m.cfg.Features.Has(evs.Level1) && m.state != StateLeaving && m.state != StateLeft
}

// contactOf returns the contact of a daemon whose packet has arrived, and creates it if needed. It returns nil if the
// incarnation has another name.
func (m *Machine) contactOf(now time.Duration, from netip.AddrPort, inc evs.Incarnation, name string) *contact {
	c := m.contactByInc[inc]
	if c == nil {
		if len(m.contacts) == maxContacts {
			m.evictContact()
		}
		c = &contact{id: evs.ProcID{Name: name, Inc: inc}, askedAt: never}
		m.contacts = append(m.contacts, c)
		m.contactByInc[inc] = c
	}
	if c.id.Name != name {
		return nil
	}
	if c.addr != from {
		c.addr = from
		c.answered = false
		c.credit = 0
		c.isFound = false
	}
	c.spokeAt = now
	return c
}

func (m *Machine) evictContact() {
	var oldest *contact
	for _, c := range m.contacts {
		if m.lookup(c.id.Inc) == nil && (oldest == nil || c.spokeAt < oldest.spokeAt) {
			oldest = c
		}
	}
	m.forgetContacts(func(c *contact) bool { return c == oldest })
}

func (m *Machine) forgetContacts(isGone func(*contact) bool) {
	m.contacts = slices.DeleteFunc(m.contacts, func(c *contact) bool {
		if !isGone(c) {
			return false
		}
		delete(m.contactByInc, c.id.Inc)
		return true
	})
}

// passes reports whether the sender of a Join or probe is admitted. If not, the packet is held.
func (m *Machine) passes(now time.Duration, from netip.AddrPort, probe bool, j *packet.Join, fx *Effects) bool {
	id := j.Procs[0].ID
	if !m.exchangesRosters() || !j.Features.Has(evs.Level1) || id.Inc == m.cfg.Me.Inc {
		return true
	}
	c := m.contactOf(now, from, id.Inc, id.Name)
	if c == nil {
		return false
	}
	c.hasJoined = true
	isOutdated := c.acked != m.roster.Version
	if !c.isAdmitted || isOutdated {
		c.credit = min(c.credit+j.Length, maxCredit)
	}
	// A refused daemon may get no Joins from here, so only this request tells it to send a roster that has changed.
	isDue := !c.isAdmitted && now-c.askedAt >= m.cfg.ProbeInterval/2
	if !c.hasRoster() || isOutdated || isDue {
		c.askedAt = now
		m.askContact(c, fx)
	}
	if c.isAdmitted {
		return true
	}
	c.hold(now, probe, j)
	return false
}

// hold keeps a copy of a Join or probe.
func (c *contact) hold(now time.Duration, probe bool, j *packet.Join) {
	if j.Length > maxHeldBytes {
		return
	}
	held, err := packet.ParseJoin(packet.AppendJoin(nil, j))
	if err != nil {
		return
	}
	held.Features = j.Features
	held.Condition = j.Condition
	held.Length = j.Length
	c.held = held
	c.heldAt = now
	c.heldProbe = probe
}

// release handles the held packet of an admitted contact, unless the packet is old.
func (m *Machine) release(now time.Duration, c *contact, fx *Effects) {
	j := c.held
	c.held = nil
	if j != nil && now-c.heldAt <= m.timers.gather {
		j.Timing.Sent += packet.StampOf(now - c.heldAt) // the wait here is not part of a round trip
		j.Timing.Echoes = nil
		m.handleJoin(now, c.addr, c.heldProbe, j, fx)
	}
}

// HandleRoster takes the roster of the daemon sender, which came in a packet of length bytes. The machine keeps p's
// lists.
func (m *Machine) HandleRoster(now time.Duration, from netip.AddrPort, sender evs.Incarnation, length int,
	p *packet.Roster, fx *Effects,
) {
	isSought := p.Seeks == m.cfg.Me.Name && m.hasFamily(p.Family)
	if !m.exchangesRosters() || (p.To != m.cfg.Me.Inc && !isSought) {
		return
	}
	c := m.contactOf(now, unmap(from), sender, p.Name)
	if c == nil {
		return
	}
	c.credit = min(c.credit+length, maxCredit)
	if isSought {
		m.askContact(c, fx)
		return
	}
	c.answered = true
	c.acked = p.Acked
	if p.Version != 0 && p.Version >= c.roster.Version {
		m.takeRoster(now, c, p)
	}
	if p.Asks {
		m.sendRoster(c, m.rosterFor(c, !c.hasRoster()), fx)
	}
	if c.hasRoster() {
		m.maybeMarkFound(now, c, fx)
		m.judgeContact(now, c, fx)
	}
}

// takeRoster stores the roster of c.
func (m *Machine) takeRoster(now time.Duration, c *contact, p *packet.Roster) {
	if !c.hasRoster() {
		c.refusedAt = now
	}
	// A daemon with a row gets answers and introductions, so it may know this one only from those.
	if !c.hasRoster() || m.lookup(c.id.Inc) == nil {
		c.isInvited = c.isInvited || p.KnowsYou
	}
	c.roster = *p
	if m.hasFamily(p.Family) {
		m.addPastVoters(now, p.Stored)
	}
}

// rosterFor returns my roster, as c gets it.
func (m *Machine) rosterFor(c *contact, asks bool) *packet.Roster {
	p := m.roster
	p.Asks = asks
	p.To = c.id.Inc
	p.Acked = c.roster.Version
	p.NamesYou = m.namesDaemon(c.id.Name)
	p.KnowsYou = c.hasJoined || slices.ContainsFunc(m.order, func(s int) bool {
		return m.rows[s].id.Name == c.id.Name && m.rows[s].directVersion > 0
	})
	return &p
}

// askContact asks c for its roster. The request has my roster, if the credit of c's address allows that.
func (m *Machine) askContact(c *contact, fx *Effects) {
	if !m.sendRoster(c, m.rosterFor(c, true), fx) && !c.answered {
		m.sendRoster(c, &packet.Roster{Asks: true, To: c.id.Inc, Name: m.cfg.Me.Name}, fx)
	}
}

// sendRoster sends p to c, and reports whether the rules of addresses.go allow that.
func (m *Machine) sendRoster(c *contact, p *packet.Roster, fx *Effects) bool {
	b := packet.AppendRoster(make([]byte, packet.HeaderSize), p)
	isTrusted := slices.Contains(m.cfg.Peers, c.addr) || (c.answered && m.lists(c.id.Name))
	if !isTrusted && len(b) > c.credit {
		return false
	}
	c.credit = max(c.credit-len(b), 0)
	if c.held != nil {
		c.held.Length = min(c.held.Length, c.credit) // or its bytes would earn credit twice
	}
	m.sealer.Seal(b, packet.KindRoster)
	fx.Sends = append(fx.Sends, packet.Send{To: []netip.AddrPort{c.addr}, Bytes: b, Kind: packet.KindRoster})
	return true
}

// announceRoster sends a roster that has changed. In a large cluster, all rosters change at the bootstrap. There the
// daemon sends its roster in answer to each contact's next probe, which spreads the packets.
func (m *Machine) announceRoster(now time.Duration, fx *Effects) {
	if m.isLarge() {
		return
	}
	for _, c := range m.contacts {
		if c.answered && c.acked != m.roster.Version && m.isRecent(now, c) {
			m.sendRoster(c, m.rosterFor(c, true), fx)
		}
	}
}
