// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"encoding/json"
	"fmt"
	"io"
	"runtime"

	"evensong/internal/testing/scenario"
	"evensong/replicated"
)

// keyedKeys is the number of keys in a keyedState.
const keyedKeys = 6

// A keyedWrite changes some keys.
type keyedWrite struct {
	ID      int
	Keys    []int
	Naming  int    // the version of the sender; zero: the operation names no key
	Fillers int    // further names, which come before those of Keys
	Padding string `json:",omitempty"`
}

// keyName differs between versions, so the hints of one version mean nothing to the readers of another one.
func keyName(version, key int) string { return fmt.Sprint("v", version, "/", key) }

func (w keyedWrite) EvensongKeys() (names []string) {
	if w.Naming == 0 {
		return nil
	}
	for i := range w.Fillers {
		names = append(names, keyName(w.Naming, keyedKeys+i))
	}
	for _, key := range w.Keys {
		names = append(names, keyName(w.Naming, key))
	}
	return names
}

// A keyedState counts operations. The value of a key is the count at its last write, so a newer value is larger.
type keyedState struct {
	Count, LastID int
	Values        [keyedKeys]int
}

// wholeState stands for a key in a read of the whole state.
const wholeState = -1

func (s *keyedState) value(key int) int {
	if key == wholeState {
		return s.Count
	}
	return s.Values[key]
}

func (s *keyedState) apply(w keyedWrite) {
	s.Count++
	s.LastID = w.ID
	for _, key := range w.Keys {
		s.Values[key] = s.Count
	}
}

// A keyedMachine keeps the state in memory. Its Apply cannot sleep, because virtual time stands still while a reader
// waits for the lock of the state. So it lets the other goroutines run.
type keyedMachine struct {
	state   keyedState
	version int
	observe func(keyedState, keyedWrite)
}

func (m *keyedMachine) Version() int               { return m.version }
func (m *keyedMachine) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(m.state) }
func (m *keyedMachine) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&m.state) }

func (m *keyedMachine) Apply(_ replicated.Moment, w keyedWrite) int {
	runtime.Gosched()
	m.state.apply(w)
	m.observe(m.state, w)
	return m.state.Count
}

// A keyedStore keeps the state on a disk that outlasts its program.
type keyedStore struct {
	*scenario.Handle[keyedState]
	version int
	observe func(keyedState, keyedWrite)
}

func (s keyedStore) Version() int { return s.version }

func (s keyedStore) Apply(_ replicated.Moment, w keyedWrite) (int, error) {
	state, err := s.Change(func(state *keyedState) { state.apply(w) })
	if err == nil {
		s.observe(state, w)
	}
	return state.Count, err
}
