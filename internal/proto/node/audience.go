// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/detect"
)

// manyGroups make a membership change take several milliseconds, so that a short exclusion gains little.
const manyGroups = 2000

// audience counts the sessions that would notice a roll call's verdict.
type audience struct {
	messaging int // sessions that use groups or messages
	grouping  int // those of them that have joined a group or sent a message
	primary   int // sessions that ask for the primary mark
	told      detect.Audience
}

// countSession counts an accepted session. Each one that does not ask for replicated data may wait for messages.
func (m *Machine) countSession(c *conn) {
	if !c.data {
		m.countMessaging(c)
	}
	if wantsPrimary(c) {
		m.audience.primary++
	}
}

// countMessaging counts a session that uses groups or messages.
func (m *Machine) countMessaging(c *conn) {
	if !c.messaging {
		c.messaging = true
		m.audience.messaging++
	}
}

// countGrouping counts a session that joins a group or sends a message.
func (m *Machine) countGrouping(c *conn) {
	if !c.grouping {
		c.grouping = true
		m.audience.grouping++
		m.countMessaging(c)
	}
}

// uncountSession follows the end of an accepted session.
func (m *Machine) uncountSession(c *conn) {
	if c.grouping {
		m.audience.grouping--
	}
	if c.messaging {
		m.audience.messaging--
	}
	if wantsPrimary(c) {
		m.audience.primary--
	}
}

// tellAudience tells the order when the audience changes.
func (m *Machine) tellAudience(now time.Duration) {
	a := &m.audience
	present := detect.Audience{OfThis: a.messaging > 0, OfAny: a.primary > 0 || m.groups.Count() > manyGroups}
	present.UsesGroups = a.grouping > 0
	if present != a.told {
		a.told = present
		m.order.SetAudience(now, present, &m.ofx)
	}
}

// AllowsRollCall reports whether the configuration allows roll calls. If not, the host need not call HandleBusy.
func (m *Machine) AllowsRollCall() bool { return m.order.AllowsRollCall() }

// HandleBusy reports that the daemon's process does work that can delay its loop. Roll calls then wait longer.
func (m *Machine) HandleBusy(now time.Duration, fx *Effects) {
	m.begin()
	m.order.HandleBusy(now, &m.ofx)
	m.finish(now, fx)
}

// HandleSlow reports that the daemon's loop waits so long for Go's scheduler that it slows the ring. The host repeats
// the call while that lasts.
func (m *Machine) HandleSlow(now time.Duration, fx *Effects) {
	m.begin()
	m.order.HandleSlow(now, &m.ofx)
	m.finish(now, fx)
}
