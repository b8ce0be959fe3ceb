// SPDX-License-Identifier: Apache-2.0

package machines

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
	codec   statecodec.Codec
	fresh   func() any
	show    func(any) // passes a new current state to Apply and Peek
	current *countedState

	streams   bool        // the type has the method Freeze
	isCustom  bool        // the user's code chooses the bytes of snapshots
	isReused  bool        // fresh always returns the same pointer, so Restore would overwrite the current state
	areLinked bool        // results of fresh may share a store, so a test of Restore excludes Apply. Never with Freeze
	isFrozen  atomic.Bool // the function from Freeze has not returned
}

// A countedState is discarded when it is neither current nor frozen.
type countedState struct {
	machine  any
	isReused bool // the next state is the same value
	users    atomic.Int32
}

func (s *countedState) release() {
	if s != nil && s.users.Add(-1) == 0 && !s.isReused {
		statecodec.Discard(s.machine)
	}
}

// newStates checks the type, and begins with a fresh state. All states with a custom snapshot may share one store, such
// as a global variable, so the caller makes sure that no Apply runs.
func newStates(codec statecodec.Codec, fresh func() any, show func(any)) (*states, error) {
	probe := fresh()
	machine := fresh()
	s := &states{codec: codec, fresh: fresh, show: show, isCustom: statecodec.IsCustom(codec, machine)}
	_, s.streams = machine.(statecodec.Freezer)
	t := reflect.TypeOf(machine)
	hasIdentity := t.Kind() == reflect.Pointer && t.Elem().Size() > 0
	s.isReused = s.isCustom && hasIdentity && probe == machine
	s.areLinked = s.isCustom && !s.streams
	s.discard(probe)
	err := statecodec.CheckState(codec, machine)
	if err == nil && !s.streams {
		err = statecodec.CheckMachine(codec, fresh)
	}
	if err != nil {
		s.discard(machine)
		return nil, err
	}
	if s.areLinked { // the checks may have changed the store
		machine = fresh()
	}
	s.replace(machine)
	return s, nil
}

// discard drops a state that has never been the current one.
func (s *states) discard(machine any) {
	if !s.isReused {
		statecodec.Discard(machine)
	}
}

// outline returns the fields of the state, or nil if they do not decide its snapshots.
func (s *states) outline() statecodec.Outline {
	if s.isCustom {
		return nil
	}
	return statecodec.OutlineOf(reflect.TypeOf(s.current.machine))
}

// The search for fields with values visits at most so many elements of a large state.
const (
	quickSearch    = 2000    // beside operations; it takes about a millisecond
	thoroughSearch = 250_000 // after a restore, and at Close
)

// filled returns the fields of the default format that have values. The caller keeps the state from changing.
func (s *states) filled(most int) map[statecodec.FieldID]bool {
	if s.isCustom {
		return nil
	}
	return statecodec.FilledFields(s.current.machine, most)
}

// empty is the opposite of filled, with a quick search. It returns nil for a custom snapshot.
func (s *states) empty() func(statecodec.FieldID) bool {
	if s.isCustom {
		return nil
	}
	return statecodec.EmptyFields(s.current.machine, quickSearch)
}

// nilMaps returns the maps that a new state has, and the current one lacks. The caller keeps it from changing.
func (s *states) nilMaps() []string {
	if s.isCustom {
		return nil
	}
	return statecodec.NilMaps(s.fresh(), s.current.machine)
}

// replace makes a state the current one. The caller excludes all readers.
func (s *states) replace(machine any) {
	old := s.current
	s.current = &countedState{machine: machine, isReused: s.isReused}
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

// load restores a snapshot into a new state. With a custom snapshot, it must not run beside Apply.
func (s *states) load(r io.Reader, table []byte) (machine any, err error) {
	var fresh any
	func() {
		defer statecodec.Catch(&err)
		fresh = s.fresh()
		machine, err = statecodec.Load(s.codec, fresh, r, table)
	}()
	if err != nil {
		s.discard(fresh)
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
		return nil, errors.New("the stored snapshot has shared pointers or bytes that are not UTF-8, which Restore " +
			"would lose; first deploy a release that adds only Snapshot, Restore and a higher Version, and then " +
			"change the fields")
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
	whole := newSnapshot(true)
	err = statecodec.SaveValues(s.codec, machine, whole)
	if err == nil && statecodec.EqualJSON(bytes.Join(whole.pieces, nil), bytes.Join(from.pieces, nil)) {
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
