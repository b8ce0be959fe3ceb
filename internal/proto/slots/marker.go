// SPDX-License-Identifier: Apache-2.0

package slots

import (
	"math/rand/v2"

	"evensong/internal/proto/update"
)

// A Marker follows the log of a daemon, and marks the slots of its updates. It marks only spaces that have a reader.
// The zero value has no reader. Methods must not be called concurrently.
//
// A program learns late that its session has ended, or that its space has another secret. It then looks at slots that
// the daemon does not mark. So each such change lifts the floor above all positions that the program can have seen.
type Marker struct {
	readers map[uint64]*space // by connection
	spaces  map[string]*space

	floor    uint64          // zero: the marker is stopped
	next     update.Position // of the first entry that is not marked
	forecast update.Forecast

	// The last marked object is cached, because consecutive updates usually change the same one.
	space  *space
	name   string
	object Object
}

// space is a space with readers.
type space struct {
	name    string
	secret  Secret
	readers int
}

// A Mark gives a slot a new position, as programs count it.
type Mark struct {
	Slot     Slot
	Position uint64
}

// Effects are the changes of the page. The owner empties Marks, and keeps Floor.
type Effects struct {
	Floor uint64 // zero: the slots say nothing
	Marks []Mark // in order
}

// Log is the log of a replica.
type Log interface {
	Len() update.Position
	Update(update.Position) []byte // nil: the entry is no update
}

// AddReader returns the secret of a space for a connection that may read it. A connection reads only one space.
func (m *Marker) AddReader(conn uint64, name string, rnd *rand.Rand) Secret {
	if sp := m.readers[conn]; sp != nil {
		return sp.secret
	}
	if m.readers == nil {
		m.readers = map[uint64]*space{}
		m.spaces = map[string]*space{}
	}
	sp := m.spaces[name]
	if sp == nil {
		sp = &space{name: name, secret: Secret{rnd.Uint64(), rnd.Uint64() | 1}}
		m.spaces[name] = sp
	}
	sp.readers++
	m.readers[conn] = sp
	m.Stop() // the page may be new, or lack the earlier updates of this space
	return sp.secret
}

// RemoveReader forgets a connection, if it is a reader. The secret of a space ends with its last reader.
func (m *Marker) RemoveReader(conn uint64) {
	sp := m.readers[conn]
	if sp == nil {
		return
	}
	delete(m.readers, conn)
	sp.readers--
	if sp.readers == 0 {
		delete(m.spaces, sp.name)
		m.Stop()
	}
}

// HasReaders reports whether there are slots to mark.
func (m *Marker) HasReaders() bool { return len(m.readers) > 0 }

// Stop makes the next Follow skip all earlier entries, and lift the floor above them.
func (m *Marker) Stop() { m.floor = 0 }

// Follow marks the new entries of the log. Programs count positions higher by skipped. The owner must call Stop before
// that number changes, and before the log is cut or replaced.
func (m *Marker) Follow(log Log, skipped uint64, fx *Effects) {
	end := log.Len()
	if m.floor == 0 {
		*m = Marker{readers: m.readers, spaces: m.spaces, floor: uint64(end) + skipped + 1, next: end}
	}
	for m.next < end {
		targets, isBounded := m.forecast.Targets(log.Update(m.next))
		m.next++
		position := uint64(m.next) + skipped
		if !isBounded {
			m.floor = position
		}
		for i := range targets {
			m.mark(&targets[i], position, fx)
		}
	}
	fx.Floor = m.floor
}

// mark marks the slots of one target.
func (m *Marker) mark(t *update.Target, position uint64, fx *Effects) {
	sp := m.space
	if sp == nil || sp.name != string(t.Space) {
		sp = m.spaces[string(t.Space)]
	}
	key := t.Key
	switch {
	case sp == nil:
		return
	case sp.name == update.StoreSpace:
		key = nil
	case len(t.Object) == 0:
		m.floor = position
		return
	}
	if sp != m.space || m.name != string(t.Object) {
		m.space = sp
		m.name = string(t.Object)
		m.object = sp.secret.Object(sp.name, m.name)
	}
	if n := len(fx.Marks); n > 0 && fx.Marks[n-1].Slot == m.object.any {
		fx.Marks = fx.Marks[:n-1] // one mark serves a run of updates
	}
	fx.Marks = append(fx.Marks, Mark{m.object.written(key), position}, Mark{m.object.any, position})
}
