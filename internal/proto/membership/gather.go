// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// enterGather leaves the ring, or abandons the attempt, and looks for the next membership. extra are daemons to expect
// besides the present members. trigger, if any, is the daemon whose Join led here; that Join counts in this gather.
func (m *Machine) enterGather(now time.Duration, why Reason, who evs.ProcID, extra set, trigger *row, fx *Effects) {
	expected := m.leaveRing(now, why, who, trigger, fx)
	m.beginGather(now, expected.union(extra), trigger, fx)
}

// leaveRing is the first half of enterGather. It returns the members of the ring or the attempt.
func (m *Machine) leaveRing(now time.Duration, why Reason, who evs.ProcID, trigger *row, fx *Effects) set {
	timeout := why == ReasonTokenLost || why == ReasonCommitTimeout || why == ReasonRecoverTimeout
	if timeout {
		m.timedOut = true
		if m.health.Waited(m.healthTime(now), false) {
			m.maybeStayOut(now, fx)
		}
	}
	expected := m.confSet
	if a := m.attempt; a != nil {
		expected = a.set // do not wait again for daemons lost before the attempt
		m.countFailure(now, a.set, m.failedLink(a), fx)
	}
	if m.state == StateOperational {
		m.cause, m.causedBy = why, who
		m.choosePatience(now, trigger)
	}
	m.transition(now, StateGather, why, who, fx)
	m.attempt = nil
	fx.Steps = append(fx.Steps, Step{Kind: StepGather, Reason: why})
	return expected
}

// beginGather starts over within Gather.
func (m *Machine) beginGather(now time.Duration, expected set, trigger *row, fx *Effects) {
	for _, s := range m.order {
		if r := m.rows[s]; r != trigger {
			r.proposed = false
		}
	}
	m.settled, m.agreedAt, m.gatheredAt = false, never, now
	m.core, m.proposal = expected, set{}
	m.core.add(0)
	m.expected = m.core
	m.sought = m.sought.union(m.expected)
	m.tickAt = now + m.joinInterval()
	if m.outside() {
		m.proposal.add(0)
		m.limitAt = now + m.cfg.StoreRetry
		m.sendNow(now, fx)
		return
	}
	if m.health.StaysOut() { // the others must not wait for this daemon
		m.proposal.add(0)
		m.sendNow(now, fx)
	}
	m.waitFrom = now
	m.limitAt = m.waitEnd()
	if trigger != nil {
		m.widen(trigger)
	}
	m.propose(now, fx)
}

// extendHold lets a starting daemon wait for as long as more daemons of a large cluster appear.
func (m *Machine) extendHold(now time.Duration) {
	heard := m.rows[0].heard.len()
	if m.hold && m.state == StateGather && len(m.cfg.Peers) > largeAt && heard > m.holdPeers {
		m.holdPeers, m.waitFrom = heard, now
	}
}

// invited is the proposal that r has sent, if I am in it.
func (m *Machine) invited(r *row) set {
	if r.usable() && r.state == packet.StateGather && r.proposed && r.proposal.has(0) {
		return r.proposal
	}
	return set{}
}

// widen adds newcomers to the expected set: r, which has just sent a Join, if it gathers, and the daemons that it
// proposes together with this one. The clique decides whether they fit together; the timer, whether they come in time.
func (m *Machine) widen(r *row) {
	if m.settled || !r.usable() || r.kept || r.barred || r.state != packet.StateGather || !r.proposed {
		return
	}
	more := m.invited(r)
	more.add(r.slot)
	m.expected = m.expected.union(more)
	m.sought = m.sought.union(more)
}

// candidates are the daemons that the proposal is chosen from: until settled the expected ones, then those that gather.
func (m *Machine) candidates(now time.Duration) set {
	var c set
	c.add(0)
	if m.isolated || m.health.StaysOut() {
		return c
	}
	for _, s := range m.order {
		r := m.rows[s]
		if s == 0 || !r.usable() || r.refused || r.kept || now < r.vetoUntil || r.loss.vetoed || r.barred {
			continue
		}
		counts := m.expected.has(s) && !m.hasFallenSilent(now, r)
		if m.settled {
			gathers := r.state == packet.StateGather && now-r.rowAt <= m.timers.gather
			counts = gathers || m.isAhead(now, r)
		}
		if counts && !m.shuns(r) {
			c.add(s)
		}
	}
	return c
}

// hasFallenSilent reports whether this daemon has ceased to hear the gathering daemon r, and has no recent row of r.
// Other rows may still say that they hear r. A clique with r would then have no room for this daemon.
func (m *Machine) hasFallenSilent(now time.Duration, r *row) bool {
	return m.sendsJoins(r) && now-r.rowAt > m.timers.gather && !m.hears(now, r)
}

// isAhead reports whether r has probably taken the Commit token of an attempt that needs this daemon. Within a commit
// timeout, the token arrives here or r gathers again. A proposal without r would end a slow attempt, or split the ring.
func (m *Machine) isAhead(now time.Duration, r *row) bool {
	needsMe := r.state == packet.StateForming && r.proposal.has(0)
	return needsMe && now-r.stateAt <= m.commitTimeout(r.proposal.len())
}

// best is the proposal that follows from the table. Until settled, newcomers are added to a clique of the previous
// members: an incomplete matrix must not let a newcomer displace a member.
func (m *Machine) best(now time.Duration) set {
	cand := m.candidates(now)
	if m.settled {
		return m.clique(cand)
	}
	return m.extend(m.clique(cand.and(m.core)), cand.minus(m.core))
}

// propose computes my proposal, sends it if it has changed, and commits if all agree.
func (m *Machine) propose(now time.Duration, fx *Effects) {
	if m.outside() {
		return
	}
	m.refreshSelf(now)
	p := m.best(now)
	if m.agreedAt != never && m.proposal.subsetOf(p) && now-m.agreedAt <= m.commitTimeout(m.proposal.len()) {
		p = m.proposal // the Commit token is on its way; newcomers can merge later
	}
	if p != m.proposal {
		m.proposal, m.agreedAt = p, never
		m.sought = m.sought.union(p)
		m.sendSoon(now, m.changeGap(), fx)
	}
	m.maybeCommit(now, fx)
}

// maybeCommit commits if there is consensus and this daemon is the representative. Consensus: in this gather, every
// member of my proposal has sent me a Join with exactly my proposal. The other members then wait for the Commit token,
// and a member that has taken it still counts as agreeing.
func (m *Machine) maybeCommit(now time.Duration, fx *Effects) {
	for _, s := range m.order {
		if s == 0 || !m.proposal.has(s) {
			continue
		}
		r := m.rows[s]
		hasProposed := r.proposed || (m.agreedAt != never && m.isAhead(now, r))
		if !hasProposed || r.proposal != m.proposal {
			m.agreedAt = never
			return
		}
	}
	if m.hold && !m.settled && !m.mayStartEarly(now) {
		return
	}
	if m.awaitsAccuser(now) {
		return
	}
	// Among slow daemons, the partners of a merge can install a ring meanwhile, and forget for a moment whom they hear.
	isSlow := m.timers.shared > m.cfg.TokenTimeout || m.timers.isDistant || m.timers.slowestStretch > 1
	lacksPartner := !m.settled && isSlow && !m.core.subsetOf(m.proposal)
	mayWait := lacksPartner || (m.settled && now < m.partnerUntil)
	if mayWait && m.hasBusyPartner(now) {
		return
	}
	if m.agreedAt == never {
		m.agreedAt = now
	}
	if m.lowest(m.proposal) == 0 {
		m.startCommit(now, fx)
	}
}

// hasBusyPartner reports whether a daemon of m.core is busy with an attempt, or has just ended one. It soon gathers
// again, or hears this daemon and takes it in. Without a wait for it, two halves on a slow network could take turns:
// each forms a ring of its own while the other one waits.
func (m *Machine) hasBusyPartner(now time.Duration) bool {
	return slices.ContainsFunc(m.order, func(s int) bool {
		r := m.rows[s]
		isBusy := r.state == packet.StateForming || (r.state == packet.StateOperational && r.ringAt >= m.gatheredAt)
		isHeard := now-r.rowAt <= m.timers.gather && m.hears(now, r)
		return s != 0 && m.core.has(s) && isBusy && isHeard
	})
}

// mayStartEarly reports whether a starting daemon can stop waiting: an established ring takes it in, or every
// configured peer sends and all senders are in the proposal.
func (m *Machine) mayStartEarly(now time.Duration) bool {
	rings := map[evs.RingID]int{}
	for _, s := range m.order {
		if m.proposal.has(s) {
			if rings[m.rows[s].ring]++; rings[m.rows[s].ring] > 1 {
				return true
			}
		}
	}
	for _, s := range m.order {
		if r := m.rows[s]; s != 0 && m.hears(now, r) && !m.proposal.has(s) {
			return false
		}
	}
	heard := make(map[netip.AddrPort]bool, len(m.order))
	for _, s := range m.order {
		if r := m.rows[s]; s != 0 && m.hears(now, r) {
			heard[r.addr] = true
		}
	}
	return !slices.ContainsFunc(m.cfg.Peers, func(a netip.AddrPort) bool { return !heard[a] && !slices.Contains(m.ownAddrs, a) })
}

// tickGather repeats the Join and computes the proposal again.
func (m *Machine) tickGather(now time.Duration, fx *Effects) {
	m.tickAt = now + m.joinInterval()
	if m.outside() {
		m.tickAt = now + m.timers.quickProbe // only so that no daemon waits for me
	}
	if m.agreedAt != never && m.lowest(m.proposal) != 0 && now-m.agreedAt > m.commitTimeout(m.proposal.len()) {
		// All agreed, and the Commit token did not reach me.
		m.agreedAt = now
		suspect := m.neighbor(m.proposal, -1)
		// In a large cluster, the last holder reports the link. A holder knows a higher ring number than this daemon.
		if m.isLarge() || suspect.ringSeq <= m.known {
			suspect = nil
		}
		m.countFailure(now, m.proposal, suspect, fx)
	}
	m.propose(now, fx)
	switch {
	case m.state != StateGather:
	case m.isLarge():
		m.sendSoon(now, m.changeGap()*3/4, fx)
	case now > m.sentAt:
		m.sendNow(now, fx)
	}
}
