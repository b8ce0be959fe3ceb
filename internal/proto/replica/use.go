// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"time"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/update"
)

// An operator can choose other data while this replica is away. So the replica stores when users last changed its data,
// and which choice that data has resisted. Package choice decides by both.

// commitDelay is how long the disk may lack the fact that a user's update has committed. Usually the next update's
// write carries it.
const commitDelay = time.Second

// lastUse is the time of the last update of a user.
type lastUse struct {
	at        uint64          // see Protection.UsedAt
	through   update.Position // content.usedThrough at that time
	committed update.Position // at the last HandleClock

	storeAt time.Duration   // when the disk must learn that updates have committed; zero: none has since the last time
	due     update.Position // the disk must say that the entries before this position are committed
}

// HandleClock takes the wall clock in microseconds. The owner calls it after each input, before it calls Since.
//
// An update that is not committed can commit at any moment of a term, so its time follows the clock until then. A log
// without a stored time gets the time of the first call.
func (m *Machine) HandleClock(now time.Duration, clock uint64) {
	u, through := &m.use, m.usedThrough()
	wasOpen := through > u.committed
	if u.at == 0 || through != u.through || (wasOpen && m.state.isInTerm()) {
		u.at = clock
	}
	u.through = through
	u.committed = m.committed
	if wasOpen && through <= m.committed && m.cfg.Durable {
		u.storeAt = now + commitDelay
	}
}

// advanceUse lets the next write say that the last update of a user has committed, if it is time. A restarted daemon
// applies only committed entries, so an export of its own data would lack that update.
func (m *Machine) advanceUse(now time.Duration) {
	if m.use.storeAt != 0 && now >= m.use.storeAt {
		m.use.storeAt = 0
		m.use.due = m.use.through
	}
}

// isStale reports whether the disk lacks facts of this file, although it has all entries.
func (m *Machine) isStale(mark *Mark) bool {
	hasCommittedLate := mark.usedAt != 0 && m.use.at > mark.usedAt+choice.ClockMargin/2
	hasNewRecord := m.resisted != mark.resisted || m.aside != mark.aside
	return hasCommittedLate || hasNewRecord || m.hasSettledThirdVoter(mark) || min(m.use.due, m.committed) > mark.committed
}

// IsUsed reports whether the log may have an update of a user, as of the last HandleClock.
func (m *Machine) IsUsed() bool { return m.use.through > 0 }

// protection returns the facts for the present log.
func (m *Machine) protection() Protection {
	p := Protection{Resisted: m.resisted, Aside: m.aside}
	if m.use.through == m.usedThrough() {
		p.UsedAt = m.use.at
	}
	return p
}

// restoreProtection takes the stored facts. A damaged log may have lost later updates than its time shows.
func (m *Machine) restoreProtection(p Protection) {
	m.resisted = p.Resisted
	m.aside = p.Aside && m.votes
	if m.health != Damaged {
		m.use = lastUse{at: p.UsedAt, through: m.usedThrough(), committed: m.committed}
	}
}
