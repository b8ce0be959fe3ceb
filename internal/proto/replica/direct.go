// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// An update on disk waits for the token only once:
//
//   - A replica appends an update when it arrives, so the disk writes while the update becomes stable. The update still
//     commits only after its delivery.
//   - A voter sends its hold, the acknowledgment of a write, in a datagram to each member. It repeats its newest hold
//     through the order a little later, because datagrams can be lost.
//
// A direct hold only raises the position of a voter whose first hold was ordered. So all replicas agree on the start of
// the term, and on disk errors. But they commit at different places in the order: see readindex.go.

// directMembers is the size of the largest configuration with direct holds. In a larger one, a datagram from each voter
// to each member costs more than the wait for the token.
const directMembers = 16

// holdRotations bounds how long direct holds postpone the ordered one. Each of them repairs the loss of the earlier
// ones, and between distant daemons an ordered hold takes the token away from a busy writer.
const holdRotations = 16

// Direct is a datagram for another replica.
type Direct struct {
	To int // index of a member, or ToAll
	evs.Direct
}

// ToAll stands for all other members.
const ToAll = -1

// directState is the state of early writes and direct holds in the present configuration.
type directState struct {
	directHolds bool            // the configuration uses early writes and direct holds
	early       update.Position // number of undelivered entries at the end of the log
	onDisk      update.Position // position of this replica's newest hold
	sentThrough update.Position // position of the newest hold that it has sent
	repeatAt    time.Duration   // when it sends the newest hold through the order; zero: it has done so
	repeatBy    time.Duration   // later direct holds postpone repeatAt up to this time
}

// SetRetransmit sets the time after which a direct datagram counts as lost.
func (m *Machine) SetRetransmit(d time.Duration) { m.retransmit = d }

// WritesEarly reports whether the disk needs HandleReceived. The owner may also call that while HasPage or Reading is
// true.
func (m *Machine) WritesEarly() bool { return m.directHolds && m.cfg.Durable && m.state.isInTerm() }

// HandleReceived takes a Safe message between replicas before its delivery. The owner passes these messages in their
// order, and skips none. After false, it must wait until that message is delivered.
func (m *Machine) HandleReceived(b []byte) bool {
	if len(b) < 2 || kind(b[1]) == kindList { // a list counts as soon as the log has it
		return false
	}
	if kind(b[1]) == kindUpdate {
		m.append(b[1:])
		m.early++
	}
	if kind(b[1]) == kindShared {
		m.receiveShared(b[2:])
	}
	return true
}

// Delivered is the position after the last entry that the order has delivered.
func (m *Machine) Delivered() update.Position { return m.log.length - m.early }

// HandleDirect takes a datagram of another replica.
func (m *Machine) HandleDirect(now time.Duration, d evs.Direct, fx *Effects) {
	if m.state.isEnded() || d.Ring != m.ring {
		return
	}
	m.now = now
	switch d.Verb {
	case evs.VerbHold:
		m.raiseHold(m.members[d.Sender], update.Position(d.Number))
		m.maybeTellHold(fx)
	case evs.VerbAsk:
		fx.sendDirect(m.ring, int(d.Sender), evs.VerbConfirm, d.Number)
	case evs.VerbConfirm:
		m.questions.takeConfirm(int(d.Sender), d.Number, m.electorate())
	}
}

func (fx *Effects) sendDirect(ring evs.RingID, to int, verb evs.Verb, number uint64) {
	fx.Directs = append(fx.Directs, Direct{to, evs.Direct{Ring: ring, Verb: verb, Number: number}})
}

// mayHoldDirectly reports whether the order has shown that this replica holds the log, and that its disk works.
func (m *Machine) mayHoldDirectly() bool {
	return m.directHolds && m.holders.has(m.voter(m.cfg.Me)) && !m.isFailing(m.cfg.Me) && m.errorsSent == 0
}

// holdDirectly acknowledges a write without the token.
func (m *Machine) holdDirectly(through update.Position, fx *Effects) {
	m.onDisk = through
	m.raiseHold(m.cfg.Me, through)
	if m.repeatAt == 0 {
		m.repeatAt = m.now + max(m.retransmit, 1)
		m.repeatBy = m.now + holdRotations*m.rotation()
	}
	m.maybeTellHold(fx)
}

// maybeTellHold sends the newest hold once the entries of the previous one have committed. So under load one datagram
// covers many writes.
func (m *Machine) maybeTellHold(fx *Effects) {
	if m.sentThrough < m.onDisk && m.sentThrough <= m.committed && len(m.members) > 1 {
		m.sentThrough = m.onDisk
		fx.sendDirect(m.ring, ToAll, evs.VerbHold, uint64(m.sentThrough))
		m.repeatAt = max(m.repeatAt, min(m.now+m.retransmit, m.repeatBy))
	}
}

// repeatHold sends the newest direct hold through the order, unless the order has it.
func (m *Machine) repeatHold(fx *Effects) {
	if m.repeatAt != 0 {
		m.sendHold(m.onDisk, fx)
	}
}

// raiseHold takes a direct hold.
func (m *Machine) raiseHold(from string, through update.Position) {
	i := slices.IndexFunc(m.holders, func(h holder) bool { return h.Name == from })
	if i >= 0 && through > m.holders[i].through {
		m.holders[i].through = through
		m.majorityLength = m.majorityHolds()
		m.commit()
	}
}

// committedAnywhere bounds the position that any replica had committed before the present message was sent. Ordered
// holds come before that message. Direct holds can be missing here, except those of a voter with a disk error: it
// repeats its hold before it reports the error. The result is zero unless updates commit.
func (m *Machine) committedAnywhere() update.Position {
	if m.state != StateStarted {
		return 0
	}
	if !m.directHolds && len(m.withoutStorage) == 0 { // all replicas commit at the same place in the order
		return m.committed
	}
	possible := func(h holder) update.Position {
		if !m.directHolds || m.isFailing(h.Name) {
			return h.through
		}
		return m.Delivered()
	}
	// Each list of voters has committed only entries before the next list.
	most, end := max(m.committed, min(m.quorumReaches(possible), m.Delivered())), m.voters().Since-1
	for _, list := range slices.Backward(m.lists[:len(m.lists)-1]) {
		most, end = max(most, min(m.majorityOf(list, possible), end)), list.Since-1
	}
	return most
}
