// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"slices"

	"evensong/internal/proto/data"
)

// PutEphemeral sets the value of a key for as long as this program runs. The entry is deleted when the program closes
// the space, crashes, or has no connection to the daemons for a lease: 3 s with default timers. So other programs see
// which ones run. The program renews its entries by itself.
//
// The entry survives the failure of a daemon, because the program connects to another one. A program that was cut off
// for longer puts its entries again when it is back, unless another program has set the key. Any later Put or Update of
// the key makes the entry an ordinary one. A program can have 10,000 ephemeral entries. To put many at once, use
// [Space.Transact].
func (m *Map[V]) PutEphemeral(ctx context.Context, key string, value V) error {
	op := m.put(put, key, value)
	op.makeEphemeral(op.value)
	return m.space.do(ctx, op)
}

// PutEphemeral is like Put, but the entry is deleted when this program ends. See [Map.PutEphemeral].
func (t TxMap[V]) PutEphemeral(key string, value V) { t.put(data.WriteEphemeral, key, value) }

// makeEphemeral makes an operation put an entry that ends with the program's session.
func (op *operation) makeEphemeral(value []byte) {
	op.verb, op.value, op.recreates = transact, nil, true
	op.writes = []data.Write{{Do: data.WriteEphemeral, Kind: data.Map, Object: op.name, Key: op.key, Value: value}}
}

// ephemeral is an entry that ends with the program's session.
type ephemeral struct {
	value   []byte
	version uint64
	lost    bool // it ended with an earlier session, and returns
}

// noteEphemerals notes which entries are ephemeral after an operation of this program. The caller holds the lock.
func (s *Space) noteEphemerals(op *operation) {
	if op.verb != transact {
		delete(s.ephemerals, place{op.name, op.key})
	}
	for _, w := range op.writes {
		p := place{w.Object, w.Key}
		if !op.recreates || w.Do != data.WriteEphemeral {
			delete(s.ephemerals, p)
			continue
		}
		s.ephemerals[p] = (ephemeral{value: w.Value, version: op.answer.version})
		if len(s.ephemerals) == 1 {
			s.sendKeepalive()
			s.startTicking()
		}
	}
}

// checkEphemerals compares the ephemeral entries with the copies, and recreates the lost ones whose keys are free.
// After a gap between two sessions, a missing entry has expired. Without a gap, it was deleted. The caller holds the
// lock.
func (s *Space) checkEphemerals(gap bool) {
	var writing map[place]bool
	needed := map[*object]bool{}
	for p, e := range s.ephemerals {
		o := s.copyOf(p.object)
		needed[o] = true
		if o.state != following {
			e.lost = e.lost || gap
			s.ephemerals[p] = e
			continue
		}
		s.view.RLock()
		version := o.contents.(atomicContents).version(p.key)
		s.view.RUnlock()
		if version == e.version {
			e.lost = false
			s.ephemerals[p] = e
			continue
		}
		if writing == nil {
			writing = s.underWay()
		}
		switch {
		case writing[p]:
		case version != 0 || !gap && !e.lost:
			delete(s.ephemerals, p)
		default:
			e.lost = true
			s.ephemerals[p] = e
			op := &operation{name: p.object, key: p.key, checks: []data.Check{{Kind: data.Map, Object: p.object, Key: p.key}}}
			op.makeEphemeral(e.value)
			op.since = s.tick
			s.submit(op)
		}
	}
	s.dropOwnCopies(needed)
}

// copyOf returns a copy of a map with ephemeral entries. If the program has closed the map, the space opens a copy of
// its own. The caller holds the lock.
func (s *Space) copyOf(name string) *object {
	for _, o := range s.named[name] {
		_, isMap := o.contents.(atomicContents)
		if isMap {
			return o
		}
	}
	o := &object{contents: newTable[struct{}](s.codec, &s.view), kind: data.Map, name: name}
	s.attach(o)
	s.ownCopies = append(s.ownCopies, o)
	return o
}

// dropOwnCopies ends the copies that copyOf has opened, except the needed ones. The caller holds the lock.
func (s *Space) dropOwnCopies(needed map[*object]bool) {
	s.ownCopies = slices.DeleteFunc(s.ownCopies, func(o *object) bool {
		if !needed[o] {
			s.stop(o, errClosed)
		}
		return !needed[o]
	})
}

// underWay returns the entries that operations of this program write. The caller holds the lock.
func (s *Space) underWay() map[place]bool {
	out := map[place]bool{}
	for _, ops := range [][]*operation{s.sent, s.waiting} {
		for _, op := range ops {
			out[place{op.name, op.key}] = true
			for _, w := range op.writes {
				out[place{w.Object, w.Key}] = true
			}
		}
	}
	return out
}
