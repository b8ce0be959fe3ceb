// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// Many transactions only replace some values of one map by others of the same size. Once all keys are found, such a
// transaction cannot fail. So it needs no undo.

// fewPuts bounds the writes of a transaction without undo. The search for a repeated key compares all pairs.
const fewPuts = 32

// plainPuts are the writes of a transaction that has only valid puts into one map, which is no roster.
type plainPuts struct {
	object []byte
	list   []plainPut
}

type plainPut struct {
	key, value []byte
	place      btree.Place
}

// readPuts returns the writes of a transaction if they are plain; otherwise nil. The result is valid until the next
// update.
func (s *State) readPuts(u *update.Parsed) *plainPuts {
	if u.Verb != update.VerbTransact || s.isStepwise {
		return nil
	}
	r := binfmt.Reader{Rest: u.Value}
	n := int(update.SkipChecks(&r))
	b := r.Rest
	isPut := update.WriteVerb(r.Byte()) == update.WritePut && update.Kind(r.Byte()) == update.Map
	if !isPut || n == 0 || n > fewPuts {
		return nil
	}
	p := &s.puts
	p.object = r.Name()
	if r.Short || !update.IsName(p.object) || update.IsRosterName(p.object) {
		return nil
	}
	head := b[:len(b)-len(r.Rest)]
	p.list = append(p.list[:0], make([]plainPut, n)...)
	for i := range p.list {
		b = p.list[i].read(b, head)
	}
	if b == nil || len(b) > 0 {
		return nil
	}
	return p
}

// read reads a write that begins with head, and returns the bytes after it; nil: it is another write, large or invalid.
func (p *plainPut) read(b, head []byte) []byte {
	keyAt := len(head) + 2
	if len(b) < keyAt || string(b[:len(head)]) != string(head) {
		return nil
	}
	keyEnd := keyAt + int(binary.BigEndian.Uint16(b[len(head):]))
	valueAt := keyEnd + 4
	if len(b) < valueAt {
		return nil
	}
	size := binary.BigEndian.Uint32(b[keyEnd:])
	if size > update.MaxSmallValue || int(size) > len(b)-valueAt || !update.IsKey(b[keyAt:keyEnd]) {
		return nil
	}
	end := valueAt + int(size)
	p.key = b[keyAt:keyEnd:keyEnd]
	p.value = b[valueAt:end:end]
	return b[end:]
}

// overwriteAll makes all puts if each can overwrite an entry of its own. Otherwise it changes nothing, and returns
// false. present is the object that the transaction works on.
func (s *State) overwriteAll(u *update.Parsed, puts *plainPuts, present **object) bool {
	o, outcome := s.find(u.Space, puts.object, update.Map)
	if o == nil || outcome != update.Done {
		return false
	}
	*present = o
	list := puts.list
	for i := range list {
		p := &list[i]
		p.place = o.entries.Locate(p.key)
		if !s.canOverwrite(o, p.place, p.key, p.value) {
			return false
		}
		for j := range i {
			if list[j].place == p.place {
				return false
			}
		}
	}
	for i := range list {
		s.overwrite(o, list[i].place, list[i].key, list[i].value)
	}
	return true
}
