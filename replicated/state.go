// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync/atomic"

	"evensong/internal/shared/statecodec"
)

// states creates, restores and discards the values of the user's type.
type states struct {
	codec   Codec
	fresh   func() any
	show    func(any) // passes a new current state to Apply and Peek
	current *countedState

	streams   bool        // the type has the method Freeze
	isCustom  bool        // the user's code chooses the bytes of snapshots
	isReused  bool        // fresh always returns the same pointer, so Restore would overwrite the current state
	areLinked bool        // results of fresh share memory, so Restore must not run beside Apply. Never with Freeze
	isFrozen  atomic.Bool // the function from Freeze has not returned
}

// A countedState is discarded when it is neither current nor frozen.
type countedState struct {
	machine any
	users   atomic.Int32
}

func (s *countedState) release() {
	if s != nil && s.users.Add(-1) == 0 {
		statecodec.Discard(s.machine)
	}
}

// newStates begins with a fresh state.
func newStates(codec Codec, fresh func() any, show func(any)) (*states, error) {
	probe := fresh()
	machine := fresh()
	s := &states{codec: codec, fresh: fresh, show: show, isCustom: statecodec.IsCustom(codec, machine)}
	_, s.streams = machine.(statecodec.Freezer)
	t := reflect.TypeOf(machine)
	hasIdentity := t.Kind() == reflect.Pointer && t.Elem().Size() > 0
	s.isReused = s.isCustom && hasIdentity && probe == machine
	if s.isReused && s.streams {
		return nil, errReused
	}
	if field := sharedMap(probe, machine); s.streams && field != "" {
		statecodec.Discard(probe)
		statecodec.Discard(machine)
		return nil, fmt.Errorf("all new states have the same map in the field %s, so Restore could overwrite the "+
			"current state; give each state its own map", field)
	}
	s.areLinked = s.isCustom && !s.streams && shareMemory(reflect.ValueOf(probe), reflect.ValueOf(machine), linkDepth)
	statecodec.Discard(probe)
	s.replace(machine)
	return s, nil
}

var errReused = errors.New("the function that creates the state returns the same value twice; return a new one")

// sharedMap returns the name of a field in which two states have the same map, or an empty string.
func sharedMap(first, second any) string {
	a := reflect.Indirect(reflect.ValueOf(first))
	b := reflect.Indirect(reflect.ValueOf(second))
	if a.Kind() != reflect.Struct {
		return ""
	}
	for i := range a.NumField() {
		if a.Field(i).Kind() == reflect.Map && shareMemory(a.Field(i), b.Field(i), 1) {
			return a.Type().Field(i).Name
		}
	}
	return ""
}

// linkDepth bounds the pointers and fields that shareMemory follows.
const linkDepth = 8

// shareMemory reports whether two values have the same pointer, map or slice in the same place.
func shareMemory(a, b reflect.Value, depth int) bool {
	areAlike := a.IsValid() && b.IsValid() && a.Type() == b.Type()
	if !areAlike || depth == 0 {
		return false
	}
	switch a.Kind() {
	case reflect.Map:
		return !a.IsNil() && a.Pointer() == b.Pointer()
	case reflect.Slice:
		return a.Cap() > 0 && a.Pointer() == b.Pointer()
	case reflect.Pointer:
		return !a.IsNil() && (a.Pointer() == b.Pointer() || shareMemory(a.Elem(), b.Elem(), depth-1))
	case reflect.Interface:
		return shareMemory(a.Elem(), b.Elem(), depth-1)
	case reflect.Struct:
		for i := range a.NumField() {
			if shareMemory(a.Field(i), b.Field(i), depth-1) {
				return true
			}
		}
	default:
	}
	return false
}

// replace makes a state the current one. The caller excludes all readers.
func (s *states) replace(machine any) {
	old := s.current
	s.current = &countedState{machine: machine}
	s.current.users.Store(1)
	s.show(machine)
	old.release()
}

// errFrozen keeps two snapshots of one copy from overlapping, which can happen after a lost session.
var errFrozen = errors.New("the program is still writing its previous snapshot")

// freeze calls Freeze. The caller excludes all readers, and calls the result exactly once.
func (s *states) freeze() (func(io.Writer) error, error) {
	if !s.isFrozen.CompareAndSwap(false, true) {
		return nil, errFrozen
	}
	frozen := s.current
	frozen.users.Add(1)
	var write func(io.Writer) error
	failure := func() (err error) {
		defer statecodec.Catch(&err)
		write = frozen.machine.(statecodec.Freezer).Freeze()
		return nil
	}()
	return func(w io.Writer) (err error) {
		defer s.isFrozen.Store(false)
		defer frozen.release()
		if failure != nil {
			return failure
		}
		defer statecodec.Catch(&err)
		return write(w)
	}, nil
}

// load restores a snapshot into a new state. It may run beside Apply.
func (s *states) load(r io.Reader, table []byte) (machine any, err error) {
	var fresh any
	func() {
		defer statecodec.Catch(&err)
		fresh = s.fresh()
		machine, err = statecodec.Load(s.codec, fresh, r, table)
	}()
	if err != nil {
		statecodec.Discard(fresh)
		return nil, fmt.Errorf("restore a snapshot: %w", err)
	}
	return machine, nil
}

// restore returns the state of a stored snapshot. isSameShape says that its writer had the same types and version.
func (s *states) restore(from *snapshot, isSameShape bool) (any, error) {
	if s.isCustom && len(from.side.Table) > 0 { // Restore cannot read the table
		machine := statecodec.LoadDefault(reflect.TypeOf(s.current.machine), bytes.Join(from.pieces, nil), from.side.Table)
		if machine != nil {
			return machine, nil
		}
		from.side.Unrecorded = []string{"Restore has received the JSON of an older snapshot, " +
			"without its shared pointers and its bytes that are not UTF-8"}
	}
	r := from.reader()
	isCompared := isSameShape && !s.streams
	if !isCompared {
		from.pieces = nil // so that the reader frees each piece after its use
	}
	machine, err := s.load(r, from.side.Table)
	if err != nil {
		return nil, fmt.Errorf("%w; open the state machine with the type that has written it", err)
	}
	if isCompared {
		err = s.compare(machine, from)
	}
	return machine, err
}

// verify restores and compares a snapshot as a later reader will, so that no unusable snapshot replaces the log.
func (s *states) verify(taken *snapshot) error {
	if s.isReused {
		return nil
	}
	machine, err := s.load(taken.reader(), taken.side.Table)
	if err != nil {
		return err
	}
	return s.compare(machine, taken)
}

// compare checks that a restored state has the contents of its snapshot.
func (s *states) compare(machine any, from *snapshot) error {
	again := newSnapshot(false)
	err := statecodec.SaveValues(s.codec, machine, again)
	if err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	mayBeReordered := s.isCustom && again.info.Bytes == from.info.Bytes
	if again.sum() == from.info.Hash || mayBeReordered {
		return nil
	}
	var b bytes.Buffer
	err = statecodec.SaveValues(s.codec, machine, &b)
	if err == nil && statecodec.EqualJSON(b.Bytes(), bytes.Join(from.pieces, nil)) {
		return nil
	}
	advice := "let the methods that decode its JSON restore all that was encoded"
	if s.isCustom {
		advice = "let Restore replace the whole state"
	}
	return fmt.Errorf("the restored state differs from the snapshot that %s has written; %s "+
		"(and if the format of snapshots has changed, return a higher number from Version)%s",
		from.info.Writer, advice, s.orderAdvice())
}

// orderAdvice returns the end of an error about snapshots with different bytes.
func (s *states) orderAdvice() string {
	if !s.isCustom {
		return ""
	}
	return ". If equal states give different bytes, as with the order of a map in gob, write the method Freeze"
}
