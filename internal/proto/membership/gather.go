// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// enterGather leaves the ring, or abandons the attempt, and looks for the next membership. extra are daemons to expect
// besides the present members. trigger, if any, is the daemon whose Join led here; that Join counts in this gather.
func (m *Machine) enterGather(now time.Duration, why Reason, who evs.ProcID, extra peers.Set, trigger *peers.Row,
	fx *Effects,
) {
	expected := m.leaveRing(now, why, who, trigger, fx)
	m.beginGather(now, expected.Union(extra), trigger, fx)
}

// leaveRing is the first half of enterGather. It returns the members of the ring or the attempt.
func (m *Machine) leaveRing(now time.Duration, why Reason, who evs.ProcID, trigger *peers.Row, fx *Effects) peers.Set {
	timeout := why == ReasonTokenLost || why == ReasonCommitTimeout || why == ReasonRecoverTimeout
	if timeout {
		m.detector.ObserveTimeout()
		if m.detector.ObserveWait(now, false) {
			m.maybeStayOut(now, fx)
		}
	}
	expected := m.table.Members
	if a := m.attempt; a != nil {
		expected = a.set // do not wait again for daemons lost before the attempt
		m.countFailure(now, a.set, m.failedLink(a), fx)
	}
	if m.state == StateOperational {
		m.cause, m.causedBy = why, who
		if m.detector.ChoosePatience(now, trigger) {
			m.keepPace(now)
		}
	}
	m.transition(now, StateGather, why, who, fx)
	m.attempt = nil
	fx.Steps = append(fx.Steps, Step{Kind: StepGather, Reason: why})
	return expected
}

// beginGather starts over within Gather.
func (m *Machine) beginGather(now time.Duration, expected peers.Set, trigger *peers.Row, fx *Effects) {
	for _, s := range m.table.Order {
		if r := m.table.Rows[s]; r != trigger {
			r.Proposed = false
		}
	}
	m.settled, m.agreedAt, m.gatheredAt = false, never, now
	m.core, m.proposal = expected, peers.Set{}
	m.core.Add(0)
	m.expected = m.core
	m.sought = m.sought.Union(m.expected)
	m.tickAt = now + m.joinInterval()
	if m.outside() {
		m.proposal.Add(0)
		m.limitAt = now + m.cfg.StoreRetry
		m.sendNow(now, fx)
		return
	}
	if m.detector.StaysOut() { // the others must not wait for this daemon
		m.proposal.Add(0)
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
	heard := m.table.Rows[0].Heard.Len()
	if m.hold && m.state == StateGather && len(m.cfg.Peers) > peers.LargeAt && heard > m.holdPeers {
		m.holdPeers, m.waitFrom = heard, now
	}
}

// invited is the proposal that r has sent, if I am in it.
func (m *Machine) invited(r *peers.Row) peers.Set {
	if r.Usable() && r.State == packet.StateGather && r.Proposed && r.Proposal.Has(0) {
		return r.Proposal
	}
	return peers.Set{}
}

// widen adds newcomers to the expected set: r, which has just sent a Join, if it gathers, and the daemons that it
// proposes together with this one. The clique decides whether they fit together; the timer, whether they come in time.
func (m *Machine) widen(r *peers.Row) {
	if m.settled || m.keepsOut(r) || r.State != packet.StateGather || !r.Proposed {
		return
	}
	more := m.invited(r)
	more.Add(r.Slot)
	m.expected = m.expected.Union(more)
	m.sought = m.sought.Union(more)
}

// candidates are the daemons that the proposal is chosen from: until settled the expected ones, then those that gather.
func (m *Machine) candidates(now time.Duration) peers.Set {
	var c peers.Set
	c.Add(0)
	if m.isolated || m.detector.StaysOut() {
		return c
	}
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		if s == 0 || m.keepsOut(r) || now < m.backoffs.Of(r).vetoUntil || m.detector.Vetoes(r) {
			continue
		}
		counts := m.expected.Has(s) && !m.hasFallenSilent(now, r)
		if m.settled {
			gathers := r.State == packet.StateGather && now-r.RowAt <= m.timers.Gather
			counts = gathers || m.isAhead(now, r)
		}
		if counts {
			c.Add(s)
		}
	}
	return c
}

// hasFallenSilent reports whether this daemon has ceased to hear the gathering daemon r, and has no recent row of r.
// Other rows may still say that they hear r. A clique with r would then have no room for this daemon.
func (m *Machine) hasFallenSilent(now time.Duration, r *peers.Row) bool {
	return m.table.SendsJoins(r) && now-r.RowAt > m.timers.Gather && !m.hears(now, r)
}

// isAhead reports whether r has probably taken the Commit token of an attempt that needs this daemon. Within a commit
// timeout, the token arrives here or r gathers again. A proposal without r would end a slow attempt, or split the ring.
func (m *Machine) isAhead(now time.Duration, r *peers.Row) bool {
	needsMe := r.State == packet.StateForming && r.Proposal.Has(0)
	return needsMe && now-r.StateAt <= m.detector.CommitTimeout(r.Proposal.Len())
}

// best is the proposal that follows from the table. Until settled, newcomers are added to a clique of the previous
// members: an incomplete matrix must not let a newcomer displace a member.
func (m *Machine) best(now time.Duration) peers.Set {
	cand := m.candidates(now)
	if m.settled {
		return m.table.Clique(cand)
	}
	return m.table.Extend(m.table.Clique(cand.And(m.core)), cand.Minus(m.core))
}

// propose computes my proposal, sends it if it has changed, and commits if all agree.
func (m *Machine) propose(now time.Duration, fx *Effects) {
	if m.outside() {
		return
	}
	m.refreshSelf(now)
	p := m.best(now)
	if m.agreedAt != never && m.proposal.SubsetOf(p) && now-m.agreedAt <= m.detector.CommitTimeout(m.proposal.Len()) {
		p = m.proposal // the Commit token is on its way; newcomers can merge later
	}
	if p != m.proposal {
		m.proposal, m.agreedAt = p, never
		m.sought = m.sought.Union(p)
		m.sendSoon(now, m.detector.ChangeGap(m.hold), fx)
	}
	m.maybeCommit(now, fx)
}

// maybeCommit commits if there is consensus and this daemon is the representative. Consensus: in this gather, every
// member of my proposal has sent me a Join with exactly my proposal. The other members then wait for the Commit token,
// and a member that has taken it still counts as agreeing.
func (m *Machine) maybeCommit(now time.Duration, fx *Effects) {
	for _, s := range m.table.Order {
		if s == 0 || !m.proposal.Has(s) {
			continue
		}
		r := m.table.Rows[s]
		hasProposed := r.Proposed || (m.agreedAt != never && m.isAhead(now, r))
		if !hasProposed || r.Proposal != m.proposal {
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
	lacksPartner := !m.settled && m.detector.AreChangesSlow() && !m.core.SubsetOf(m.proposal)
	mayWait := lacksPartner || (m.settled && now < m.partnerUntil)
	if mayWait && m.hasBusyPartner(now) {
		return
	}
	if m.agreedAt == never {
		m.agreedAt = now
	}
	if m.table.Lowest(m.proposal) == 0 {
		m.startCommit(now, fx)
	}
}

// hasBusyPartner reports whether a daemon of m.core is busy with an attempt, or has just ended one. It soon gathers
// again, or hears this daemon and takes it in. Without a wait for it, two halves on a slow network could take turns:
// each forms a ring of its own while the other one waits.
func (m *Machine) hasBusyPartner(now time.Duration) bool {
	return slices.ContainsFunc(m.table.Order, func(s int) bool {
		r := m.table.Rows[s]
		isBusy := r.State == packet.StateForming || (r.State == packet.StateOperational && r.RingAt >= m.gatheredAt)
		isHeard := now-r.RowAt <= m.timers.Gather && m.hears(now, r)
		return s != 0 && m.core.Has(s) && isBusy && isHeard
	})
}

// mayStartEarly reports whether a starting daemon can stop waiting: an established ring takes it in, or every
// configured peer sends and all senders are in the proposal.
func (m *Machine) mayStartEarly(now time.Duration) bool {
	rings := map[evs.RingID]int{}
	for _, s := range m.table.Order {
		if m.proposal.Has(s) {
			rings[m.table.Rows[s].Ring]++
			if rings[m.table.Rows[s].Ring] > 1 {
				return true
			}
		}
	}
	for _, s := range m.table.Order {
		if r := m.table.Rows[s]; s != 0 && m.hears(now, r) && !m.proposal.Has(s) {
			return false
		}
	}
	heard := make(map[netip.AddrPort]bool, len(m.table.Order))
	for _, s := range m.table.Order {
		if r := m.table.Rows[s]; s != 0 && m.hears(now, r) {
			heard[r.Addr] = true
		}
	}
	return !slices.ContainsFunc(m.cfg.Peers, func(a netip.AddrPort) bool {
		return !heard[a] && !slices.Contains(m.sender.ownAddrs, a)
	})
}

// tickGather repeats the Join and computes the proposal again.
func (m *Machine) tickGather(now time.Duration, fx *Effects) {
	m.tickAt = now + m.joinInterval()
	if m.outside() {
		m.tickAt = now + m.timers.QuickProbe // only so that no daemon waits for me
	}
	awaitsToken := m.agreedAt != never && m.table.Lowest(m.proposal) != 0
	if awaitsToken && now-m.agreedAt > m.detector.CommitTimeout(m.proposal.Len()) {
		// All agreed, and the Commit token did not reach me.
		m.agreedAt = now
		suspect := m.table.Neighbor(m.proposal, -1)
		// In a large cluster, the last holder reports the link. A holder knows a higher ring number than this daemon.
		if m.table.IsLarge() || suspect.RingSeq <= m.known {
			suspect = nil
		}
		m.countFailure(now, m.proposal, suspect, fx)
	}
	m.propose(now, fx)
	switch {
	case m.state != StateGather:
	case m.table.IsLarge():
		m.sendSoon(now, m.detector.ChangeGap(m.hold)*3/4, fx)
	case now > m.sentAt:
		m.sendNow(now, fx)
	}
}

// joinInterval is the time between two Joins, or up to an eighth less.
func (m *Machine) joinInterval() time.Duration {
	d := m.timers.Join
	return d - d/8 + time.Duration(m.rnd.Int64N(int64(d/8)+1))
}

// ownProposal returns the membership that this daemon would agree to.
func (m *Machine) ownProposal() peers.Set { return m.proposal }
