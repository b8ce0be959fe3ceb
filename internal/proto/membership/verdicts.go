// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// This file passes events to package detect, and acts on its verdicts. The detector changes no state of the agreement
// itself. docs/protocol/detection.md lists the inputs and verdicts.

// view describes the agreement for the detector.
func (m *Machine) view() detect.View {
	switch {
	case m.attempt != nil:
		return detect.View{Phase: detect.PhaseForming, Daemons: m.attempt.set}
	case m.state == StateGather:
		return detect.View{Phase: detect.PhaseGather, Daemons: m.expected.Union(m.proposal)}
	case m.state == StateOperational:
		return detect.View{Phase: detect.PhaseOperational, Daemons: m.table.Members}
	}
	return detect.View{Phase: detect.PhaseNone, Daemons: m.table.Members}
}

// keepPaceSoon updates the detector after a packet with news, at most once per UpdateGap. An update visits all rows
// many times, and under overload most packets have news. So one update per packet would keep a cluster overloaded.
func (m *Machine) keepPaceSoon(now time.Duration) {
	switch at := m.pacedAt + m.timers.UpdateGap; {
	case now >= at:
		m.keepPace(now)
	case m.paceAt == 0:
		m.paceAt = at
	}
}

// keepPace updates the detector, and adapts the back-offs and the running timers.
func (m *Machine) keepPace(now time.Duration) {
	m.paceAt, m.pacedAt = 0, now
	changes := m.detector.Update(now)
	for _, s := range m.table.Order {
		if changes.Forgiven.Has(s) {
			m.backoffs.At(s).forgive()
		}
	}
	if changes.ShorterIntervals && m.tickAt != 0 {
		m.tickAt = min(m.tickAt, now+m.cfg.JoinInterval)
	}
	if changes.ShorterWaits && m.limitAt != 0 && m.waitEnd() != 0 {
		m.limitAt = max(m.waitEnd(), now)
	}
}

// delayNotes translates the notes of the detector.
var delayNotes = [...]Note{
	detect.NoteLate:           {Kind: NoteLate},
	detect.NoteLateEnds:       {Kind: NoteLateEnds},
	detect.NoteNeeded:         {Kind: NoteNeeded, Reason: ReasonLate},
	detect.NoteTimersTooShort: {Kind: NoteTimersTooShort},
}

// watchDelays runs the detector's check of delays at each tick, and passes on its notes.
func (m *Machine) watchDelays(now time.Duration, fx *Effects) {
	for _, n := range m.detector.WatchDelays(now) {
		note := delayNotes[n.Kind]
		note.Peer, note.RoundTrip = n.Peer, n.RoundTrip
		fx.Notes = append(fx.Notes, note)
	}
}

// HandleSlow reports that the program which embeds this daemon slows it greatly. The owner calls it twice a second.
// A daemon with chosen timers, or with clients of groups, stays in until the token times out.
func (m *Machine) HandleSlow(now time.Duration, fx *Effects) {
	if m.detector.ObserveSlowProgram(now) && m.isWithOthers() {
		m.maybeWithdraw(now, fx)
	}
}

// HandleStall: the ring has retransmitted its token. An additional probe lets the others measure the loss while it
// matters. The probe waits a little, so that it does not share the fate of the token in a short burst.
func (m *Machine) HandleStall(now time.Duration) {
	if m.detector.AvoidsProbes(now) {
		return // the token is probably only slow
	}
	if m.soonAt == 0 && (m.state == StateOperational || m.state == StateRecover) {
		m.soonAt = now + m.timers.Announce
		if m.table.IsLarge() { // a slow token makes all members retransmit, and their probes would slow it further
			m.soonAt = max(m.soonAt, m.sentAt+m.timers.Probe/2)
		}
	}
}

// judgeLinks runs after a packet of trigger. It ends the ring or the attempt if this daemon begins to stay out, or
// vetoes a member. It reports whether one of the two has happened.
func (m *Machine) judgeLinks(now time.Duration, trigger *peers.Row, fx *Effects) bool {
	survey, isUnsound := m.detector.SurveyLinks(now)
	if isUnsound && m.maybeWithdraw(now, fx) {
		return true
	}
	vetoed := m.detector.VetoLinks(survey)
	if vetoed.Empty() {
		return false
	}
	var member *peers.Row
	for _, s := range m.table.Order {
		if !vetoed.Has(s) {
			continue
		}
		fx.Notes = append(fx.Notes, Note{Kind: NoteSuspect, Reason: ReasonLossy, Peer: m.table.Rows[s].ID})
		inRing := m.state == StateOperational && m.table.Members.Has(s)
		if inRing || (m.attempt != nil && m.attempt.set.Has(s)) {
			member = m.table.Rows[s]
		}
	}
	if member != nil {
		m.enterGather(now, ReasonUnreachable, member.ID, peers.Set{}, trigger, fx)
	}
	return member != nil
}

// HandleRefused reports that the host at an address has refused a packet.
func (m *Machine) HandleRefused(now time.Duration, at netip.AddrPort, fx *Effects) {
	m.ObserveNoPeer(at)
	if m.state == StateStarting || m.state == StateLeaving || m.state == StateLeft {
		return
	}
	r, hasEnded := m.detector.ObserveRefusal(unmap(at))
	if r == nil {
		return
	}
	m.refreshSelf(now)
	if hasEnded {
		m.review(now, r, false, fx)
		return
	}
	b := m.sender.encodeProbe(now, []int{0, r.Slot}, m.table.Rows[0].Version-1)
	fx.Sends = append(fx.Sends, packet.Send{To: []netip.AddrPort{r.Addr}, Bytes: b, Kind: packet.KindProbe})
}

// SetAudience takes a change of the audience. The other daemons learn of a new one at once.
func (m *Machine) SetAudience(now time.Duration, a detect.Audience, fx *Effects) {
	if m.detector.ObserveAudience(now, a) {
		m.keepPace(now)
		m.announceSoon(now)
	}
	m.tellWithdrawal(now, fx)
}

// HandleBusy reports that this daemon's own work can delay it. Roll calls then wait longer for it. Otherwise
// greedy clients could get their daemon excluded.
func (m *Machine) HandleBusy(now time.Duration, fx *Effects) {
	m.detector.ObserveBusy(now)
	m.tellWithdrawal(now, fx)
}

// HandleDelay reports how long a timer or a datagram has waited for this daemon.
func (m *Machine) HandleDelay(now, delay time.Duration, fx *Effects) {
	if m.detector.ObserveDelay(now, delay) {
		m.tellWithdrawal(now, fx)
	}
}

// tellWithdrawal tells the other daemons at once if this one no longer calls the roll, or may no longer be accused.
func (m *Machine) tellWithdrawal(now time.Duration, fx *Effects) {
	if m.detector.HasLeftRollCall(now) && m.state != StateLeaving && m.state != StateLeft {
		m.sendNow(now, fx)
	}
}

// HandleSilent reports that members have not answered the roll call of all others for some time. They count as ended
// processes do, until they speak.
func (m *Machine) HandleSilent(now time.Duration, who []evs.ProcID, silence time.Duration, fx *Effects) {
	_, known := m.table.SetOf(who)
	if !known {
		return
	}
	var last *peers.Row
	for _, id := range who {
		r := m.table.Lookup(id.Inc)
		if !m.detector.ObserveSilence(now, r) {
			continue
		}
		last = r
		fx.Notes = append(fx.Notes, Note{Kind: NoteSilent, Peer: id, Ring: m.table.Ring, Silence: silence})
	}
	if last != nil {
		m.refreshSelf(now)
		m.review(now, last, false, fx)
	}
}

// awaitsAccuser reports whether a proposal must wait because it omits the member that began this change.
func (m *Machine) awaitsAccuser(now time.Duration) bool {
	r := m.table.Lookup(m.causedBy.Inc)
	isOpen := m.cause == ReasonMemberLeft && !m.settled
	if !isOpen || r == nil || m.proposal.Has(r.Slot) {
		return false
	}
	if !m.hears(now, r) || !m.detector.MaybeSpareAccuser(now, r, m.proposal) {
		return false
	}
	m.keepPace(now)
	return true
}

// maybeStayOut runs after an input that has found this daemon unsound. It reports whether it begins to stay out.
func (m *Machine) maybeStayOut(now time.Duration, fx *Effects) bool {
	if !m.detector.MaybeStayOut(now) {
		return false
	}
	fx.Notes = append(fx.Notes, Note{Kind: NoteStaysOut, Reason: m.whyOut(now, m.table.Rows[0])})
	return true
}

// faultReasons translates the faults of unsound daemons.
var faultReasons = [...]Reason{
	detect.FaultFlapping: ReasonFlapping, detect.FaultLossy: ReasonUnreachable, detect.FaultSlow: ReasonLate,
}

// whyOut returns the reason why the unsound daemon r stays out. r may be this daemon.
func (m *Machine) whyOut(now time.Duration, r *peers.Row) Reason {
	return faultReasons[m.detector.FaultOf(now, r)]
}

// maybeWithdraw is maybeStayOut. It also leaves the ring or the change for a ring of this daemon alone.
func (m *Machine) maybeWithdraw(now time.Duration, fx *Effects) bool {
	if !m.maybeStayOut(now, fx) {
		return false
	}
	switch {
	case !m.isWithOthers():
	case m.state == StateGather:
		m.beginGather(now, peers.Set{}, nil, fx)
	default:
		m.enterGather(now, m.whyOut(now, m.table.Rows[0]), m.cfg.Me, peers.Set{}, nil, fx)
	}
	return true
}

// isWithOthers reports whether other daemons may wait for this one.
func (m *Machine) isWithOthers() bool {
	changing := m.state == StateGather || m.state == StateCommit || m.state == StateRecover
	inRing := m.state == StateOperational && m.table.Members.Len() > 1
	return (changing || inRing) && !m.outside()
}

// blameStall counts the last stall, because the others have timed out on this daemon. hasHung says that the stall took
// a whole token timeout.
func (m *Machine) blameStall(now time.Duration, hasHung bool, fx *Effects) {
	if m.isWithOthers() && m.detector.ObserveWait(now, hasHung) {
		m.maybeWithdraw(now, fx)
	}
}

// HandleAccused reports that a roll call on the present ring accuses this daemon.
func (m *Machine) HandleAccused(now time.Duration, fx *Effects) {
	if m.isWithOthers() && m.detector.ObserveAccusation(now) {
		m.maybeWithdraw(now, fx)
	}
}

// watchAt returns when maybeReturn must be called; zero: never.
func (m *Machine) watchAt() time.Duration {
	if m.state == StateLeaving || m.state == StateLeft {
		return 0
	}
	return m.detector.WatchAt()
}

// maybeReturn lets this daemon return to the ring if it is steady or needed.
func (m *Machine) maybeReturn(now time.Duration, fx *Effects) {
	if m.watchAt() == 0 || now < m.watchAt() {
		return
	}
	reason := m.whyOut(now, m.table.Rows[0])
	returns, isNeeded := m.detector.MaybeReturn(now)
	if !returns {
		return
	}
	for _, s := range m.table.Order { // the failures were this daemon's own
		m.backoffs.At(s).forgive()
	}
	kind := NoteSteady
	if isNeeded {
		kind = NoteNeeded
	}
	fx.Notes = append(fx.Notes, Note{Kind: kind, Reason: reason})
	m.sendSoon(now, 0, fx)
}

// HandleLate reports that a timer of this daemon has run after its time, by a delay. absence is the time since the
// daemon's last input.
func (m *Machine) HandleLate(now, delay, absence time.Duration, fx *Effects) {
	isStall, isTooShort := m.detector.ObserveLateTimer(now, delay)
	if isTooShort {
		m.slowDown(now)
	}
	if isStall && absence >= m.timers.Stall {
		m.blameStall(now, true, fx)
	}
}

// HandleTokenWait reports that the token has come after a wait, and the timeout that was in force for it.
func (m *Machine) HandleTokenWait(now, wait, timeout time.Duration) {
	if m.detector.ObserveToken(now, wait, timeout) {
		m.slowDown(now)
	}
}

// HandleOverdue reports that more than half of the token timeout has passed without the token.
func (m *Machine) HandleOverdue(now time.Duration) {
	if m.detector.ObserveOverdue(now) {
		m.slowDown(now)
	}
}

// slowDown doubles the timers, and reports whether they could grow.
func (m *Machine) slowDown(now time.Duration) bool {
	canGrow, haveGrown := m.detector.DoubleTimers(now)
	if haveGrown {
		m.keepPace(now)
		m.announceSoon(now)
	}
	return canGrow
}

// announceSoon sends the next packet to all early, so that the others learn the new timers.
func (m *Machine) announceSoon(now time.Duration) {
	if m.state == StateOperational && m.soonAt == 0 {
		m.soonAt = max(now, m.sentAt+m.timers.Announce, 1)
	}
}

// noteAnnounced follows a packet to all daemons, which has told them the timers of this one.
func (m *Machine) noteAnnounced(now time.Duration, fx *Effects) {
	before, level := m.detector.ObserveSent(now)
	switch {
	case before == level:
		return
	case before == 0:
		fx.Notes = append(fx.Notes, Note{Kind: NoteOverloaded})
	case level == 0:
		fx.Notes = append(fx.Notes, Note{Kind: NoteOverloadEnded})
	}
	m.keepPace(now)
}

// calmAt returns when the ring has been calm for long enough to halve the timers; zero: they stay.
func (m *Machine) calmAt() time.Duration {
	if m.state != StateOperational {
		return 0
	}
	return m.detector.CalmAt()
}

// maybeSpeedUp halves the timers of a ring that has been calm.
func (m *Machine) maybeSpeedUp(now time.Duration) {
	at := m.calmAt()
	if at == 0 || now < at {
		return
	}
	m.detector.HalveTimers(now)
	m.keepPace(now)
	// All members get here at about the same time, so they spread their announcements.
	m.tickAt = min(m.tickAt, now+1+time.Duration(m.rnd.Int64N(int64(m.timers.QuickProbe))))
}
