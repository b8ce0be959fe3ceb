// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"bytes"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// HandleJoin takes a Join, or a probe, that came from an address. The caller has checked that the packet's outer sender
// is j.Procs[0]. The machine keeps nothing of j.
func (m *Machine) HandleJoin(now time.Duration, from netip.AddrPort, probe bool, j *packet.Join, fx *Effects) {
	from = unmap(from)
	m.advanceContacts(now, fx)
	if m.passes(now, from, probe, j, fx) {
		m.handleJoin(now, from, probe, j, fx)
	}
}

// handleJoin takes a Join or probe of a daemon that is not a stranger.
func (m *Machine) handleJoin(now time.Duration, from netip.AddrPort, probe bool, j *packet.Join, fx *Effects) {
	r := m.senderOf(now, from, j, fx)
	if r == nil {
		return
	}
	// In a large cluster, most packets only repeat what their sender has said. The timers notice what time alone
	// changes.
	repeats := len(j.Named) > 0 && m.rows[0].heard.has(r.slot) && m.hears(now, r)
	was := m.summaryOf(now, r)
	r.speaks()
	if !repeats {
		m.refreshSelf(now)
	}
	before, isNew := m.rows[0].heard, r.spokeAt == never
	slots := m.takeJoin(now, r, from, probe, j, fx)
	waitsForMe := m.confSet.has(r.slot) || m.sought.has(r.slot)
	if waitsForMe && j.Condition&packet.TimedOut != 0 {
		m.blameStall(now, false, fx)
	}
	if repeats && !was.lossy && !was.stale && m.summaryOf(now, r) == was {
		return
	}
	if isNew && len(m.order) > largeAt {
		m.takeCensus(now) // many daemons can appear between two ticks
	}
	m.refreshSelf(now)
	m.extendHold(now)
	m.noteLists(r, j, slots, fx)
	m.noteNumber(r, fx)
	if !before.has(r.slot) {
		m.prepareMerge(now, r, fx)
	}
	if !m.judgeLinks(now, r, fx) {
		m.review(now, r, m.rows[0].heard != before, fx)
	}
}

// takeJoin puts a Join or probe of r into the table. It returns the slots of the packet's daemons, as slotsOf does.
func (m *Machine) takeJoin(now time.Duration, r *row, from netip.AddrPort, probe bool, j *packet.Join, fx *Effects) []int {
	if now-r.spokeAt > m.windowOf(r) {
		r.forgive() // a link that was away counts as a new link
	}
	silence := time.Duration(0)
	if r.spokeAt != never {
		silence = now - r.spokeAt
	}
	r.heardAt, r.spokeAt = now, now
	slots := m.slotsOf(now, r, j, fx)
	self := &j.Procs[0]
	newest := self.Version >= r.version
	if !m.take(now, r, self, &slots) && newest && len(j.Named) > 0 {
		r.heard = slots.of(self.Heard) // a daemon that has passed this row on may not have known all daemons in it
	}
	var news set
	for i := 1; i < len(j.Procs); i++ {
		if s := slots.list[i]; s > 0 && m.take(now, m.rows[s], &j.Procs[i], &slots) {
			news.add(s)
		}
	}
	m.arrived(r, from, j, slots.list, news)
	m.noteHearing(now, r, silence)
	if newest && !probe && j.State == packet.StateGather {
		// A proposal does not count if it names a daemon that cannot be in a ring with me.
		r.proposal, r.proposed = slots.of(j.Proposal), true
		for i, s := range slots.list {
			r.proposed = r.proposed && (s >= 0 || !j.Proposal.Has(i))
		}
	}
	if j.Level1 {
		m.takeTiming(now, r, &j.Timing, &slots)
	}
	m.compare(r, j, fx)
	m.takeLists(r, j, &slots, fx)
	if j.Poor != nil {
		poor := slots.of(j.Poor)
		r.loss.isPoorThere = poor.has(0)
	}
	return slots.list
}

// senderOf returns the row of the daemon that has sent a Join; nil: the Join is ignored.
func (m *Machine) senderOf(now time.Duration, from netip.AddrPort, j *packet.Join, fx *Effects) *row {
	self := &j.Procs[0]
	if self.ID.Inc == m.cfg.Me.Inc {
		if !slices.Contains(m.ownAddrs, from) && slices.Contains(m.cfg.Peers, from) {
			m.ownAddrs = append(m.ownAddrs, from)
		}
		m.drop(ReasonOwn, self.ID, fx)
		return nil
	}
	if m.state == StateLeaving || m.state == StateLeft {
		m.drop(ReasonWrongState, self.ID, fx)
		return nil
	}
	if self.ID.Name == m.cfg.Me.Name {
		m.hearNamesake(now, from, j, fx)
		return nil
	}
	if m.lookup(self.ID.Inc) == nil && m.intrudes(now, from, self.ID, j, fx) {
		m.drop(ReasonSameName, self.ID, fx)
		return nil
	}
	r := m.admitRow(now, self.ID, true, fx)
	if r == nil {
		return nil
	}
	if !m.Starved(now) || self.Version == r.directVersion+1 { // its own socket may drop the packets of a starved daemon
		m.measureLoss(now, r, self.Version, j.Count())
	}
	if self.Version <= r.directVersion {
		m.drop(ReasonStale, self.ID, fx)
		return nil
	}
	r.directVersion = self.Version
	if r.dead && !m.mayRevive(now, from, r, j, fx) {
		m.drop(ReasonDeadSender, self.ID, fx)
		return nil
	}
	return r
}

// slotsOf returns the slots of the daemons that a Join of r lists. The result is valid until the next call.
func (m *Machine) slotsOf(now time.Duration, r *row, j *packet.Join, fx *Effects) slotMap {
	slots := slices.Grow(m.joinScratch[:0], j.Count())[:len(j.Procs)]
	for i := range j.Procs {
		p := &j.Procs[i]
		slots[i] = -1
		switch {
		case i == 0:
			slots[i] = r.slot
		case p.ID == m.cfg.Me:
			slots[i] = 0
			if p.Addr.IsValid() {
				m.here = unmap(p.Addr)
			}
		default:
			if q := m.admitRow(now, p.ID, false, fx); q != nil {
				slots[i] = q.slot
				if !q.addrDirect && p.Addr.IsValid() && p.Addr.Port() != 0 {
					q.addr = unmap(p.Addr)
				}
			}
		}
	}
	m.joinScratch = m.appendNamed(slots, j.Named)
	sm := slotMap{list: m.joinScratch}
	for _, s := range sm.list {
		if s >= 0 {
			sm.all.add(s)
		}
	}
	return sm
}

// mayRevive counts the packets of an incarnation believed dead. If it continues to send while its successor is silent,
// it is the living one, and an old packet of the successor had deceived us.
func (m *Machine) mayRevive(now time.Duration, from netip.AddrPort, r *row, j *packet.Join, fx *Effects) bool {
	r.lateWords++
	alive := m.namesake(r.id)
	if alive == nil {
		r.dead = false
		return true
	}
	if r.lateWords < reviveAfter || now-alive.spokeAt <= m.windowOf(alive) && !m.reclaims(now, from, r, alive, j, fx) {
		return false
	}
	m.replace(now, alive)
	r.dead = false
	return true
}

// compare notes the differences between a peer's parameters and mine, once until a reload changes one side.
func (m *Machine) compare(r *row, j *packet.Join, fx *Effects) {
	timeout, variant := !m.isMyTimeout(m.timeoutIn(j)), j.Accelerated != m.cfg.Accelerated
	if timeout && !r.toldTimeout {
		fx.Notes = append(fx.Notes, Note{Kind: NoteTimeoutDiffers, Peer: r.id})
	}
	if variant && !r.toldVariant {
		fx.Notes = append(fx.Notes, Note{Kind: NoteVariantDiffers, Peer: r.id})
	}
	r.toldTimeout, r.toldVariant = timeout, variant
	if len(j.Facts) == 0 || len(m.cfg.Facts) == 0 {
		return
	}
	switch same := bytes.Equal(j.Facts, m.cfg.Facts); {
	case same && r.toldFacts != nil:
		r.toldFacts = nil
		fx.Notes = append(fx.Notes, Note{Kind: NoteFactsAgree, Peer: r.id})
	case !same && (r.tellFacts || !bytes.Equal(j.Facts, r.toldFacts)):
		r.toldFacts = bytes.Clone(j.Facts)
		fx.Notes = append(fx.Notes, Note{Kind: NoteFactsDiffer, Peer: r.id, Facts: r.toldFacts})
	}
	r.tellFacts = false
}

// review reacts to the changes that a packet of r has made in the table.
func (m *Machine) review(now time.Duration, r *row, hearing bool, fx *Effects) {
	switch m.state {
	case StateStarting, StateLeaving, StateLeft:
	case StateGather:
		m.widen(r)
		m.propose(now, fx)
	case StateCommit, StateRecover:
		if who, why := m.lostMember(m.attempt.set, m.attempt.ring.Seq); why != reasonNone {
			m.enterGather(now, why, who.id, set{}, r, fx)
			return
		}
		// The representative had r's consent, so this is a later Join: r will not take the Commit token. The other
		// members may get r's Joins out of order and cannot tell.
		if a := m.attempt; m.state == StateCommit && a.me == 0 && !a.second && a.set.has(r.slot) && r.proposed && r.proposal != a.set {
			m.enterGather(now, ReasonChangedMind, r.id, m.invited(r), r, fx)
		}
	case StateOperational:
		if who, why := m.lostMember(m.confSet, m.ring.Seq); why != reasonNone {
			m.enterGather(now, why, who.id, m.invited(r), r, fx)
			return
		}
		if m.maybeMerge(now, r, fx) || m.maybeRegroup(now, r, fx) {
			return
		}
		needsStamp := m.arrivals.waiting.has(r.slot) && m.awaitsSample(now, r) && now < r.delay.stampDue
		if hearing || needsStamp {
			// The others must know which daemons I hear before they can tell that we are mutual.
			m.sendSoon(now, m.timers.probe/8, fx)
		}
	default:
		panic("membership: unknown state")
	}
}

// lostMember finds a member of c, other than me, that is known to have left the ring numbered ringSeq, or never to
// enter it. The rule of the package doc makes this independent of the delay of the news.
func (m *Machine) lostMember(c set, ringSeq uint64) (*row, Reason) {
	for _, s := range m.order {
		if s == 0 || !c.has(s) {
			continue
		}
		r := m.rows[s]
		switch {
		case r.dead:
			return r, ReasonRestarted
		case r.state == packet.StateLeaving:
			return r, ReasonMemberLeaving
		case r.refused:
			return r, ReasonVanished
		case r.state == packet.StateGather && r.ringSeq >= ringSeq, r.ring.Seq > ringSeq:
			return r, ReasonMemberLeft
		}
	}
	return nil, reasonNone
}
