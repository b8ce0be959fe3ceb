// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"iter"
	"math/bits"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// never is a moment before all others.
const never = time.Duration(-1 << 62)

// maxRows bounds the table. A Join can name no more, so daemons could not agree on one beyond it.
const maxRows = packet.MaxProcs

// set is a set of slots of the table.
type set [maxRows / 64]uint64

func (s *set) has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }
func (s *set) add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s *set) del(i int)      { s[i/64] &^= 1 << (i % 64) }
func (s set) empty() bool     { return s == set{} }

func (s set) len() (n int) {
	for _, w := range s {
		n += bits.OnesCount64(w)
	}
	return n
}

func (s set) union(t set) set {
	for i := range s {
		s[i] |= t[i]
	}
	return s
}

func (s set) minus(t set) set {
	for i := range s {
		s[i] &^= t[i]
	}
	return s
}

func (s set) and(t set) set {
	for i := range s {
		s[i] &= t[i]
	}
	return s
}

func (s set) subsetOf(t set) bool { return s.minus(t).empty() }

// A slotMap translates the indices of a Join to slots.
type slotMap struct {
	list []int // by index; -1: the daemon has no slot
	all  set
}

// of returns the slots whose bits are set. Nearly all bits are, so it looks for the others.
func (sm *slotMap) of(b packet.Bits) set {
	c := sm.all
	for k, x := range b {
		for x = ^x; x != 0; x &= x - 1 {
			i := 8*k + bits.TrailingZeros8(x)
			if i < len(sm.list) && sm.list[i] >= 0 {
				c.del(sm.list[i])
			}
		}
	}
	return c
}

// row is what this daemon knows about another one. Slot 0 of the table is its own.
type row struct {
	id   evs.ProcID
	slot int

	// Content, as the daemon itself sent it, directly or through others.
	version uint64
	state   packet.JoinState
	ringSeq uint64
	ring    evs.RingID
	heard   set
	lists   packet.Lists  // zero: unknown, or the daemon runs an older release (prefer.go)
	quorum  quorumView    // of the replicated data (majority.go)
	rowAt   time.Duration // when the newest version arrived
	stateAt time.Duration // since when the row shows this gather or attempt; meaningful in those states only
	ringAt  time.Duration // since when the row names this ring

	// Own observations.
	addr          netip.AddrPort
	addrDirect    bool   // a packet came from addr; otherwise it is hearsay
	answered      bool   // it has answered, so packets sent there arrive (addresses.go)
	vouched       bool   // the row came from the daemon itself, or from an address that is configured or has answered
	credit        int    // bytes that may go to addr although it has not answered
	directVersion uint64 // newest version that came from the daemon itself
	loss          loss   // of those packets (loss.go)
	delay         delay  // of those packets (echo.go)
	heardAt       time.Duration
	spokeAt       time.Duration // when it last sent anything to me; like heardAt, but never reset
	proposed      bool          // it sent a Join in this gather, with proposal
	proposal      set
	hasDeparted   bool // it counts for no majority (absent.go)

	// dead: a later incarnation of the name has appeared. lateWords counts this one's packets since then: a delayed
	// packet of a former incarnation may have deceived us.
	dead      bool
	deadAt    time.Duration
	lateWords int

	// Its host says that no program receives there (refused.go).
	refusals  int  // packets in a row
	refused   bool // its process has probably ended
	misjudged bool // it has sent a packet after that

	// From its last packet, and from roll calls (silent.go, unsound.go).
	condition packet.Condition
	silentAt  time.Duration // of the last verdict, which sets refused; zero: there was none

	// A merge with it waits for stable storage (stores.go).
	needs      uint64        // the ring number to store
	needsUntil time.Duration // the longest wait

	vetoUntil    time.Duration // until then my row says that I do not hear it
	backoffUntil time.Duration // until then I start no merge with it
	backoffStep  int
	admittedAt   time.Duration // when it came into my configuration

	// From its last packet about its configuration, and from the lists of all daemons (lists.go).
	features       evs.Features  // the features it offers
	unheard        int           // how many of its packets in a row said that it does not hear me
	inParts        bool          // long packets go to it in parts (parts.go)
	unexplained    int           // how many versions of its row lacked me without a known reason
	inShortParts   bool          // shorter packets go to it in parts too
	placed         bool          // it is at the address that its configuration gives it
	timeout, probe time.Duration // token timeout and probe interval; zero: it has sent nothing yet
	asksWide       bool          // for the sake of its groups (sites.go)
	listed         set           // the daemons it lists
	mine           bool          // I list it
	unlistedAt     time.Duration // since when no list that counts names it; never: one does
	kept           bool          // it is kept out
	isStranger     bool          // it is kept out because it has turned out to be of another cluster (strangers.go)
	barred         bool          // it is kept out because of its ring number (numbers.go)
	told           lot           // notes about that
	toldMe         bool          // and that it does not list me

	// Noted differences between its configuration and mine that still exist.
	toldTimeout, toldVariant bool
	toldFacts                []byte // nil: nothing; never changed
	tellFacts                bool   // my facts have changed since
	toldNumber               bool
}

// usable reports whether the daemon could be in a ring to come.
func (r *row) usable() bool { return !r.dead && r.state != packet.StateLeaving }

// offersLevel1 reports whether the daemon is known to offer evs.Level1, by its own packets or by a relayed row.
func (r *row) offersLevel1() bool { return r.quorum.isKnown || r.features.Has(evs.Level1) }

// forgive ends the veto and the back-off against the daemon.
func (r *row) forgive() {
	r.backoffUntil = 0
	r.vetoUntil = 0
	r.backoffStep = 0
}

// lookup returns the row of inc, or nil.
func (m *Machine) lookup(inc evs.Incarnation) *row { return m.byInc[inc] }

// admitRow returns the row for id, and creates it if needed; nil if there can be none. direct says that id itself has
// sent a packet, which proves that it replaces another incarnation of its name. A report of another daemon may be about
// a former incarnation, so it counts only if the known one has been silent for long. During a partition, such reports
// may be the only news of a restart. Without a row for the new incarnation, its configuration would seem ready for a
// merge (LIVE-5).
func (m *Machine) admitRow(now time.Duration, id evs.ProcID, direct bool, fx *Effects) *row {
	if r := m.byInc[id.Inc]; r != nil {
		if r.id != id {
			return nil // an incarnation is random; two names for one is a forgery or a bug of the sender
		}
		if r.dead && !direct {
			m.reviveByReports(now, r)
		}
		return r
	}
	if id.Name == m.cfg.Me.Name {
		return nil // the two are never in one configuration (names.go)
	}
	alive := m.namesake(id)
	if alive != nil && !direct {
		if p := m.pinned(); p.has(alive.slot) || now-alive.rowAt <= m.windowOf(alive) {
			return nil
		}
	}
	slot := m.freeSlot(now)
	if slot < 0 {
		fx.Notes = append(fx.Notes, Note{Kind: NoteDrop, Reason: ReasonTableFull, Peer: id})
		return nil
	}
	if alive != nil {
		m.replace(now, alive)
	}
	r := &row{id: id, slot: slot, state: packet.StateOperational, rowAt: now, heardAt: never, spokeAt: never, admittedAt: never, unlistedAt: never, mine: m.lists(id.Name)}
	m.rows[slot] = r
	m.byInc[id.Inc], m.byNamed[id.Inc&packet.NamedMask] = r, slot
	i, _ := slices.BinarySearchFunc(m.order, id, func(s int, id evs.ProcID) int { return m.rows[s].id.Compare(id) })
	m.order = slices.Insert(m.order, i, slot)
	return r
}

// namesake is the living row with id's name and another incarnation, or nil.
func (m *Machine) namesake(id evs.ProcID) *row {
	for _, s := range m.order {
		if r := m.rows[s]; r.id.Name == id.Name && r.id.Inc != id.Inc && !r.dead {
			return r
		}
	}
	return nil
}

// reviveByReports ends the belief that r is dead, if others still report news of it, and its successor is silent. A
// second daemon of its name may have spoken, and ended. Without r, its configuration would seem ready for a merge
// (LIVE-5).
func (m *Machine) reviveByReports(now time.Duration, r *row) {
	if r.rowAt-r.deadAt <= m.windowOf(r) {
		return // what has come since then may be old
	}
	if alive := m.namesake(r.id); alive != nil {
		if p := m.pinned(); p.has(alive.slot) || now-alive.rowAt <= m.windowOf(alive) {
			return
		}
		m.replace(now, alive)
	}
	r.dead = false
}

// replace marks r as dead: another incarnation of its name lives (EVS-18, P-20).
func (m *Machine) replace(now time.Duration, r *row) {
	r.dead, r.deadAt, r.lateWords, r.proposed = true, now, 0, false
}

// freeSlot finds a slot for a new row, and evicts the row that has been silent longest if needed. It returns -1 if all
// are in use.
func (m *Machine) freeSlot(now time.Duration) int {
	for s := 1; s < len(m.rows); s++ {
		if m.rows[s] == nil {
			return s
		}
	}
	if len(m.rows) < maxRows {
		m.rows = append(m.rows, nil)
		return len(m.rows) - 1
	}
	pinned := m.pinned()
	oldest := -1
	for s := 1; s < len(m.rows); s++ {
		if pinned.has(s) || !m.rows[s].dead && now-m.rows[s].rowAt <= m.windowOf(m.rows[s]) {
			continue
		}
		if oldest < 0 || m.rows[s].rowAt < m.rows[oldest].rowAt {
			oldest = s
		}
	}
	if oldest >= 0 {
		m.forget(oldest)
	}
	return oldest
}

func (m *Machine) forget(slot int) {
	delete(m.byInc, m.rows[slot].id.Inc)
	if named := m.rows[slot].id.Inc & packet.NamedMask; m.byNamed[named] == slot {
		delete(m.byNamed, named)
	}
	m.order = slices.DeleteFunc(m.order, func(s int) bool { return s == slot })
	m.rows[slot] = nil
	for _, s := range m.order {
		m.rows[s].heard.del(slot)
		m.rows[s].proposal.del(slot)
		m.rows[s].listed.del(slot)
		m.rows[s].delay.report.late.del(slot)
		m.rows[s].quorum.voters.del(slot)
	}
	m.prevConf.del(slot)
	m.sought.del(slot)
	m.deaf.del(slot)
	m.late.del(slot)
	m.sites.distant.del(slot)
	m.blamed.del(slot)
	m.lastFailed.del(slot)
}

// forgetTheDead drops rows of replaced incarnations when none of their packets can reasonably be under way.
func (m *Machine) forgetTheDead(now time.Duration) {
	pinned := m.pinned()
	for s := 1; s < len(m.rows); s++ {
		if r := m.rows[s]; r != nil && r.dead && !pinned.has(s) && now-r.rowAt > deadMemory*m.cfg.TokenTimeout {
			m.forget(s)
		}
	}
}

// pinned are the slots that something besides the table refers to.
func (m *Machine) pinned() set {
	p := m.confSet.union(m.expected).union(m.proposal)
	if m.attempt != nil {
		p = p.union(m.attempt.set)
	}
	return p
}

// take copies p into r if it is newer than r's content, and reports whether it is.
func (m *Machine) take(now time.Duration, r *row, p *packet.ProcInfo, slots *slotMap) bool {
	if p.Version <= r.version {
		return false
	}
	beginsGather := p.State == packet.StateGather && (!m.sendsJoins(r) || r.version == 0)
	beginsAttempt := p.State == packet.StateForming && (r.state != p.State || r.ringSeq != p.RingSeq)
	if beginsGather || beginsAttempt {
		r.stateAt = now
	}
	if p.State != packet.StateGather {
		r.proposed = false
	}
	if p.Ring != r.ring {
		r.ringAt = now
	}
	r.version, r.state, r.ringSeq, r.ring, r.rowAt = p.Version, p.State, p.RingSeq, p.Ring, now
	r.heard, r.hasDeparted = slots.of(p.Heard), false
	r.lists = cmp.Or(p.Lists, r.lists)
	if q := &p.Quorum; q.Voters != nil {
		r.quorum = quorumView{true, q.Standing, q.Version, q.Count, slots.of(q.Voters)}
	}
	m.noteShortPath(now, r)
	return true
}

// isLiving reports whether r's row is recent, and its daemon may be in a ring with this one.
func (m *Machine) isLiving(now time.Duration, r *row) bool {
	return r.usable() && !r.kept && now-r.rowAt <= m.windowOf(r)
}

// living returns the living daemons, with this one.
func (m *Machine) living(now time.Duration) (c set) {
	for _, s := range m.order {
		if s == 0 || m.isLiving(now, m.rows[s]) {
			c.add(s)
		}
	}
	return c
}

// hears reports whether I count r as heard. The limit of silence depends on how often r sends.
func (m *Machine) hears(now time.Duration, r *row) bool {
	isKeptOut := !r.usable() || r.refused || r.kept || r.barred
	isVetoed := now < r.vetoUntil || r.loss.vetoed || m.shuns(r)
	staysAlone := m.isolated || m.health.StaysOut()
	if isKeptOut || isVetoed || staysAlone || m.awaitsStore(now, r) {
		return false
	}
	if now-r.heardAt <= min(m.timers.gather, m.timers.window) { // the usual case: below both windows
		return true
	}
	hasMissedPackets := r.version >= r.directVersion+longProbes // other daemons relay newer rows than r has sent here
	if hasMissedPackets && !m.Starved(now) {
		return false
	}
	window := m.windowOf(r)
	// This is longer than a row counts as news among candidates. A dead daemon must cease to be a candidate before the
	// first of us ceases to hear it. Otherwise the cliques that it seems to be in would tear us apart.
	short := m.timers.gather * 3 / 2
	if m.sendsJoins(r) && now-r.stateAt >= short {
		window = short
	}
	return now-r.heardAt <= window
}

// sendsJoins reports whether r gathers. In a large ring, a member's Join from before the ring does not count. Probes
// are rare there, so after one lost probe that Join can be the newest row for seconds.
func (m *Machine) sendsJoins(r *row) bool {
	isOutdated := m.isLarge() && m.confSet.has(r.slot) && r.ringSeq < m.ring.Seq
	return r.state == packet.StateGather && !isOutdated
}

// refreshSelf updates my own row.
func (m *Machine) refreshSelf(now time.Duration) {
	m.refreshLists(now)
	for _, s := range m.order {
		r := m.rows[s]
		r.barred = s != 0 && m.refusesNumber(now, r)
	}
	me := m.rows[0]
	me.heard = set{}
	me.heard.add(0)
	for _, s := range m.order {
		if s != 0 && m.hears(now, m.rows[s]) {
			me.heard.add(s)
		}
	}
	me.ringSeq, me.ring, me.rowAt = m.known, m.ring, now
	switch m.state {
	case StateOperational, StateStarting:
		me.state = packet.StateOperational
	case StateGather:
		me.state = packet.StateGather
		if m.outside() {
			me.state = packet.StateLeaving
		}
	case StateCommit, StateRecover:
		me.state = packet.StateForming
	case StateLeaving, StateLeft:
		me.state = packet.StateLeaving
	default:
		panic("membership: unknown state")
	}
}

// mutual returns, for each slot in cand, the daemons of cand that it hears and that hear it. The result is valid until
// the next call.
func (m *Machine) mutual(cand set) *[maxRows]set {
	mu := &m.mutualScratch
	for _, s := range m.order {
		if cand.has(s) {
			mu[s] = m.rows[s].heard.and(cand)
			mu[s].add(s)
		}
	}
	for _, s := range m.order {
		if !cand.has(s) {
			continue
		}
		// Nearly all daemons hear each other, so this visits only the exceptions.
		unheard := cand.minus(m.rows[s].heard)
		unheard.del(s)
		for k, w := range unheard {
			for ; w != 0; w &= w - 1 {
				mu[64*k+bits.TrailingZeros64(w)].del(s)
			}
		}
	}
	return mu
}

// extend adds candidates to the clique c, greedily and in ProcID order.
func (m *Machine) extend(c, cand set) set {
	cand = cand.minus(c)
	for _, s := range m.order {
		if c.has(s) && !cand.empty() {
			cand = cand.and(m.rows[s].heard)
		}
	}
	for _, s := range m.order { // all of c hear those that are left in cand
		if cand.has(s) && c.subsetOf(m.rows[s].heard) {
			c.add(s)
			cand = cand.and(m.rows[s].heard)
		}
	}
	return c
}

// cliques cuts cand into mutual cliques, the preferred ones first. Equal rows and candidates give equal cuts
// everywhere.
func (m *Machine) cliques(cand set) iter.Seq[set] {
	return func(yield func(set) bool) {
		var goals []goal
		for rest := cand; ; {
			c := m.extend(set{}, rest)
			if rest == cand && c != cand {
				goals = m.goals(cand)
			}
			better := m.preferred(goals, rest)
			if !better.empty() {
				c = better
			}
			if c.empty() || !yield(c) {
				return
			}
			rest = rest.minus(c)
		}
	}
}

// clique returns the clique of cand that has me.
func (m *Machine) clique(cand set) set {
	cand.add(0)
	for c := range m.cliques(cand) {
		if c.has(0) {
			return c
		}
	}
	panic("membership: not a candidate myself")
}

// isClique reports whether all of c are mutual.
func (m *Machine) isClique(c set) bool {
	mu := m.mutual(c)
	for _, s := range m.order {
		if c.has(s) && !c.subsetOf(mu[s]) {
			return false
		}
	}
	return true
}

// lowest is the slot of the first of c in ring order.
func (m *Machine) lowest(c set) int {
	for _, s := range m.order {
		if c.has(s) {
			return s
		}
	}
	panic("membership: empty membership")
}

// ids lists c in ring order.
func (m *Machine) ids(c set) []evs.ProcID {
	var out []evs.ProcID
	for _, s := range m.order {
		if c.has(s) {
			out = append(out, m.rows[s].id)
		}
	}
	return out
}

// setOf is the set of the given daemons; ok is false if the table lacks one of them.
func (m *Machine) setOf(members []evs.ProcID) (c set, ok bool) {
	for _, id := range members {
		r := m.byInc[id.Inc]
		if r == nil || r.id != id {
			return c, false
		}
		c.add(r.slot)
	}
	return c, true
}
