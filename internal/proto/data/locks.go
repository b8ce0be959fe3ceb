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

func newObject(name string, kind update.Kind) *object {
	return &object{name: name, kind: kind, isLock: kind == update.Map && strings.HasPrefix(name, update.LockPrefix)}
}

// add adds a lock with so many entries. With sign -1, it removes the lock.
func (l *Locks) add(entries, sign int) {
	if entries > 0 {
		l.Held += sign
		l.Waiters += sign * (entries - 1)
	}
}

// countLock updates the counts after an object has changed.
func (s *State) countLock(o *object) {
	if o.isLock {
		s.locks.add(int(o.counted), -1)
		s.locks.add(o.entries.count, 1)
		o.counted = int32(o.entries.count)
	}
}
