// SPDX-License-Identifier: Apache-2.0

// Package statecodec takes and restores snapshots of programs' state machines, and refuses types and values that would
// lose data on the way. Packages replicated and evensongtest share it, so a user's test treats a machine as a program
// does. docs/protocol/snapshot-encoding.md describes the format.
//
//	snapshot.go  Save and Load                  state.go    the default format
//	schema.go    how to walk each type          graph.go    the scan of a state's memory
//	table.go     writes the side table          parse.go    parses it
//	editor.go    applies it to a state          digest.go   the main bytes of a state without JSON
//	overlap.go   memory that overlaps           opaque.go   types with their own conversion
//	marshal.go   the JSON of Go 1.26            result.go   results whose content JSON would lose
//	outline.go   the fields of a type           changes.go  a state type against a snapshot
//	operation.go operations and unset fields    cursor.go   walks through JSON
//	utc.go       the times of operations        stream.go   JSON in pieces
//	unknown.go   fields that a type lacks       methods.go  optional methods with a wrong signature
//	zone.go      times in named zones           hosts.go    times and floats that differ between hosts
//	filled.go    the fields that have values    copier.go   copies of decoded values
package statecodec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
)

// Codec has the methods of replicated.Codec.
type Codec interface {
	Marshal(v any) ([]byte, error)
	Unmarshal(data []byte, v any) error
}

// JSON is the default codec.
type JSON struct{}

func (JSON) Marshal(v any) ([]byte, error)      { return json.Marshal(v) }
func (JSON) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

// isJSON reports whether a codec is the default one. Other codecs have other rules, so this package checks less.
func isJSON(codec Codec) bool {
	_, ok := codec.(JSON)
	return ok
}

// Strict decodes JSON, and refuses fields that the type does not have. It reuses its memory, so calls must not be
// concurrent. The zero value is ready for use.
type Strict struct {
	input   bytes.Reader
	decoder *json.Decoder // has no input left; nil: the next call makes one
}

// maxStrictBuffer bounds the input whose buffer a Strict keeps.
const maxStrictBuffer = 64 << 10

// Unmarshal decodes the first value in data. The result does not depend on earlier calls.
func (s *Strict) Unmarshal(data []byte, v any) error {
	d := s.decoder
	if d == nil {
		d = json.NewDecoder(&s.input)
		d.DisallowUnknownFields()
	}
	s.decoder = nil
	s.input.Reset(data)
	end := d.InputOffset() + int64(len(data))
	err := d.Decode(v)
	if err == nil && d.InputOffset() == end && len(data) <= maxStrictBuffer {
		s.decoder = d
	}
	s.input.Reset(nil)
	return err
}

// A Snapshot is a whole snapshot in memory.
type Snapshot struct {
	Bytes []byte
	Side
}

func take(codec Codec, machine any) (Snapshot, error) {
	var b bufferSink
	side, err := Save(codec, machine, &b)
	return Snapshot{b.Bytes(), side}, err
}

// TakeSnapshot returns a snapshot with the default codec. It refuses machines that replicated.OpenMachine refuses.
func TakeSnapshot(machine any) (Snapshot, error) {
	apply := reflect.ValueOf(machine).MethodByName("Apply")
	if apply.IsValid() && apply.Type().NumIn() == 2 && apply.Type().NumOut() == 1 {
		if err := CheckValues(JSON{}, apply.Type().In(1), apply.Type().Out(0)); err != nil {
			return Snapshot{}, err
		}
	}
	if err := CheckState(JSON{}, machine); err != nil {
		return Snapshot{}, err
	}
	return take(JSON{}, machine)
}

// RestoreSnapshot returns the machine of a snapshot from TakeSnapshot. fresh is a new machine.
func RestoreSnapshot(fresh any, s Snapshot) (any, error) {
	return Load(JSON{}, fresh, bytes.NewReader(s.Bytes), s.Table)
}

// CheckMachine checks the fields of a new machine. Then it restores a snapshot of that machine, and compares.
func CheckMachine(codec Codec, fresh func() any) error {
	machine := fresh()
	defer Discard(machine)
	if err := CheckState(codec, machine); err != nil {
		return err
	}
	_, freezes := machine.(Freezer)
	var second []byte
	first, err := take(codec, machine)
	if err == nil {
		second, err = copyMachine(codec, first, fresh())
	}
	if err == nil && !freezes && !isAlike(codec, machine, first.Bytes, second) {
		err = errors.New("the snapshot of a restored machine differs from the one that it was restored from")
	}
	if err == nil && !freezes && keepsEntries(codec, fresh) {
		err = errors.New("the method Restore keeps entries of a map that the snapshot does not have; empty the maps of the state first")
	}
	if err != nil {
		return fmt.Errorf("snapshot of %T: %w", machine, err)
	}
	return nil
}

// isAlike compares two snapshots of a machine. A custom format can have the entries of a map in any order.
func isAlike(codec Codec, machine any, a, b []byte) bool {
	return (IsCustom(codec, machine) && len(a) == len(b)) || EqualJSON(a, b) || bytes.Equal(a, b)
}

// copyMachine restores a snapshot into a machine, and returns the main bytes of that. It discards the machine.
func copyMachine(codec Codec, s Snapshot, into any) ([]byte, error) {
	defer Discard(into)
	machine, err := Load(codec, into, bytes.NewReader(s.Bytes), s.Table)
	if err != nil {
		return nil, err
	}
	s, err = take(codec, machine)
	return s.Bytes, err
}

// keepsEntries restores the snapshot of a state without entries into a new machine, and into one without entries. If
// the results differ, Restore depends on the state before. A machine that cannot be without entries is not tested.
func keepsEntries(codec Codec, fresh func() any) bool {
	bare := func() any {
		m := fresh()
		if v := reflect.ValueOf(m); v.Kind() == reflect.Pointer && !v.IsNil() {
			emptyMaps(v.Elem())
		}
		return m
	}
	machine := bare()
	snapshot, err := take(codec, machine)
	if err != nil {
		return false
	}
	first, err1 := copyMachine(codec, snapshot, fresh())
	second, err2 := copyMachine(codec, snapshot, bare())
	return err1 == nil && err2 == nil && !isAlike(codec, machine, first, second)
}

// emptyMaps replaces the maps of a variable, also in fields that are not exported. It does not follow pointers, because
// several machines may share their targets.
func emptyMaps(v reflect.Value) {
	switch v.Kind() {
	case reflect.Map:
		if !v.IsNil() {
			writable(v).Set(reflect.MakeMap(v.Type()))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			emptyMaps(v.Field(i))
		}
	default:
	}
}
