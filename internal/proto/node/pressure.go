// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/session"
)

// What sessions that read too slowly may cost, unless Config says otherwise.
const (
	// DefaultSessionStall is long enough for a client that reads slowly on a busy machine, and short compared with an
	// operator's reaction. The hard bounds apply meanwhile.
	DefaultSessionStall = 10 * time.Second
	// DefaultSessionWait is how long the others wait for one member under PolicyBlock.
	DefaultSessionWait = 10 * time.Second
	// leastQueueMemory holds one delivery of the largest size, and the chunk that is being filled.
	leastQueueMemory = 256 << 10
	// A session over its budget may send one such portion in each such time: 3 MiB a second. Otherwise a client that
	// fills its own queue and does not read would make the daemon carry all that memory can take, at full speed
	// (GRP-17).
	slowInputBytes = 32 << 10
	slowInputTime  = 10 * time.Millisecond
	// largeReadTime delays the warning after a message that exceeds the budget by itself, because such a message also
	// fills the queue of the fastest reader. The limits apply at once.
	largeReadTime = 2 * time.Second
)

// PressureStats counts what slow readers caused.
type PressureStats struct {
	Memory  int           // bytes that wait for clients, each counted once for all its clients
	Over    int           // sessions over their budgets
	Overs   uint64        // how often a session went over its budget
	Dropped uint64        // Unreliable messages left out for a session (PolicyDrop)
	Blocked bool          // all senders wait for a slow session (PolicyBlock)
	Waits   uint64        // how often all senders had to wait
	Waited  time.Duration // how long, all together; a wait counts when it ends
}

// validatePressure checks the fields for slow clients.
func (c *Config) validatePressure() error {
	var errs []error
	bad := func(is bool, text string, args ...any) {
		if is {
			errs = append(errs, fmt.Errorf(text, args...))
		}
	}
	bad(c.SessionBytes < 0, "limit of %d bytes for a client's queue: must not be negative", c.SessionBytes)
	bad(c.SessionHardBytes < c.SessionBytes, "hard limit of %d bytes for a client's queue: must be at least its limit, %d", c.SessionHardBytes, c.SessionBytes)
	bad(c.QueueMemory < leastQueueMemory, "limit of %d bytes for all clients' queues: must be at least %d", c.QueueMemory, leastQueueMemory)
	bad(c.SessionStall < 0 || c.SessionWait < 0, "slow-client-stall %v, slow-client-wait %v: must not be negative", c.SessionStall, c.SessionWait)
	bad(!c.SlowPolicy.Known(), "unknown policy for slow clients: %v", c.SlowPolicy)
	return errors.Join(errs...)
}

// queued handles a new message of size bytes in c's queue. From here on the client's progress counts, and the queue may
// exceed its budget.
//
//	over its budget                            no message is lost, and its own input is slowed down;
//	                                           PolicyBlock: all senders wait; PolicyDrop: no Unreliable messages
//	... and no progress for SessionStall       it ends: ReasonStalled
//	... for SessionWait, under PolicyBlock     it ends: ReasonWaited
//	at its hard bound                          it ends: ReasonSlowBytes (deliver)
//	all together at QueueMemory                the session that is furthest behind ends: ReasonCrowded (relieve)
//	at half its budget                         it has caught up: all limits end
func (m *Machine) queued(now time.Duration, c *conn, size int, fx *Effects) {
	if c.over || !c.queue.Over() {
		return
	}
	c.over, c.overSince, c.leftOut, c.inputAt = true, now, 0, now
	m.pressure.Over++
	m.pressure.Overs++
	if m.blocking() && m.pressure.Over == 1 {
		m.blockedSince = now
		m.pressure.Waits++
	}
	c.isReported = false
	if size <= m.cfg.SessionBytes {
		m.reportSlow(c, fx)
	}
	m.arm(c, m.overDeadline(c))
}

// reportSlow logs that a session is over its budget.
func (m *Machine) reportSlow(c *conn, fx *Effects) {
	c.isReported = true
	m.slowNote(fx, evs.TopicSlow, evs.Warn, "client is reading too slowly: its queue is over its limit"+
		advice.QueueLimit.For(m.cfg.Reader), c, evs.Attr{Key: "policy", Value: m.cfg.SlowPolicy.String()},
		evs.Attr{Key: "bytes", Value: c.queue.Bytes()})
}

// blocking reports whether others wait for a session that is over its budget.
func (m *Machine) blocking() bool {
	return m.cfg.SlowPolicy == session.PolicyBlock && m.pressure.Over > 0
}

// overDeadline is when a session that is over its budget must be reported or end, as things are.
func (m *Machine) overDeadline(c *conn) time.Duration {
	at := c.moved + m.cfg.SessionStall
	if !c.isReported {
		at = min(at, c.overSince+largeReadTime)
	}
	if m.cfg.SlowPolicy == session.PolicyBlock {
		at = min(at, c.overSince+m.cfg.SessionWait)
	}
	return at
}

// lateTimer is the delay of a timer that shows that the daemon itself did not run. Then missing progress is not the
// client's fault.
const lateTimer = 250 * time.Millisecond

// advanceOver checks a session over its budget when its timer has fired. due is when the timer should have fired.
func (m *Machine) advanceOver(now, due time.Duration, c *conn, fx *Effects) {
	if now-due >= lateTimer && due >= c.overSince {
		c.moved = max(c.moved, now-m.cfg.SessionStall/2)
		c.overSince = max(c.overSince, now-m.cfg.SessionWait/2)
	}
	if !c.isReported && now-c.overSince >= largeReadTime {
		m.reportSlow(c, fx)
	}
	why := session.Running
	switch {
	case now-c.moved >= m.cfg.SessionStall:
		why = session.ReasonStalled
	case m.cfg.SlowPolicy == session.PolicyBlock && now-c.overSince >= m.cfg.SessionWait:
		why = session.ReasonWaited
	default:
		m.arm(c, m.overDeadline(c))
		if c.paced(now) {
			m.arm(c, c.inputAt)
		}
		return
	}
	m.dismiss(now, c, why, fx)
}

// roomNow returns how many bytes of frames the node accepts from c at this moment, with regard to c's pace.
func (m *Machine) roomNow(now time.Duration, c *conn) int {
	switch {
	case c.paced(now) && c.inputAt-now >= slowInputTime: // a whole portion: a smaller one does not delay the next input
		return 0
	case c.over:
		return min(m.room(c), slowInputBytes)
	}
	return m.room(c)
}

// paced reports whether c is over its budget and has sent more than its pace allows.
func (c *conn) paced(now time.Duration) bool { return c.over && now < c.inputAt }

// pace notes that n bytes of c's input were taken: while c is over its budget they keep its next ones waiting.
func (m *Machine) pace(now time.Duration, c *conn, n int) {
	if c.over && n > 0 {
		c.inputAt = max(c.inputAt, now) + slowInputTime*time.Duration(n)/slowInputBytes
		m.arm(c, c.inputAt)
	}
}

// progress notes that a peer took bytes.
func (m *Machine) progress(now time.Duration, c *conn, fx *Effects) {
	c.moved = now
	if c.over && c.queue.CaughtUp() {
		if c.isReported {
			m.slowNote(fx, evs.TopicCaughtUp, evs.Info, "client has caught up: its queue is below its limit again", c,
				evs.Attr{Key: "after", Value: now - c.overSince}, evs.Attr{Key: "dropped", Value: c.leftOut})
		}
		m.notOver(now, c)
		m.throttle()
		m.resume(now, fx)
	}
}

// notOver ends the limits of a session that has caught up, for itself and for others.
func (m *Machine) notOver(now time.Duration, c *conn) {
	if !c.over {
		return
	}
	blocked := m.blocking()
	c.over = false
	m.pressure.Over--
	if blocked && !m.blocking() {
		m.pressure.Waited += now - m.blockedSince
	}
}

// leaveOut reports whether a message is not for c, because c is slow and it may be lost.
func (m *Machine) leaveOut(c *conn, service evs.Service, fx *Effects) bool {
	if !c.over || service != evs.Unreliable || m.cfg.SlowPolicy != session.PolicyDrop {
		return false
	}
	if !c.isReported { // a loss must not wait for largeReadTime
		m.reportSlow(c, fx)
	}
	c.leftOut++
	c.dropped++
	m.pressure.Dropped++
	return true
}

// throttle makes the other daemons wait while this one cannot keep up, because of a slow client, or of many messages
// after a change of many groups. Group states must pass, or the exchange would never end.
func (m *Machine) throttle() {
	m.order.Throttle(m.blocking() && !m.groups.Exchanging() || m.groups.Lags())
}

// relieve ends sessions until the memory of all queues is within its bound. The queue of an ended session is released
// like any other.
func (m *Machine) relieve(now time.Duration, fx *Effects) {
	for m.pool.Charged() > m.queueMemory() {
		worst := m.furthestBehind()
		if worst == nil {
			return
		}
		if worst.closing {
			m.forget(worst)
			continue
		}
		m.dismiss(now, worst, session.ReasonCrowded, fx)
	}
}

// furthestBehind returns the session to end first, or nil if all queues are empty. Long queues have the oldest and the
// least shared messages. Among the longest queues, it chooses the one that has waited longest for its client. Length
// alone would mislead: a client that reads may just have received a large message.
func (m *Machine) furthestBehind() (worst *conn) {
	longest := 0
	for _, c := range m.conns {
		longest = max(longest, c.queue.Bytes())
	}
	isWorse := func(c *conn) bool {
		bySize := cmp.Compare(c.queue.Bytes(), worst.queue.Bytes())
		return cmp.Or(cmp.Compare(worst.moved, c.moved), bySize, cmp.Compare(worst.id, c.id)) > 0
	}
	for _, c := range m.conns { // in any order: the choice is by time, size and number
		isLong := c.queue.Bytes() > longest/3
		if isLong && (worst == nil || isWorse(c)) {
			worst = c
		}
	}
	return worst
}

func (m *Machine) slowNote(fx *Effects, topic evs.Topic, level evs.Level, text string, c *conn, attrs ...evs.Attr) {
	fx.Notes = append(fx.Notes, evs.Note{Topic: topic, Level: level, Text: text, Attrs: append([]evs.Attr{{Key: "session", Value: c.session.Info().Private}}, attrs...)})
}

// checkPressure states what holds between inputs.
func (m *Machine) checkPressure() error {
	over := 0
	for _, c := range m.conns {
		if err := c.queue.CheckInvariants(); err != nil {
			return fmt.Errorf("session %d: %w", c.id, err)
		}
		switch {
		case c.over && (c.closing || c.queue.CaughtUp()):
			return fmt.Errorf("session %d counts as over its budget with %d bytes waiting (closing: %t)", c.id, c.queue.Bytes(), c.closing)
		case c.over && c.timer == 0:
			return fmt.Errorf("session %d is over its budget and nothing ends that (GRP-17)", c.id)
		case !c.over && !c.closing && c.queue.Over():
			return fmt.Errorf("session %d is over its budget with %d bytes, unnoticed", c.id, c.queue.Bytes())
		case c.over:
			over++
		}
	}
	if over != m.pressure.Over {
		return fmt.Errorf("%d sessions are over their budgets, %d counted", over, m.pressure.Over)
	}
	return nil
}
