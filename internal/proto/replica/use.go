// SPDX-License-Identifier: Apache-2.0

package replica

import "evensong/internal/proto/data"

// An operator can choose other data while this replica is away. The replica stores two facts, so that precedence.go can
// tell data that was dead during that choice from data that has gone on.

// Protection has these facts.
type Protection struct {
	// UsedAt is a time of this daemon's wall clock, in microseconds. No user's update in the log is later. Zero:
	// unknown.
	UsedAt uint64
	// Resisted is the newest choice that has met used data beside this daemon, and has not replaced it; zero: none.
	Resisted data.Epoch
}

// lastUse is the time of the last update of a user.
type lastUse struct {
	at        uint64        // see Protection.UsedAt
	through   data.Position // content.usedThrough at that time
	committed data.Position // at the last HandleClock
}

// HandleClock takes the wall clock in microseconds. The owner calls it after each input, before it calls Since.
//
// An update that is not committed can commit at any moment of a term, so its time follows the clock until then. A log
// without a stored time gets the time of the first call.
func (m *Machine) HandleClock(clock uint64) {
	through := m.usedThrough()
	mayCommit := m.isInTerm() && through > m.use.committed
	if m.use.at == 0 || through != m.use.through || mayCommit {
		m.use.at = clock
	}
	m.use.through = through
	m.use.committed = m.committed
}

// protection returns the facts for the present log.
func (m *Machine) protection() Protection {
	p := Protection{Resisted: m.resisted}
	if m.use.through == m.usedThrough() {
		p.UsedAt = m.use.at
	}
	return p
}

// restoreProtection takes the stored facts. A damaged log may have lost later updates than its time shows.
func (m *Machine) restoreProtection(p Protection) {
	m.resisted = p.Resisted
	if m.health != Damaged {
		m.use = lastUse{p.UsedAt, m.usedThrough(), m.committed}
	}
}
