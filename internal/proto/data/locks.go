// SPDX-License-Identifier: Apache-2.0

package data

import (
	"strings"

	"evensong/internal/proto/update"
)

// A lock is a map with an entry for its holder, and one for each waiter. The state counts them as they change, so that
// metrics need not read the data. The counts are no part of a snapshot.

// Locks counts the locks of all spaces.
type Locks struct {
	Held    int
	Waiters int
}

// Locks returns the number of locks that programs hold, and of the programs' requests that wait for one.
func (s *State) Locks() Locks { return s.locks }

// Elections is Locks for elections: the leaders, and the candidates that wait.
func (s *State) Elections() Locks { return s.elections }

func newObject(name string, kind update.Kind) *object {
	return &object{name: name, kind: kind, hasHolder: kind == update.Map && update.HasHolder(name)}
}

// add adds a lock with so many entries. With sign -1, it removes the lock.
func (l *Locks) add(entries, sign int) {
	if entries > 0 {
		l.Held += sign
		l.Waiters += sign * (entries - 1)
	}
}

// countLock updates the counts after an object has changed. For a log, it notes the change.
func (s *State) countLock(o *object) {
	s.diskLogs.touch(o)
	if o.hasHolder {
		counts := o.countIn(&s.locks, &s.elections)
		counts.add(int(o.counted), -1)
		counts.add(o.entries.Len(), 1)
		o.counted = int32(o.entries.Len())
	}
}

// countIn chooses the counts for an object with a holder.
func (o *object) countIn(locks, elections *Locks) *Locks {
	if strings.HasPrefix(o.name, update.LockPrefix) {
		return locks
	}
	return elections
}
