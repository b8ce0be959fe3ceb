// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
)

// copyBytes is how much of the log goes into one message.
const copyBytes = 128 << 10

// transfer has the parts of the best log that a replica has received.
type transfer struct {
	requested  bool      // the replica has asked for entries
	anew       bool      // the replica keeps nothing of its own log
	parts      *Snapshot // received parts of the snapshot that the log begins with
	copiedFrom *Snapshot // the complete snapshot
	copied     log       // received entries
}

// adopt replaces the log of this replica by the best log, followed by the entries of this configuration. The old log
// counts until the whole new one has arrived.
func (m *Machine) adopt(fx *Effects) {
	has := m.hasBest()
	if !has && (!m.requested || m.copied.length < m.best.length) {
		m.want(fx)
		return
	}
	own, old := m.own(), m.log.clone()
	sure := m.committed // the old and the new log are equal before this position
	switch {
	case m.best.length == 0:
		sure = m.clear()
	case has:
		if m.nextEpoch != m.epoch { // an operator gives up the updates after the best log
			m.committed = min(m.committed, m.best.length)
			sure = m.committed
		}
		m.replace(m.best.length, newLog(m.best.length))
	default:
		if m.anew {
			sure = m.clear()
		}
		if m.copiedFrom != nil {
			m.install(m.copiedFrom)
		}
		m.replace(m.copied.base, m.copied)
	}
	for e := range m.waiting.from(m.log.length - m.best.length) { // the snapshot may have some of the entries that wait
		m.append(e)
	}
	s := m.snapshot
	if s != nil && s.Lineage.family != 0 && m.nextEpoch != m.epoch {
		// The snapshot may be all that a damaged disk leaves. So it must name the new family.
		lineage := s.Lineage
		lineage.family = m.family
		m.snapshot = newSnapshot(s.At, s.List, lineage, s.State)
	}
	m.version++
	m.noteLosses(own, &old, sure)
	m.transfer, m.waiting = transfer{}, log{}
	m.votes, m.health, m.epoch, m.lastTerm = true, Sound, m.nextEpoch, m.ring
	m.transition(StateHolding)
	if !m.cfg.Durable {
		m.sendHold(inMemory, fx)
	}
	m.start()
	m.commit()
}

// own describes the log of this replica, with the family that the other replicas know.
func (m *Machine) own() *logSummary {
	e := m.logSummary()
	e.lineage = e.lineage.before(e.length)
	e.lineage.family = e.epoch
	s := m.stateOf(m.cfg.Me)
	if s != nil {
		e.lineage.family = s.family()
	}
	return e
}

// hasBest reports whether the log of this replica begins with the best log. A damaged replica copies the log of
// another replica, unless an operator has chosen the damaged log.
func (m *Machine) hasBest() bool {
	if m.best.length == 0 {
		return true
	}
	return m.lastTerm == m.best.lastTerm && m.log.length >= m.best.length && m.base() <= m.best.length &&
		(m.health != Damaged || m.donor == m.cfg.Me)
}

// clear forgets the log. It returns the position of its first entry.
func (m *Machine) clear() (base data.Position) {
	base = m.base()
	m.committed, m.content, m.cleared = 0, content{}, m.version+1
	return base
}

// install replaces the log by the snapshot of another replica. Its entries are committed, because they were applied.
func (m *Machine) install(s *Snapshot) {
	if m.checks {
		s.Lineage = m.best.lineage.before(m.best.length)
		for p := m.best.length; p < s.At; p++ {
			s.Lineage.note(p, m.waiting.at(p-m.best.length))
		}
		s.Lineage = s.Lineage.before(s.At)
		s.Lineage.family = m.family
	}
	m.content, m.committed = contentOf(s), max(m.committed, s.At)
}

// replace keeps the log up to position p, and continues it with next.
func (m *Machine) replace(p data.Position, next log) {
	if p < m.committed || next.length < m.committed {
		panic("replica: a committed entry would be lost")
	}
	m.cut(p)
	for e := range next.from(next.base) {
		m.append(e)
	}
}

// keeps returns how much of its log this replica can keep. ok is false if the best log may have another beginning.
func (m *Machine) keeps() (length data.Position, ok bool) {
	switch own := m.logSummary(); {
	case m.epoch != m.nextEpoch || m.health == Damaged || m.committed > m.best.length:
		return 0, false
	case m.lastTerm == m.best.lastTerm:
		return m.log.length, true
	case m.checks && own.shared(&m.best) < m.committed: // the logs cannot be compared
		return 0, false
	}
	return m.committed, true
}

// want asks another replica for entries.
func (m *Machine) want(fx *Effects) {
	if !m.requested {
		from, ok := m.keeps()
		m.requested, m.anew, m.copied = true, !ok, newLog(from)
	}
	donor := m.donor
	if donor == "" {
		var donors []string
		for i := range m.states {
			s := &m.states[i]
			if s.votes && s.health != Damaged && s.compare(&m.best) == 0 {
				donors = append(donors, s.name)
			}
		}
		donor = donors[slices.Index(m.members, m.cfg.Me)%len(donors)]
	}
	b := appendTransfer(nil, kindWant, m.ring, m.copied.length, donor)
	at, offset := data.Position(0), 0
	if m.parts != nil {
		at, offset = m.parts.At, m.parts.Length
	}
	fx.send(evs.Agreed, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(at)), uint64(offset)))
}

// give sends entries of the best log to a replica that lacks them.
func (m *Machine) give(to string, p *message, fx *Effects) {
	if p.to != m.cfg.Me || !m.isInTerm() || p.from > m.best.length {
		return
	}
	if p.from < m.base() {
		m.giveSnapshot(to, p, fx)
		return
	}
	b := appendTransfer(nil, kindCopy, m.ring, p.from, to)
	for q := p.from; q < m.best.length && len(b) < m.cfg.PartBytes; q++ {
		e := m.log.at(q)
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(e))), e...)
	}
	fx.send(evs.Agreed, b)
}

func (m *Machine) takeCopy(p *message, fx *Effects) {
	if p.to != m.cfg.Me || m.state != StateCopying || p.from != m.copied.length {
		return
	}
	r := newReader(p.entries)
	for len(r.Rest) > 0 {
		e := r.Take(int(r.Uint32()))
		if len(e) == 0 {
			return
		}
		m.copied.append(e)
	}
	m.adopt(fx)
}
