// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"reflect"
	"sync"
	"testing"
	"time"
)

type plainState struct{ Words map[string]int }
type ownState struct{ sum int }
type hiddenState struct{ Count, total int }
type hiddenOperation struct{ N int }
type brokenState struct{ N int }

func (*plainState) Apply(any, int) int                       { return 0 }
func (*ownState) Apply(any, int) int                         { return 0 }
func (s *ownState) Snapshot(w io.Writer) error               { _, err := fmt.Fprint(w, s.sum); return err }
func (s *ownState) Restore(r io.Reader) error                { _, err := fmt.Fscan(r, &s.sum); return err }
func (*hiddenState) Apply(any, int) int                      { return 0 }
func (*hiddenOperation) Apply(any, struct{ amount int }) int { return 0 }
func (*brokenState) Apply(any, int) int                      { return 0 }
func (s *brokenState) Snapshot(io.Writer) error              { panic("no snapshot") }
func (s *brokenState) Restore(io.Reader) error               { return nil }

type lostCount struct{ n int }
type lostTag struct {
	N int `json:"-"`
}
type lostLock struct{ sync.Mutex }
type ownTimes struct{ time.Time }
type nested map[string]nested

// TestLostEntries: a map refuses a type that would store nothing, and no other type.
func TestLostEntries(t *testing.T) {
	for _, r := range []struct {
		value any
		want  string // empty: it is fine
	}{
		{[]*lostCount{{n: 1}}, "lostCount.n would"},
		{map[string]lostCount{}, "lostCount.n would"},
		{struct{ n int }{}, "the field n would"},
		{lostTag{}, "lostTag.N would"},
		{lostLock{}, "lostLock.Mutex."},
		{big.Int{}, "Int.neg would"}, // its methods need a pointer
		{&big.Int{}, ""},
		{[]big.Int{}, ""},
		{hiddenState{}, ""},
		{struct{ hiddenState }{}, ""},
		{struct{}{}, ""},
		{map[string]struct{}{}, ""},
		{ownTimes{}, ""},
		{nested{}, ""},
		{0, ""},
	} {
		wantError(t, reflect.TypeOf(r.value), CheckEntries(JSON{}, reflect.TypeOf(r.value)), r.want)
	}
	if err := CheckEntries(nil, reflect.TypeFor[lostCount]()); err != nil {
		t.Error(err) // another codec has other rules
	}
}

// Package evensongtest takes and restores snapshots as programs do.
func TestSnapshotsForTests(t *testing.T) {
	b, err := TakeSnapshot(&plainState{Words: map[string]int{"b": 2, "a": 1}})
	if string(b.Bytes) != `{"Words":{"a":1,"b":2}}` || err != nil {
		t.Error(string(b.Bytes), err)
	}
	// What a new machine has does not mix with the snapshot.
	m, err := RestoreSnapshot(&plainState{Words: map[string]int{"c": 3}}, b)
	if fmt.Sprint(m) != "&{map[a:1 b:2]}" || err != nil {
		t.Error(m, err)
	}
	if b, err = TakeSnapshot(&ownState{7}); string(b.Bytes) != "7" || err != nil {
		t.Error(string(b.Bytes), err)
	}
	if m, err = RestoreSnapshot(&ownState{}, b); fmt.Sprint(m) != "&{7}" || err != nil {
		t.Error(m, err)
	}
	for want, machine := range map[string]any{
		"hiddenState.total would get lost": &hiddenState{total: 1},
		"amount would get lost":            &hiddenOperation{},
		"statecodec_test.go":               &brokenState{},
	} {
		_, err := TakeSnapshot(machine)
		wantError(t, want, err, want)
	}
}

// Copies of a state machine begin at different operations, so a Strict must treat each input as a new decoder does.
func FuzzStrict(f *testing.F) {
	inputs := []string{`{"N":1}`, `{"N":1} `, `{"N":1}{"N":2}`, `{"M":1}`, `{"N":`, `{"N":"x"}`, `12`, `3 4`, `null`, ``}
	for _, first := range inputs {
		for _, second := range inputs {
			f.Add([]byte(first), []byte(second))
		}
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		for _, target := range []reflect.Type{reflect.TypeFor[hiddenOperation](), reflect.TypeFor[int]()} {
			var s Strict
			for _, input := range [][]byte{first, second, first} {
				got, want := reflect.New(target).Interface(), reflect.New(target).Interface()
				d := json.NewDecoder(bytes.NewReader(input))
				d.DisallowUnknownFields()
				err, wantErr := s.Unmarshal(input, got), d.Decode(want)
				if fmt.Sprint(err) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
					t.Fatalf("%q gives %v, %v; want %v, %v", input, got, err, want, wantErr)
				}
			}
		}
	})
}
