// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// A daemon stores a ring's number before it installs the ring (EVS-8). The Commit token cannot wait long for a disk, so
// a daemon writes earlier. It stores some numbers ahead. Before a merge, it also stores the other daemon's number.

// store makes m.known stable, with some numbers ahead, and continues when it is: at once if it already is.
func (m *Machine) store(now time.Duration, fx *Effects) {
	if !m.cfg.Stable {
		m.stored = m.known
		m.afterStore(now, fx)
		return
	}
	m.storeAhead(m.known, fx)
	if m.stored >= m.known {
		m.afterStore(now, fx)
	}
}

// storeAhead begins a write if fewer than half of the numbers ahead of seq are stored, or are being stored.
func (m *Machine) storeAhead(seq uint64, fx *Effects) {
	ahead := uint64(m.cfg.StoreAhead)
	enough := after(seq, ahead/2)
	if m.stored >= enough || slices.ContainsFunc(m.stores, func(s Store) bool { return s.RingSeq >= enough }) {
		return
	}
	m.storeID++
	s := Store{ID: m.storeID, RingSeq: after(seq, ahead)}
	m.stores = append(m.stores, s)
	fx.Stores = append(fx.Stores, s)
}

// prepareMerge stores the number of a ring with r, a foreign daemon that this one is about to hear. A restarted daemon
// always needs that: it continues above the numbers that it had stored ahead. This daemon does not hear r until the
// write has ended, so a slow disk delays the merge and does not break it up. If the write fails or hangs, the merge
// begins anyway, and leaves this daemon out.
func (m *Machine) prepareMerge(now time.Duration, r *peers.Row, fx *Effects) {
	needed := after(r.RingSeq, 1)
	needsWrite := m.cfg.Stable && needed > m.stored && m.barriers.Of(r).needs <= m.stored
	if !needsWrite || m.table.Members.Has(r.Slot) || !m.hears(now, r) {
		return
	}
	if after(needed, uint64(m.cfg.StoreAhead)) > MaxStoredRing {
		return // this daemon could not start again (numbers.go)
	}
	m.barriers.Of(r).needs, m.barriers.Of(r).needsUntil = needed, now+m.cfg.StoreRetry
	m.storeAhead(needed, fx)
	m.refreshSelf(now)
}

// awaitsStore reports whether a merge with r waits for the write that prepareMerge began.
func (m *Machine) awaitsStore(now time.Duration, r *peers.Row) bool {
	return m.barriers.Of(r).needs > m.stored && now < m.barriers.Of(r).needsUntil && !m.storeFails
}

// HandleStored takes the outcome of the Store with this id. After an error the daemon refuses the ring in question and
// tells the others (EVS-8: a ring whose number is not stable must not be installed). The daemon stays out of all rings
// until a write succeeds, because repeated attempts would only disturb the others.
func (m *Machine) HandleStored(now time.Duration, id uint64, err error, fx *Effects) {
	i := slices.IndexFunc(m.stores, func(s Store) bool { return s.ID == id })
	if i < 0 {
		panic(fmt.Sprintf("membership: outcome of unknown store %d", id))
	}
	s := m.stores[i]
	m.stores = slices.Delete(m.stores, i, i+1)
	if err == nil {
		m.stored, m.storeFails = max(m.stored, s.RingSeq), false
		m.afterStore(now, fx)
		return
	}
	if !m.storeFails { // once, not for each failure that follows
		m.storeFails = true
		fx.Notes = append(fx.Notes, Note{Kind: NoteStoreFailed, Reason: ReasonStoreFailed, Ring: evs.RingID{Seq: s.RingSeq}, Err: err})
	}
	switch m.state {
	case StateStarting:
		m.limitAt = now + m.cfg.StoreRetry
	case StateCommit:
		if m.stored < m.attempt.ring.Seq && !slices.ContainsFunc(m.stores, func(s Store) bool { return s.RingSeq >= m.attempt.ring.Seq }) {
			m.refuseRings(now, fx)
		}
	case StateGather, StateRecover, StateOperational, StateLeaving, StateLeft:
		// No ring waits for it. The next one stores again.
	default:
		panic("membership: unknown state")
	}
}

// refuseRings keeps this daemon out of all rings until stable storage takes a number.
func (m *Machine) refuseRings(now time.Duration, fx *Effects) {
	m.refusing, m.unstoredAt = true, now
	m.enterGather(now, ReasonStoreFailed, evs.ProcID{}, peers.Set{}, nil, fx)
}

// Unstored reports since when this daemon is in no ring because stable storage does not take its ring number: writes
// fail, or take too long.
func (m *Machine) Unstored() (since time.Duration, is bool) {
	return m.unstoredAt, m.unstoredAt != never
}

func (m *Machine) afterStore(now time.Duration, fx *Effects) {
	switch m.state {
	case StateStarting:
		if m.stored >= m.known {
			m.unstoredAt = never
		}
		if m.stored >= m.known && m.table.Ring.Seq == 0 && !m.name.asking && !m.name.waiting {
			m.table.Ring = evs.RingID{Seq: m.known, Rep: m.cfg.Me.Inc}
			m.table.Members.Add(0)
			m.table.Since = now
			m.myVerdict = m.judge([]evs.ProcID{m.cfg.Me})
			alone := []packet.CommitEntry{{Rule: m.myVerdict.rule, Vouches: m.myVerdict.vouches}}
			fx.Steps = append(fx.Steps, Step{Kind: StepSingleton, Ring: m.table.Ring, Primary: primaryOf(alone)})
			m.hold = len(m.cfg.Peers) > 0
			m.enterGather(now, ReasonStart, evs.ProcID{}, peers.Set{}, nil, fx)
		}
	case StateCommit:
		m.maybeForward(now, fx)
	case StateGather:
		switch {
		case !m.refusing:
		case m.stored < m.known:
			m.storeAhead(m.known, fx) // others have gone on meanwhile
		default:
			m.refusing, m.unstoredAt = false, never
			m.beginGather(now, m.table.Members, nil, fx)
		}
	case StateOperational:
		before := m.table.Rows[0].Heard
		m.refreshSelf(now)
		if m.table.Rows[0].Heard != before {
			m.sendSoon(now, 0, fx) // a merge waits for this news
		}
	case StateRecover, StateLeaving, StateLeft:
	default:
		panic("membership: unknown state")
	}
}
