// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// A ring is as slow as its worst link. With a member that loses half of its datagrams, it hardly delivers and hardly
// recovers, although each timer sees a packet just in time. So a daemon measures the loss from each other one, by the
// gaps in the versions of its Joins and probes. It does not hear a daemon on a bad link. That is a veto in its own row,
// so daemons of the release respect it.
//
// A faulty host usually spoils all its links. If only some were given up, the cliques could divide the sound daemons.
// So a daemon that finds a bad link gives up its merely poor links, too. A failed link between other daemons is weaker
// evidence. It has that effect only on the links to its ends. A minority ring doubts both ends of a failed link between
// its members. Otherwise a daemon blames one end only if the other reaches it without loss, and few links lose packets.
// A daemon also gives up its poor links if its own veto divides a majority.

const (
	// outageMisses in a row are an outage, which says nothing about the link.
	outageMisses = 12
	// The score of a bad link grows above a loss of 40 %, and that of a poor link above 15 %. Only the first misses of
	// a gap count, so that a single burst decides nothing.
	badMiss, badHit, badMisses, badScore     = 3, 2, 4, 24
	poorMiss, poorHit, poorMisses, poorScore = 6, 1, 2, 13
	// maxPoor is the score of a link that is poor beyond doubt.
	maxPoor = 36
	// doubtTime is for how many token timeouts after the failure of a link the poor links of its ends are given up.
	doubtTime = 4
	// maxFaultyHosts is how many daemons can lose packets before the network is the likelier cause.
	maxFaultyHosts = 2
	// soundRun packets without a gap end a veto.
	soundRun = 8
	// lossPatience is how many token timeouts the vetoes may leave all daemons without a majority. With 4, a lossy
	// daemon sometimes returns while the sound ones still form their ring.
	lossPatience = 8
)

// loss estimates the loss on the link from a daemon.
type loss struct {
	bad, poor int // scores
	run       int // packets since the last gap, up to soundRun
	vetoed    bool
	oneRow    bool          // the last packet had one row, and so perhaps an older version (brief.go)
	lasting   bool          // a score has reached its maximum, so the veto outlasts the doubt
	since     time.Duration // when the first packet after a long silence arrived
	doubted   time.Duration // a link of this daemon has failed, by the row of a member; that counts until then
	blamed    time.Duration // like doubted, but the link's other end reaches this daemon without loss
}

// note takes a packet, and the number of packets that are missing before it. For a packet that a later one has
// overtaken, that is -1: it has counted as missing.
func (l *loss) note(missing int) {
	l.bad = min(max(l.bad+min(missing, badMisses)*badMiss-badHit, 0), badScore)
	l.poor = min(max(l.poor+min(missing, poorMisses)*poorMiss-poorHit, 0), maxPoor)
	l.run = min(l.run+1, soundRun)
	if missing > 0 {
		l.run = 0
	}
	l.lasting = l.lasting || l.bad == badScore || l.poor == maxPoor
	if l.run == soundRun && l.vetoed {
		l.vetoed, l.poor = false, min(l.poor, poorScore-1)
	}
	l.lasting = l.lasting && l.run < soundRun
}

// noteVersion measures the loss by the version of a packet that came from r itself, with so many rows. A packet with
// one or two rows shows no loss. Either it is an introduction, which skips versions (addresses.go), or only two
// daemons are left, and they need each other.
func (r *row) noteVersion(version uint64, rows int) {
	afterOneRow := r.loss.oneRow
	r.loss.oneRow = rows == 1
	switch {
	case r.directVersion == 0:
	case version > r.directVersion && (rows <= 2 || afterOneRow):
		r.loss.note(0)
	case version < r.directVersion:
		r.loss.note(-1)
	case version > r.directVersion && version-r.directVersion <= outageMisses:
		r.loss.note(int(version - r.directVersion - 1))
	}
}

// measureLoss is noteVersion. It also remembers a gap in the packets of a member, unless a stall of this daemon
// explains it.
func (m *Machine) measureLoss(now time.Duration, r *row, version uint64, rows int) {
	before := r.loss.poor
	r.noteVersion(version, rows)
	gap := r.loss.poor > before || r.loss.poor == maxPoor
	if gap && m.confSet.has(r.slot) && now-m.overload.lateAt > m.cfg.TokenTimeout {
		m.lossAt = now
	}
}

// HandleStall: the ring has retransmitted its token. An additional probe lets the others measure the loss while it
// matters. The probe waits a little, so that it does not share the fate of the token in a short burst.
func (m *Machine) HandleStall(now time.Duration) {
	if m.isStarved(now) {
		return // the token is probably only slow, and more probes would add to the overload
	}
	if m.soonAt == 0 && (m.state == StateOperational || m.state == StateRecover) {
		m.soonAt = now + m.timers.announce
		if m.isLarge() { // a slow token makes all members retransmit, and their probes would slow it further
			m.soonAt = max(m.soonAt, m.sentAt+m.timers.probe/2)
		}
	}
}

// vetoLossy gives up the links that lose too much. It ends a ring or an attempt that has such a link, and reports that.
func (m *Machine) vetoLossy(now time.Duration, trigger *row, fx *Effects) bool {
	m.tolerant = m.tolerant && trigger.loss.poor > 0
	if m.tolerant {
		return false
	}
	m.noteFailedLinks(now, trigger)
	if m.dividesMajority(now) {
		m.lossyUntil = now + doubtTime*m.cfg.TokenTimeout
	}
	minority := m.isMinority(m.confSet)
	var member *row
	for _, s := range m.order {
		r := m.rows[s]
		weakly := minority && now < max(r.loss.doubted, m.rows[0].loss.doubted)
		doubted := weakly || now < max(m.lossyUntil, r.loss.blamed)
		r.loss.vetoed = r.loss.vetoed && (doubted || r.loss.lasting)
		if s == 0 || r.loss.vetoed || !r.usable() || r.loss.bad < badScore && (!doubted || r.loss.poor < poorScore) {
			continue
		}
		r.loss.vetoed, m.helpedAt = true, now
		fx.Notes = append(fx.Notes, Note{Kind: NoteSuspect, Reason: ReasonLossy, Peer: r.id})
		if r.loss.bad == badScore && (m.confSet.has(s) || m.attempt != nil && m.attempt.set.has(s)) {
			m.lossyUntil = now + doubtTime*m.cfg.TokenTimeout
		}
		if m.state == StateOperational && m.confSet.has(s) || m.attempt != nil && m.attempt.set.has(s) {
			member = r
		}
	}
	if member != nil {
		m.enterGather(now, ReasonUnreachable, member.id, set{}, trigger, fx)
	}
	return member != nil
}

// noteFailedLinks judges both ends of each link on which q does not hear a member that is alive. q is a member, or a
// foreign daemon that hears this one while it lacks a majority: that link may keep a majority apart.
func (m *Machine) noteFailedLinks(now time.Duration, q *row) {
	unheard := m.confSet.minus(q.heard)
	member := m.confSet.has(q.slot) && q.ring == m.ring
	isNew := now-q.loss.since < doubtTime*m.cfg.TokenTimeout // after a split, q hears the members only one by one
	foreign := m.isMinority(m.confSet) && !m.confSet.has(q.slot) && q.heard.has(0) && !isNew
	if !member && !foreign || unheard.empty() {
		return
	}
	mayBlame := !m.isLossWidespread(now)
	for _, s := range m.order {
		r := m.rows[s]
		isAlive := r.usable() && (s == 0 || now-r.spokeAt <= m.timers.gather)
		if !unheard.has(s) || !isAlive {
			continue
		}
		if mayBlame {
			m.maybeBlame(now, q, r)
			m.maybeBlame(now, r, q)
		}
		if member {
			q.loss.doubted = now + doubtTime*m.cfg.TokenTimeout
			r.loss.doubted = q.loss.doubted
		}
	}
}

// dividesMajority reports whether this daemon's incoming loss keeps the other members from a majority. That is so if
// they could merge with the ring of a vetoed daemon, and the links from all these daemons are poor.
func (m *Machine) dividesMajority(now time.Duration) bool {
	if !slices.ContainsFunc(m.order, func(s int) bool { return m.rows[s].loss.vetoed }) {
		return false
	}
	members := m.confSet
	if m.attempt != nil {
		members = m.attempt.set
	}
	partners := members
	partners.del(0)
	poor := m.others(func(r *row) bool {
		isPresent := now-r.spokeAt <= m.windowOf(r) && !r.barred && r.heard.has(0)
		return isPresent && r.loss.poor >= poorScore
	})
	if partners.empty() || !partners.subsetOf(poor) || m.isMajority(partners) {
		return false
	}
	lasting := m.others(func(r *row) bool { return r.loss.lasting })
	mayEndMajority := partners.subsetOf(lasting) && !m.isNeeded() && m.othersAreSound()
	if m.isMajority(members) && !mayEndMajority {
		return false
	}
	return slices.ContainsFunc(m.order, func(s int) bool {
		if !m.rows[s].loss.vetoed || !lasting.has(s) {
			return false
		}
		merged := partners.union(m.configurationOf(now, m.rows[s]))
		return merged.subsetOf(poor) && m.isClique(merged) && m.isMajority(merged)
	})
}

// maybeBlame blames r for its failed link to other, if this daemon receives the packets of other without loss.
func (m *Machine) maybeBlame(now time.Duration, r, other *row) {
	if other.slot != 0 && other.loss.poor == 0 {
		r.loss.blamed = now + doubtTime*m.cfg.TokenTimeout
	}
}

// isLossWidespread reports whether the packets of many living daemons get lost. Many links are then poor by chance, and
// each veto would be the evidence for several further ones.
func (m *Machine) isLossWidespread(now time.Duration) bool {
	lossy := 0
	for _, s := range m.order {
		r := m.rows[s]
		if r.loss.poor > 0 && r.usable() && now-r.spokeAt <= m.windowOf(r) {
			lossy++
		}
	}
	return lossy > maxFaultyHosts
}

// isMinority reports whether some daemons are at most half of those in the file.
func (m *Machine) isMinority(c set) bool { return 2*c.len() <= len(m.cfg.Listed) }

// forgiveLoss ends the vetoes if no ring has a majority of the daemons that answer. Then the loss is probably that of
// the whole network, and a slow ring is better than none. No further veto follows until one link is sound, or the
// others have a majority without this daemon.
func (m *Machine) forgiveLoss(now time.Duration) {
	vetoes := false
	for _, s := range m.order {
		vetoes = vetoes || m.rows[s].loss.vetoed
	}
	if m.tolerant && m.isMinority(m.confSet) && m.seesMajority(now) {
		m.tolerant = false
	}
	if !vetoes || m.seesMajority(now) {
		m.helpedAt = now
	}
	if now-m.helpedAt < lossPatience*m.cfg.TokenTimeout+m.timers.leastVeto {
		return
	}
	for _, s := range m.order {
		l := &m.rows[s].loss
		*l = loss{poor: l.poor}
	}
	m.tolerant = true
}

// seesMajority reports whether more than half of the living daemons are in one ring.
func (m *Machine) seesMajority(now time.Duration) bool {
	rings, living, largest := map[evs.RingID]int{}, 0, 0
	for _, s := range m.order {
		r := m.rows[s]
		if !r.usable() || now-r.rowAt > m.windowOf(r) {
			continue
		}
		living++
		if r.state == packet.StateOperational {
			rings[r.ring]++
			largest = max(largest, rings[r.ring])
		}
	}
	return 2*largest > living
}
