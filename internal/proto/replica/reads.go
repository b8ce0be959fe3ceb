// SPDX-License-Identifier: Apache-2.0

package replica

import "time"

// Read begins a latest read. It returns false if this daemon has no lease; then the owner must read through the order.
// received counts the messages of this configuration that the daemon has received without a gap, delivered or not.
// HandleDelivered answers the read in Effects.Reads. Leases cost ticks only while there are reads.
func (m *Machine) Read(now time.Duration, r Read, received uint64, fx *Effects) bool {
	return m.lease.read(now, r, received, &m.content, fx)
}

// ReadIndex asks which entries a read must see that has begun before this call. received counts messages as in Read.
// Effects.ReadIndexes has the answer later. If the configuration ends before that, there is no answer, and the owner
// must ask again.
func (m *Machine) ReadIndex(now time.Duration, id, received uint64, fx *Effects) {
	if m.state == StateStarted {
		m.questions.begin(now, question{id: id, horizon: horizon{mark: received}}, m.electorate(), fx)
	}
}

// Ask begins a read with a question of its own. It returns false if the owner must use ReadIndex. received counts
// messages as in Read. Effects.Reads answers the read once. Before that, Effects.Confirmed may report that no newer
// configuration had committed an update when the read began.
func (m *Machine) Ask(now time.Duration, r Read, received uint64, fx *Effects) bool {
	return m.questions.read(now, r, received, m.electorate(), fx)
}

func (m *Machine) electorate() electorate {
	return electorate{m.voters(), m.holders, m.Agreed(), len(m.failingDisks) > 0}
}

// HandlePreviewed reports that the replica has got all messages up to seen, by HandleMessage or HandleReceived. Reads
// then do not wait for the delivery of ticks, or of other messages without an entry. HandleDelivered must follow.
func (m *Machine) HandlePreviewed(seen uint64) {
	m.lease.locate(seen, m.log.length)
	m.questions.locate(seen, m.log.length)
}

// HandleDelivered reports that the replica has all messages of this configuration up to a number, as Read counts them.
// The owner also calls it after ReadIndex and HandleDirect.
func (m *Machine) HandleDelivered(through uint64, fx *Effects) {
	if len(m.lease.reads) > 0 {
		m.lease.answer(through, m.Delivered(), fx)
	}
	if len(m.questions.pending) > 0 {
		m.questions.answer(through, m.Delivered(), m.electorate(), fx)
	}
}

// Reading reports whether reads wait for HandleDelivered.
func (m *Machine) Reading() bool { return len(m.lease.reads)+len(m.questions.pending) > 0 }

// Page tells programs on this host whether their own copies are new enough for a latest read.
type Page struct {
	Until    time.Duration // end of the lease, on the clock of this daemon; zero: there is no lease
	Epoch    uint64        // an update.Epoch, as the page has it; zero: the page says nothing
	Position uint64        // the copy must have all updates before this position
}

// NoPosition is the position while the daemon has received messages that the replica has not seen yet.
const NoPosition = 1<<64 - 1

// Page returns the present page. received counts messages as in Read. The replica has got all messages up to seen, by
// HandleMessage or HandleReceived.
//
// The owner must show the page to programs after each input, before it sends anything. Its packets acknowledge messages
// to other daemons, which may then let an update commit. From then on, the page must cover this update.
//
// If the daemon is paused or crashes, the page stays valid until the lease ends.
func (m *Machine) Page(now time.Duration, received, seen uint64) Page {
	if !m.HasPage(now) {
		return Page{}
	}
	p := Page{Epoch: uint64(m.Epoch()), Position: uint64(m.log.length)}
	if now < m.lease.until {
		p.Until = min(m.lease.until, m.lease.activeUntil)
	}
	if seen < received {
		p.Position = NoPosition
	}
	return p
}

// HasPage reports whether programs need the positions of the page: for a lease, or for their questions.
func (m *Machine) HasPage(now time.Duration) bool {
	return m.state == StateStarted && (now < m.lease.until || now < m.questions.askingUntil)
}
