// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/detect"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// Fixed numbers of the protocol.
const (
	vetoAfter       = 3  // failures with one membership after which the link that failed is not used for a while
	changeAfter     = 6  // failures after which all members give up a link, so that the next attempt differs
	reviveAfter     = 3  // packets of an incarnation believed dead, while its successor is silent, that bring it back
	goodbyes        = 3  // Joins that say good-bye
	chanceFailures  = 2  // times that rings may fail to keep a daemon before it gets a back-off
	maxBackoffSteps = 16 // doublings, far above the limit that the back-off's maximum sets
)

// New returns a machine that does nothing until Start. The machine uses sealer and rnd from then on. Other machines of
// the same loop may share the sealer. now is the time since the daemon's start.
func New(cfg Config, sealer *packet.Sealer, rnd *rand.Rand, now time.Duration) (*Machine, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.WithDefaults()
	cfg.unshare()
	m := &Machine{
		cfg: cfg, sealer: sealer, rnd: rnd, state: StateStarting,
		storage:   storage{known: cfg.StoredRingSeq, stored: cfg.StoredRingSeq, unstoredAt: never},
		reaching:  newReaching(&cfg, now),
		gathering: gathering{agreedAt: never},
		deadlines: deadlines{sentAt: never},
	}
	m.table = peers.New(cfg.forTable(), now)
	m.detector = detect.New(cfg.forDetector(), m.table, m.view)
	m.timers = m.detector.Timers()
	m.gate = admit.New(cfg.forGate(), m.table, cfg.KnownVoters, now)
	m.sender = sender{
		cfg: &m.cfg, agreement: m, table: m.table, detector: m.detector, gate: m.gate, sealer: sealer, rnd: rnd,
		silence:     silence{paidUntil: never, triedAt: map[netip.AddrPort]time.Duration{}},
		addrScratch: map[netip.AddrPort]bool{}, formScratch: map[netip.AddrPort]uint8{},
	}
	m.track(m.table.Rows[0])
	m.keepPace(now)
	return m, nil
}

func unmap(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }

// Start stores the stored number plus one, installs the ring of one, and then looks for other daemons (membership.md,
// start). Call it once.
func (m *Machine) Start(now time.Duration, fx *Effects) {
	if m.table.Ring.Seq != 0 || len(m.stores) != 0 {
		panic("membership: started twice")
	}
	m.known = after(m.known, 1)
	m.cause, m.lastCauses = ReasonStart, []Cause{{Reason: ReasonStart}}
	m.unstoredAt = now
	if m.claims() {
		m.startClaim(now, fx)
	}
	m.store(now, fx)
}

// HandleTokenLost: the ring, operational or recovering, has lost its token or abandoned recovery.
func (m *Machine) HandleTokenLost(now time.Duration, reason Reason, fx *Effects) {
	if m.state == StateOperational || m.state == StateRecover {
		m.enterGather(now, reason, evs.ProcID{}, peers.Set{}, nil, fx)
	}
}

// Suspect keeps a member out of the next attempts until its back-off is over, because it did not receive messages that
// the others have. If this daemon suspects itself, it is alone in the next configuration (ring.md, deaf member).
func (m *Machine) Suspect(now time.Duration, who evs.ProcID, reason Reason, fx *Effects) {
	if m.state == StateStarting || m.state == StateLeaving || m.state == StateLeft {
		return
	}
	if who == m.cfg.Me {
		m.isolated = true
	} else {
		r := m.table.Lookup(who.Inc)
		if r == nil {
			return
		}
		m.raiseBackoff(now, r)
		m.backoffs.Of(r).vetoUntil = m.backoffs.Of(r).backoffUntil
		if reason == ReasonFailedToReceive {
			m.deaf.Add(r.Slot)
		}
	}
	fx.Notes = append(fx.Notes, Note{Kind: NoteSuspect, Reason: reason, Peer: who})
	if m.state == StateGather {
		m.propose(now, fx)
		return
	}
	m.enterGather(now, reason, who, peers.Set{}, nil, fx)
}

// HandleToken: a token or data of the ring has arrived after the Commit token's second rotation, so that rotation was
// completed.
func (m *Machine) HandleToken(now time.Duration, ring evs.RingID, fx *Effects) {
	if m.state == StateRecover && m.attempt.ring == ring {
		m.attempt.through = true
	}
}

// HandleInstalled: recovery has ended and conf is installed. The machine does not keep conf.
func (m *Machine) HandleInstalled(now time.Duration, conf *evs.Configuration, fx *Effects) {
	if m.state == StateLeaving || m.state == StateLeft {
		return
	}
	if m.state != StateRecover || m.attempt.ring != conf.ID.New {
		panic(fmt.Sprintf("membership: %v installed in state %v", conf.ID, m.state))
	}
	members, ok := m.table.SetOf(conf.Members)
	if !ok || members != m.attempt.set {
		panic("membership: installed configuration is not the agreed one")
	}
	m.prevConf, m.prevRing = m.table.Members, m.table.Ring
	gone := m.prevConf.Minus(members)
	m.lastCauses, m.deaf = m.causes(now, members), peers.Set{}
	m.table.Ring, m.table.Members = conf.ID.New, members
	m.table.Since = now
	m.detector.ObserveInstall(now, gone, m.gatheredAt, now-m.attempt.recoversFrom)
	m.gate.RememberMembers(now)
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		if s == 0 {
			continue
		}
		b := m.backoffs.Of(r)
		if members.Has(s) {
			if !m.prevConf.Has(s) {
				b.admittedAt = now
			}
			continue
		}
		excused := m.detector.ExplainsAbsence(now, r)
		wasWanted := m.sought.Has(s) || (gone.Has(s) && r.SpokeAt >= m.gatheredAt)
		if r.Usable() && !excused && wasWanted {
			// This daemon was expected, or still sends, and yet the ring could not keep it. A silent member that left
			// gets no back-off: it returns only if the situation changes.
			if b.admittedAt != never && now-b.admittedAt > health.Memory*m.cfg.TokenTimeout {
				b.backoffStep = 0
				b.admittedAt = never // merges that fail from here on count
			}
			if b.backoffStep < chanceFailures {
				b.backoffStep++ // a third daemon may have spoiled the attempt
			} else {
				m.raiseBackoff(now, r)
			}
		}
		if m.isolated {
			b.vetoUntil = max(b.vetoUntil, now+m.isolationTime())
		}
		// Earlier packets do not count: a merge needs news from after the change.
		r.HeardAt = never
	}
	fx.Notes = append(fx.Notes, Note{
		Kind: NoteInstalled, Ring: m.table.Ring, Members: slices.Clone(conf.Members),
		Gone: m.table.IDs(gone), Causes: m.lastCauses,
	})
	m.entered(m.attempt.token.Entries, verdict{m.attempt.mine.Rule, m.attempt.mine.Vouches})
	if m.table.Ring.Seq > maxQuietRing && !m.toldHigh {
		m.toldHigh = true
		fx.Notes = append(fx.Notes, Note{Kind: NoteNumbersEnd, Ring: m.table.Ring})
	}
	m.attempt = nil
	m.lastFailed, m.failedTimes = peers.Set{}, 0
	m.isolated, m.hold = false, false
	m.expected, m.proposal = peers.Set{}, peers.Set{}
	m.sought = peers.Set{}
	m.keepPace(now)
	m.transition(now, StateOperational, ReasonInstalled, evs.ProcID{}, fx)
	m.tickAt = now + m.jitter(m.timers.QuickProbe)
	if m.table.IsLarge() { // not all members at once, and not before they have exchanged their groups
		m.tickAt = now + (m.tickAt-now)/3
		return
	}
	m.sendSoon(now, 0, fx)
}

// isolationTime returns how long a deaf daemon ignores the members that it has left. They must install their ring
// first, or they never hold it back (LIVE-6). If they miss its packets, they need a token timeout and a consensus
// timeout for that.
func (m *Machine) isolationTime() time.Duration {
	return m.detector.TokenTimeout() + m.timers.Gather
}

// raiseBackoff delays the next merge with r. The delay doubles with each step from the third on.
func (m *Machine) raiseBackoff(now time.Duration, r *peers.Row) {
	b := m.backoffs.Of(r)
	d := m.cfg.BackoffMin << min(max(b.backoffStep-1, 0), maxBackoffSteps)
	b.backoffUntil = now + m.jitter(max(min(d, m.cfg.BackoffMax), m.timers.LeastVeto))
	b.backoffStep++
}

// Leave sends a few good-byes to all daemons, and is done when State is StateLeft. Order has sent its last messages by
// then, and passes the token until the process stops.
func (m *Machine) Leave(now time.Duration, fx *Effects) {
	if m.state == StateLeaving || m.state == StateLeft {
		return
	}
	m.attempt = nil
	m.gate.Close()
	m.transition(now, StateLeaving, ReasonLeave, evs.ProcID{}, fx)
	if m.byes = goodbyes; m.claims() && !m.established() {
		m.byes = 0 // no daemon knows this one
	}
	m.name = claim{}
	m.tickLeaving(now, fx)
}

func (m *Machine) tickLeaving(now time.Duration, fx *Effects) {
	if m.byes == 0 {
		m.transition(now, StateLeft, ReasonSaidGoodbye, evs.ProcID{}, fx)
		return
	}
	m.byes--
	m.sendRows(now, packet.KindJoin, fx)
	m.tickAt = now + m.timers.Goodbye
}

// Advance runs every timer that is due.
func (m *Machine) Advance(now time.Duration, fx *Effects) {
	m.gate.Advance(now, m.hostFor(fx))
	endsWait := m.limitAt != 0 && now >= m.limitAt // the news may extend that wait
	if m.paceAt != 0 && (now >= m.paceAt || endsWait) {
		m.keepPace(now)
	}
	if m.limitAt != 0 && now >= m.limitAt {
		m.limitAt = max(m.limitAt, m.waitEnd()) // the number of daemons or their pace may have grown
	}
	if m.limitAt != 0 && now >= m.limitAt {
		m.limitAt = 0
		switch m.state {
		case StateStarting:
			m.store(now, fx)
		case StateGather:
			switch {
			case m.refusing:
				m.limitAt = now + m.cfg.StoreRetry
				m.storeAhead(m.known, fx)
			case m.name.waiting: // until the name is free
			default:
				m.settled = true
				m.partnerUntil = now + m.detector.CommitTimeout(m.core.Len())
				if !m.hold {
					m.detector.ObserveTimeout()
				}
				m.propose(now, fx)
			}
		case StateCommit:
			if a := m.attempt; a.second && !a.sent && m.stored < a.ring.Seq {
				m.refuseRings(now, fx) // the others have waited for my disk
			} else {
				m.enterGather(now, ReasonCommitTimeout, evs.ProcID{}, peers.Set{}, nil, fx)
			}
		case StateRecover:
			m.enterGather(now, ReasonRecoverTimeout, evs.ProcID{}, peers.Set{}, nil, fx)
		case StateOperational, StateLeaving, StateLeft:
		default:
			panic("membership: unknown state")
		}
	}
	m.advanceClaim(now, fx)
	m.advanceReaching(now, fx)
	m.maybeSpeedUp(now)
	m.maybeReturn(now, fx)
	if m.soonAt != 0 && now >= m.soonAt {
		m.sendNow(now, fx)
	}
	if m.tickAt != 0 && now >= m.tickAt {
		m.watchDelays(now, fx)
		m.takeCensus(now)
		switch m.state {
		case StateGather:
			m.tickGather(now, fx)
		case StateCommit, StateRecover:
			m.tickForming(now, fx)
		case StateOperational:
			m.tickOperational(now, fx)
		case StateLeaving:
			m.tickLeaving(now, fx)
		case StateStarting, StateLeft:
			m.tickAt = 0
		default:
			panic("membership: unknown state")
		}
	}
}

// waitEnd returns when this daemon stops waiting for the others in Gather or Commit; zero: it does not wait for them.
func (m *Machine) waitEnd() time.Duration {
	switch {
	case m.state == StateCommit:
		return m.waitFrom + m.detector.CommitTimeout(m.attempt.set.Len())
	case m.state != StateGather || m.outside():
		return 0
	case m.hold:
		return m.waitFrom + m.timers.StartHold
	}
	return m.waitFrom + m.timers.Gather
}

// Deadline is when Advance must be called next; zero if never.
func (m *Machine) Deadline() time.Duration {
	var d time.Duration
	due := [...]time.Duration{
		m.limitAt, m.tickAt, m.soonAt, m.paceAt, m.name.at, m.gate.Deadline(), m.calmAt(), m.watchAt(),
		m.reachingUntil,
	}
	for _, t := range due {
		if t != 0 && (d == 0 || t < d) {
			d = t
		}
	}
	return d
}

// sendSoon sends a Join or probe to all, at the earliest gap after the previous one.
func (m *Machine) sendSoon(now, gap time.Duration, fx *Effects) {
	if now-m.sentAt >= gap {
		m.sendNow(now, fx)
		return
	}
	if at := m.sentAt + gap; m.soonAt == 0 || at < m.soonAt {
		m.soonAt = at
	}
}

// sendNow sends the packet that fits the state: a Join while gathering, otherwise a probe.
func (m *Machine) sendNow(now time.Duration, fx *Effects) {
	if m.detector.HasRecovered(now) {
		m.keepPace(now)
	}
	m.soonAt, m.sentAt = 0, now
	kind := packet.KindProbe
	if m.state == StateGather {
		kind = packet.KindJoin
	}
	m.sendRows(now, kind, fx)
	m.gate.Tick(now)
	m.noteAnnounced(now, fx)
}

// takeCensus counts the living daemons, to stretch intervals.
func (m *Machine) takeCensus(now time.Duration) {
	m.detector.CountLiving(now)
	m.keepPace(now)
	m.forgetTheDead(now)
	if m.state == StateOperational {
		m.table.NoteDepartures(now)
	}
}

func (m *Machine) drop(why Reason, peer evs.ProcID, fx *Effects) {
	fx.Notes = append(fx.Notes, Note{Kind: NoteDrop, Reason: why, Peer: peer})
}

// moves are the allowed transitions.
var moves = [stateCount][]State{
	StateStarting:    {StateGather, StateLeaving},
	StateGather:      {StateCommit, StateLeaving},
	StateCommit:      {StateGather, StateRecover, StateLeaving},
	StateRecover:     {StateGather, StateOperational, StateLeaving},
	StateOperational: {StateGather, StateLeaving},
	StateLeaving:     {StateLeft},
}

// transition changes the state, cancels the timers of the old one and notes why.
func (m *Machine) transition(now time.Duration, to State, why Reason, who evs.ProcID, fx *Effects) {
	if !slices.Contains(moves[m.state], to) {
		panic(fmt.Sprintf("membership: no way from %v to %v (%v)", m.state, to, why))
	}
	ring := m.table.Ring
	if m.attempt != nil {
		ring = m.attempt.ring
	}
	fx.Notes = append(fx.Notes, Note{Kind: NoteState, From: m.state, To: to, Reason: why, Peer: who, Ring: ring})
	m.state = to
	m.limitAt, m.tickAt, m.soonAt, m.probeAt = 0, 0, 0, 0
}

// jitter spreads d by a quarter to both sides, so that daemons do not fall into step.
func (m *Machine) jitter(d time.Duration) time.Duration {
	return d - d/4 + time.Duration(m.rnd.Int64N(int64(d/2)+1))
}
