// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
)

// A read must see each update that has ended before it began. Such an update was Safe, so this daemon has received it,
// unless a newer configuration has committed it. There are two ways to exclude that, and neither relies on clocks:
//
//   - With evs.FeatureDirect, the replica asks other voters whether they are still in this configuration. A newer one
//     needs a voter of each majority.
//   - The replica sends a Safe message. Every member has it when it is delivered before the signal, so none was in a
//     newer configuration when the read began. The message is no entry of the log, so no disk writes it.

// ReadIndexResult says which entries a read must see. They may not be committed yet.
type ReadIndexResult struct {
	ID       uint64        // of the call of ReadIndex
	Position data.Position // the read must see all entries before it
}

// questions are the direct questions of this replica in the present configuration.
type questions struct {
	directReads bool              // all members answer them
	asked       uint64            // number of the last question
	late        uint64            // number of the last question whose answer was late
	confirmed   map[string]uint64 // by member: the last question that it has answered
	pending     []question        // in the order of their numbers
}

type question struct {
	id, number uint64
	mark       uint64        // messages that the daemon had received when it asked
	orderAt    time.Duration // when the Safe message follows, because a datagram may be lost; zero: it is sent
}

// ReadIndex asks which entries a read must see that has begun before this call. received counts messages as in Read.
// Effects.ReadIndexes has the answer later. If the configuration ends before that, there is no answer, and the owner
// must ask again.
func (m *Machine) ReadIndex(now time.Duration, id, received uint64, fx *Effects) {
	if m.state != StateStarted {
		return
	}
	if !m.mayReadDirectly() {
		m.orderReadIndex(id, fx)
		return
	}
	m.asked++
	m.pending = append(m.pending, question{id, m.asked, received, now + max(m.retransmit, 1)})
	// The next voters in the ring are probably near. Those that are silent after a late question may stay silent.
	list, me := m.voters(), slices.Index(m.members, m.cfg.Me)
	for i, missing := 0, list.need(); i < len(m.members) && missing > 0; i++ {
		to := (me + i) % len(m.members)
		k := slices.IndexFunc(list.Voters, func(v Voter) bool { return v.Name == m.members[to] })
		if k < 0 || !m.holds(list.Voters[k]) {
			continue
		}
		if to == me || m.confirmed[m.members[to]] >= m.late {
			missing--
		}
		if to != me {
			m.sendDirect(to, evs.VerbAsk, m.asked, fx)
		}
	}
}

// mayReadDirectly reports whether a majority of the voters can confirm a read. Such a read waits for all delivered
// updates. With failing disks, these may never commit.
func (m *Machine) mayReadDirectly() bool {
	return m.directReads && m.state == StateStarted && m.Agreed() && len(m.failingDisks) == 0
}

// takeConfirm notes that a member was in this configuration after a question, and so after all earlier ones.
func (m *Machine) takeConfirm(from string, number uint64) {
	if m.confirmed == nil {
		m.confirmed = map[string]uint64{}
	}
	m.confirmed[from] = max(m.confirmed[from], number)
}

// answerQuestions answers the reads that a majority has confirmed, once the daemon has delivered their messages. These
// messages have each list of voters that was committed when the read began.
func (m *Machine) answerQuestions(delivered uint64, fx *Effects) {
	if len(m.pending) == 0 || !m.mayReadDirectly() {
		return
	}
	n := 0
	for ; n < len(m.pending) && m.pending[n].mark <= delivered && m.isConfirmed(m.pending[n].number); n++ {
		fx.ReadIndexes = append(fx.ReadIndexes, ReadIndexResult{m.pending[n].id, m.Delivered()})
	}
	m.pending = slices.Delete(m.pending, 0, n)
}

func (m *Machine) isConfirmed(number uint64) bool {
	return m.voters().majority(func(v Voter) bool {
		return (v.Name == m.cfg.Me || m.confirmed[v.Name] >= number) && m.holds(v)
	})
}

// orderLateQuestions sends the Safe message for questions whose answers are late. The first answer counts.
func (m *Machine) orderLateQuestions(fx *Effects) {
	for i := range m.pending {
		q := &m.pending[i]
		if q.orderAt != 0 && q.orderAt <= m.now {
			q.orderAt, m.late = 0, q.number
			m.orderReadIndex(q.id, fx)
		}
	}
}

func (m *Machine) orderReadIndex(id uint64, fx *Effects) {
	fx.send(evs.Safe, binary.BigEndian.AppendUint64(appendHead(nil, kindReadIndex, m.ring), id))
}

func (m *Machine) takeReadIndex(from string, id uint64, fx *Effects) {
	if from != m.cfg.Me {
		return
	}
	m.pending = slices.DeleteFunc(m.pending, func(q question) bool { return q.id == id && q.orderAt == 0 })
	if m.state == StateStarted {
		fx.ReadIndexes = append(fx.ReadIndexes, ReadIndexResult{id, m.committedAnywhere()})
	}
}

// committedAnywhere bounds the position that any replica had committed before the present message was sent. Ordered
// holds come before that message. Direct holds can be missing here, except those of a voter with a disk error: it
// repeats its hold before it reports the error.
func (m *Machine) committedAnywhere() data.Position {
	if !m.directHolds {
		return m.committed
	}
	possible := func(h holder) data.Position {
		if m.isFailing(h.Name) {
			return h.through
		}
		return m.Delivered()
	}
	// Each list of voters has committed only entries before the next list.
	most, end := m.committed, m.Delivered()
	for _, list := range slices.Backward(m.lists) {
		most, end = max(most, min(m.majorityOf(list, possible), end)), list.Since-1
	}
	return most
}
