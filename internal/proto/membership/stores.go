// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// store makes m.known stable, with some numbers ahead, and continues when it is: at once if it already is.
func (m *Machine) store(now time.Duration, fx *Effects) {
	if !m.cfg.Stable {
		m.stored = m.known
		m.afterStore(now, fx)
		return
	}
	m.storeAhead(fx)
	if m.stored >= m.known {
		m.afterStore(now, fx)
	}
}

// storeAhead begins a write when half of the numbers stored ahead are used up, unless a sufficient one is under way.
func (m *Machine) storeAhead(fx *Effects) {
	ahead := uint64(m.cfg.StoreAhead)
	enough := after(m.known, ahead/2)
	if m.stored >= enough || slices.ContainsFunc(m.stores, func(s Store) bool { return s.RingSeq >= enough }) {
		return
	}
	m.storeID++
	s := Store{ID: m.storeID, RingSeq: after(m.known, ahead)}
	m.stores = append(m.stores, s)
	fx.Stores = append(fx.Stores, s)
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
	m.enterGather(now, ReasonStoreFailed, evs.ProcID{}, set{}, nil, fx)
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
		if m.stored >= m.known && m.ring.Seq == 0 && !m.name.asking && !m.name.waiting {
			m.ring = evs.RingID{Seq: m.known, Rep: m.cfg.Me.Inc}
			m.confSet.add(0)
			m.since = now
			m.said = m.judge([]evs.ProcID{m.cfg.Me})
			alone := []packet.CommitEntry{{Rule: m.said.rule, Vouches: m.said.vouches}}
			fx.Steps = append(fx.Steps, Step{Kind: StepSingleton, Ring: m.ring, Primary: primaryOf(alone)})
			m.hold = len(m.cfg.Peers) > 0
			m.enterGather(now, ReasonStart, evs.ProcID{}, set{}, nil, fx)
		}
	case StateCommit:
		m.maybeForward(now, fx)
	case StateGather:
		switch {
		case !m.refusing:
		case m.stored < m.known:
			m.storeAhead(fx) // others have gone on meanwhile
		default:
			m.refusing, m.unstoredAt = false, never
			m.beginGather(now, m.confSet, nil, fx)
		}
	case StateRecover, StateOperational, StateLeaving, StateLeft:
	default:
		panic("membership: unknown state")
	}
}
