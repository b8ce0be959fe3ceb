// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"time"

	"evensong/internal/proto/health"
)

// A daemon measures the loss from each other one by the gaps in the versions of its Joins and probes. Its own packets
// name the poor links, so each daemon also knows its outgoing loss. Loss on most links is the fault of a host, which
// package health judges. A single failed link gets a veto: the receiver's row says that it does not hear the sender,
// which all releases respect.

// outageMisses in a row are an outage, which says nothing about the link.
const outageMisses = 12

// loss has the links between another daemon and this one.
type loss struct {
	health.Link      // from that daemon
	isPoorThere bool // that daemon reports that the link from this one is poor
	vetoed      bool
	oneRow      bool // the last packet had one row, and so perhaps an older version (brief.go)
}

// noteVersion measures the loss by the version of a packet that came from r itself, with a number of rows. It
// reports whether packets are missing. A packet with one or two rows shows no loss. Either it is an introduction, which
// skips versions (addresses.go), or only two daemons are left, and they need each other.
func (r *row) noteVersion(version uint64, rows int) (hasGap bool) {
	afterOneRow := r.loss.oneRow
	r.loss.oneRow = rows == 1
	switch {
	case r.directVersion == 0:
	case version > r.directVersion && (rows <= 2 || afterOneRow):
		r.loss.Note(0)
	case version < r.directVersion:
		r.loss.Note(-1)
	case version > r.directVersion && version-r.directVersion <= outageMisses:
		r.loss.Note(int(version - r.directVersion - 1))
		return version > r.directVersion+1
	}
	return false
}

// measureLoss is noteVersion. It also remembers a gap in the packets of a member, unless a stall of this daemon
// explains it.
func (m *Machine) measureLoss(now time.Duration, r *row, version uint64, rows int) {
	hasGap := r.noteVersion(version, rows)
	if hasGap && m.confSet.has(r.slot) && !m.health.HasStalled(m.healthTime(now)) {
		m.lossAt = now
	}
}

// HandleStall: the ring has retransmitted its token. An additional probe lets the others measure the loss while it
// matters. The probe waits a little, so that it does not share the fate of the token in a short burst.
func (m *Machine) HandleStall(now time.Duration) {
	if m.isStarved(now) || !m.sites.distant.empty() {
		return // the token is probably only slow, and more probes would add to the overload of the host or the link
	}
	if m.soonAt == 0 && (m.state == StateOperational || m.state == StateRecover) {
		m.soonAt = now + m.timers.announce
		if m.isLarge() { // a slow token makes all members retransmit, and their probes would slow it further
			m.soonAt = max(m.soonAt, m.sentAt+m.timers.probe/2)
		}
	}
}

// judgeLinks runs after a packet of trigger. It ends the ring or the attempt if this daemon begins to stay out, or
// vetoes a member. It reports whether one of the two has happened.
func (m *Machine) judgeLinks(now time.Duration, trigger *row, fx *Effects) bool {
	var peers, poor, failed set
	hasFailed := false
	for _, s := range m.order {
		r := m.rows[s]
		if s == 0 || !m.isLiving(now, r) {
			continue
		}
		peers.add(s)
		if r.loss.IsPoor() || r.loss.isPoorThere {
			poor.add(s)
		}
		if r.loss.HasFailed() {
			failed.add(s)
		}
		hasFailed = hasFailed || r.loss.HasFailed() || (r.loss.isPoorThere && !r.heard.has(0))
	}
	if m.health.Links(peers.len(), poor.len(), hasFailed) && m.maybeWithdraw(now, fx) {
		return true
	}
	if !failed.empty() && !m.mayVeto(peers, failed) {
		failed = set{}
	}
	member := m.veto(failed, fx)
	if member != nil {
		m.enterGather(now, ReasonUnreachable, member.id, set{}, trigger, fx)
	}
	return member != nil
}

// mayVeto reports whether this daemon vetoes its failed links. It does not if most of its links are poor, or if the
// best ring needs these links. A slow ring is better than none.
func (m *Machine) mayVeto(peers, failed set) bool {
	if m.health.IsLossy() {
		return false
	}
	peers.add(0)
	me := m.rows[0]
	heard := me.heard
	me.heard = heard.minus(failed) // judge the rings that the veto would give
	defer func() { me.heard = heard }()
	if m.isMajority(peers) {
		return m.haveMajority(peers)
	}
	goals := m.goals(peers)
	return rank(goals, m.preferred(goals, peers)) == rank(goals, peers)
}

// veto vetoes the links from the daemons in failed, and ends all other vetoes for loss. It returns a newly vetoed
// member of the ring or the attempt; nil: there is none.
func (m *Machine) veto(failed set, fx *Effects) (member *row) {
	for _, s := range m.order {
		r := m.rows[s]
		isNew := failed.has(s) && !r.loss.vetoed
		r.loss.vetoed = failed.has(s)
		if !isNew {
			continue
		}
		fx.Notes = append(fx.Notes, Note{Kind: NoteSuspect, Reason: ReasonLossy, Peer: r.id})
		inRing := m.state == StateOperational && m.confSet.has(s)
		if inRing || (m.attempt != nil && m.attempt.set.has(s)) {
			member = r
		}
	}
	return member
}

// poorLinks returns the daemons whose packets this one loses.
func (m *Machine) poorLinks() (poor set) {
	for _, s := range m.order {
		if m.rows[s].loss.IsPoor() {
			poor.add(s)
		}
	}
	return poor
}

// forgetLoss resets the estimates and vetoes of all links, because updates may need the daemons behind them.
func (m *Machine) forgetLoss() {
	for _, s := range m.order {
		m.rows[s].loss = loss{}
	}
}
