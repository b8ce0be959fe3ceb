// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// PutEphemeral sets the value of a key for as long as this program runs. The entry is deleted when the program closes
// the space, crashes, or has no connection to the daemons for a lease: 3 s with default timers. So other programs see
// which ones run. The program renews its entries by itself.
//
// The entry survives the failure of a daemon, because the program connects to another one. A program that was cut off
// for longer puts its entries again when it is back, unless another program has set the key meanwhile.
//
// If another program replaces the entry with an ephemeral one, this program puts its entry again when the key is free.
// So the entry outlasts a second instance of a service that starts and ends. This program must be connected when the
// other entry comes.
//
// After [ErrUnknown], the put may have taken effect. If it has, the program keeps the entry as after a success.
//
// Only this program can change the entry with [Map.Update], and it stays ephemeral. After any other put of the key, or
// a delete, the entry does not return. A program can have 10,000 ephemeral entries. To put many at once, use
// [Space.Transact].
func (m *Map[V]) PutEphemeral(ctx context.Context, key string, value V) error {
	op := m.put(put, key, value)
	op.makeEphemeral(op.value)
	return m.space.do(ctx, op)
}

// PutEphemeral is like Put, but the entry is deleted when this program ends. See [Map.PutEphemeral].
func (t TxMap[V]) PutEphemeral(key string, value V) {
	t.put(update.Write{Do: update.WriteEphemeral, Key: key}, value)
}

// makeEphemeral makes an operation put an entry that ends with the program's session.
func (op *operation) makeEphemeral(value []byte) {
	op.verb, op.value, op.recreates = transact, nil, true
	op.writes = []update.Write{{Do: update.WriteEphemeral, Kind: update.Map, Object: op.name, Key: op.key,
		Value: value}}
}

// putsEphemeral reports whether a write of the operation puts an entry that the space recreates.
func (op *operation) putsEphemeral(w *update.Write) bool {
	return op.recreates && w.Do == update.WriteEphemeral
}

// ephemeral is an entry that ends with the program's session.
type ephemeral struct {
	value   []byte
	version uint64
	lost    bool    // it ended with an earlier session, and returns
	copy    *object // the copy that has the key, which may have ended; nil: there was none
}

// puts are the versions of the newest puts of a key that the program has seen, by any program.
type puts struct {
	ephemeral uint64
	ordinary  uint64
}

// trackPuts follows the keys of an operation's ephemeral entries. That begins before the answer, because the change of
// a later put can come first. The caller holds the lock.
func (s *Space) trackPuts(op *operation) {
	for _, w := range op.writes {
		p := place{w.Object, w.Key}
		_, tracked := s.puts[p]
		if w.Do == update.WriteEphemeral && !tracked {
			s.puts[p] = puts{}
		}
	}
}

// untrackPuts stops following the keys that have no ephemeral entry of this program. The caller holds the lock.
func (s *Space) untrackPuts() {
	if len(s.puts) == len(s.ephemerals) {
		return
	}
	writing := s.underWay()
	maps.DeleteFunc(s.puts, func(p place, _ puts) bool { return s.ephemerals[p].version == 0 && !writing[p] })
}

// notePuts notes the puts of tracked keys. Their entries may be gone again before checkEphemerals looks at the copy.
// The caller holds the lock.
func (s *Space) notePuts(o *object, c *frame.NativeChangeInfo) {
	if len(s.puts) == 0 {
		return
	}
	_, marked := o.contents.(atomicContents)
	if !marked {
		return
	}
	for x := range c.Changes.All() {
		seen, tracked := s.puts[place{o.name, string(x.Key)}]
		switch {
		case !tracked || x.Deleted:
			continue
		case x.Ephemeral:
			seen.ephemeral = max(seen.ephemeral, x.Position)
		default:
			seen.ordinary = max(seen.ordinary, x.Position)
		}
		s.puts[place{o.name, string(x.Key)}] = seen
	}
}

// noteEphemerals notes which entries are ephemeral after an answered operation of this program, whether or not its
// caller has waited for it. The caller holds the lock.
func (s *Space) noteEphemerals(op *operation) {
	matters := len(s.ephemerals) > 0 || op.recreates
	if !matters || op.answer.outcome != update.Done {
		return
	}
	if op.verb != transact {
		delete(s.ephemerals, place{op.name, op.key})
	}
	for _, w := range op.writes {
		p := place{w.Object, w.Key}
		switch {
		case w.Do == update.WriteDeleteRange:
			s.forgetRange(&w)
		case !op.putsEphemeral(&w):
			delete(s.ephemerals, p)
		default:
			version := op.answer.version
			lost := version <= s.keepalive.gapEnd // the answer has come after the gap
			s.ephemerals[p] = ephemeral{value: w.Value, version: version, lost: lost, copy: s.findCopy(p)}
			if len(s.ephemerals) == 1 {
				s.sendKeepalive()
				s.startTicking()
			}
		}
	}
}

// noteUnknown handles an operation that may have taken effect, and whose answer ended with the registration. A value
// that it may have replaced must not return. The caller holds the lock.
func (s *Space) noteUnknown(op *operation) {
	if op.verb != transact {
		delete(s.ephemerals, place{op.name, op.key})
	}
	for _, w := range op.writes {
		p := place{w.Object, w.Key}
		e, exists := s.ephemerals[p]
		isCertain := len(op.checks) == 0 || bytes.Equal(w.Value, e.value) // no failed check can make the value wrong
		switch {
		case w.Do == update.WriteDeleteRange:
			s.forgetRange(&w)
		case exists && op.putsEphemeral(&w) && isCertain:
			e.value = w.Value
			s.ephemerals[p] = e
		default:
			delete(s.ephemerals, p)
		}
	}
}

// forgetRange forgets the ephemeral entries that a write of deleteRange deletes. The caller holds the lock.
func (s *Space) forgetRange(w *update.Write) {
	maps.DeleteFunc(s.ephemerals, func(p place, _ ephemeral) bool { return p.deletedBy(w) })
}

// checkEphemerals compares the ephemeral entries with the copies, and recreates the lost or replaced ones whose keys
// are free. After a gap between two sessions, a missing entry has expired. Without a gap, it was deleted. The caller
// holds the lock.
func (s *Space) checkEphemerals(gap bool) {
	var writing map[place]bool
	needed := map[*object]bool{}
	for p, e := range s.ephemerals {
		e.copy = s.copyFor(p, e.copy)
		needed[e.copy] = true
		if e.copy.state != following {
			e.lost = e.lost || gap
			s.ephemerals[p] = e
			continue
		}
		s.view.RLock()
		version := e.copy.contents.(atomicContents).version(p.key)
		s.view.RUnlock()
		e.lost = e.lost && version != e.version
		s.ephemerals[p] = e
		if version == e.version {
			continue
		}
		if writing == nil {
			writing = s.underWay()
		}
		seen := s.puts[p]
		replaced := seen.ephemeral > e.version
		switch {
		case writing[p]: // if that operation fails, the entry must still return
			e.lost = e.lost || gap
			s.ephemerals[p] = e
		case seen.ordinary > e.version || version > seen.ephemeral: // an entry of unknown kind counts as ordinary
			delete(s.ephemerals, p)
		case version != 0: // the ephemeral entry of another program
		case !gap && !e.lost && !replaced:
			delete(s.ephemerals, p)
		default:
			e.lost = true
			s.ephemerals[p] = e
			op := &operation{name: p.object, key: p.key, checks: []update.Check{{Kind: update.Map, Object: p.object, Key: p.key}}}
			op.makeEphemeral(e.value)
			op.since = s.tick
			s.submit(op)
		}
	}
	s.dropOwnCopies(needed)
	s.untrackPuts()
}

// findCopy returns a copy of a map that can have an entry; nil: there is none. The caller holds the lock.
func (s *Space) findCopy(p place) *object {
	for _, o := range s.named[p.object] {
		_, isMap := o.contents.(atomicContents)
		if isMap && strings.HasPrefix(p.key, o.prefix) {
			return o
		}
	}
	return nil
}

// copyFor returns the copy for an ephemeral entry. last is the one that it had, or nil. If the program has closed the
// map, the space opens a copy of its own, with the same prefix. The caller holds the lock.
func (s *Space) copyFor(p place, last *object) *object {
	if last != nil && last.err == nil {
		return last
	}
	o := s.findCopy(p)
	if o != nil {
		return o
	}
	o = &object{contents: newTable[struct{}](s.codec, &s.view), kind: update.Map, name: p.object}
	if last != nil {
		o.prefix = last.prefix
	}
	s.attach(o)
	s.ownCopies = append(s.ownCopies, o)
	return o
}

// dropOwnCopies ends the copies that copyFor has opened, except the needed ones. The caller holds the lock.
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
	for _, ops := range [][]*operation{s.sent, s.gate.Waiting(), s.waiting} {
		for _, op := range ops {
			out[place{op.name, op.key}] = true
			for _, w := range op.writes {
				out[place{w.Object, w.Key}] = true
				if w.Do == update.WriteDeleteRange {
					for p := range s.ephemerals {
						out[p] = out[p] || p.deletedBy(&w)
					}
				}
			}
		}
	}
	return out
}
