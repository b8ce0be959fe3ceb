// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"

	"evensong/internal/proto/update"
)

// The puts of a shared update are consecutive in the log, and usually have the same map. Apply checks the client, the
// names and the rights for the first one. A Run applies the others without these checks, and with the same result.

// A Run applies the puts that continue a put: they have its client, its confirmation and its map, and the next numbers.
// It is valid until the state applies an update in another way.
type Run struct {
	state   *State
	client  *client
	object  *object
	head    []byte // the first put, up to its key
	put     update.Parsed
	applied Applied
}

// SetStepwise disables two fast paths: runs, and transactions without undo. Results stay the same; tests compare them.
func (s *State) SetStepwise(on bool) { s.isStepwise = on }

// Begin starts a run, and reports whether it can. last must be the update that s has applied last, and must not change
// during the run. A put that names its caller starts no run, because roles judge each key.
func (r *Run) Begin(s *State, last []byte) bool {
	if s.isStepwise || s.lastPut != s.at || len(last) == 0 || update.Verb(last[0]) != update.VerbPut {
		return false
	}
	be := binary.BigEndian
	object := update.HeaderSize(last)
	r.state = s
	r.client = s.table.find(update.Registration(be.Uint64(last[update.ClientAt:])))
	if be.Uint64(last[update.ConfirmedAt:]) >= r.client.last { // with rules 1, each put would confirm the one before
		return false
	}
	r.head = last[:object+1+int(last[object])]
	r.put.Verb = update.VerbPut
	r.put.Space = last[update.SpaceAt+1 : object]
	r.put.Object = r.head[object+1:]
	r.object, _ = s.find(r.put.Space, r.put.Object, update.Map)
	r.applied.Client = r.client.registration
	return true
}

// Client returns the registration of the puts.
func (r *Run) Client() update.Registration { return r.client.registration }

// Apply is State.Apply for the next put of the run. For any other update it changes nothing, and returns nil. The
// result is valid until the next update, and has at most one change.
func (r *Run) Apply(encoded []byte) *Applied {
	if !r.hasRoom() || !r.read(encoded) {
		return nil
	}
	s := r.state
	a := &r.applied
	s.at++
	s.moveCeiling()
	s.moveOthersCeiling()
	s.prepare(&r.put, encoded)
	a.Number = r.client.last + 1
	a.Answer = s.changeObject(r.object, &r.put)
	if a.Answer.Outcome == update.Done {
		s.lastPut = s.at
	}
	s.table.add(r.client, a.Answer)
	s.table.touch(r.client)
	s.digest(a)
	s.conclude(&r.put, encoded, a)
	return a
}

// hasRoom reports whether a further put needs no new sum, ends no registration, and finds its map working.
func (r *Run) hasRoom() bool {
	s := r.state
	hasSum := (s.Index()+1)%SumEvery == 0
	hasManyAnswers := len(r.client.answers) >= update.MaxOpen || s.table.answers >= MaxAnswers
	return !hasSum && !hasManyAnswers && r.object.frozen == ""
}

// read reads the key and the value of an update, and reports whether it is the next put of the run, and valid.
func (r *Run) read(encoded []byte) bool {
	be := binary.BigEndian
	head := r.head
	keyAt := len(head) + 2
	if len(encoded) < keyAt || be.Uint64(encoded[update.NumberAt:]) != r.client.last+1 {
		return false
	}
	hasSameClient := encoded[0] == head[0] && be.Uint64(encoded[update.ClientAt:]) == be.Uint64(head[update.ClientAt:])
	if !hasSameClient || string(encoded[update.ConfirmedAt:len(head)]) != string(head[update.ConfirmedAt:]) {
		return false
	}
	valueAt := keyAt + int(be.Uint16(encoded[len(head):]))
	if valueAt > len(encoded) {
		return false
	}
	r.put.Key = encoded[keyAt:valueAt:valueAt]
	r.put.Value = encoded[valueAt:len(encoded):len(encoded)]
	return update.IsKey(r.put.Key) && len(r.put.Value) <= update.MaxValue
}
