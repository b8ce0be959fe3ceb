// SPDX-License-Identifier: Apache-2.0

// Package statecodec takes and restores snapshots of programs' state machines, and refuses types and values that would
// lose data on the way. Packages replicated and evensongtest share it, so a user's test treats a machine as a program
// does.
package statecodec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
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

// snapshotter is a machine that writes its own snapshots.
type snapshotter interface {
	Snapshot(io.Writer) error
	Restore(io.Reader) error
}

// Save writes a snapshot of a machine.
func Save(codec Codec, machine any, w io.Writer) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = Panicked(v)
		}
	}()
	if s, ok := machine.(snapshotter); ok {
		return s.Snapshot(w)
	}
	b, err := codec.Marshal(machine)
	if err != nil {
		return err
	}
	_, err = w.Write(b)
	return err
}

// Load returns the machine of a snapshot.
func Load(codec Codec, fresh any, r io.Reader) (machine any, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = Panicked(v)
		}
	}()
	if s, ok := fresh.(snapshotter); ok {
		return fresh, s.Restore(r)
	}
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	empty := reflect.New(reflect.TypeOf(fresh)) // a decoder would keep what fresh has in its maps
	err = codec.Unmarshal(b, empty.Interface())
	return empty.Elem().Interface(), err
}

// TakeSnapshot returns a snapshot with the default codec. It refuses machines that replicated.OpenMachine refuses.
func TakeSnapshot(machine any) ([]byte, error) {
	apply := reflect.ValueOf(machine).MethodByName("Apply")
	if apply.IsValid() && apply.Type().NumIn() == 2 && apply.Type().NumOut() == 1 {
		if err := CheckValues(JSON{}, apply.Type().In(1), apply.Type().Out(0)); err != nil {
			return nil, err
		}
	}
	if err := checkState(JSON{}, machine); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err := Save(JSON{}, machine, &b)
	return b.Bytes(), err
}

// RestoreSnapshot returns the machine of a snapshot from TakeSnapshot. fresh is a new machine.
func RestoreSnapshot(fresh any, snapshot []byte) (any, error) {
	return Load(JSON{}, fresh, bytes.NewReader(snapshot))
}

// CheckMachine checks the fields of a new machine. Then it restores a snapshot of that machine, and compares.
func CheckMachine(codec Codec, fresh func() any) error {
	machine := fresh()
	if err := checkState(codec, machine); err != nil {
		return err
	}
	var first, second bytes.Buffer
	err := Save(codec, machine, &first)
	if err == nil {
		err = copyMachine(codec, first.Bytes(), fresh(), &second)
	}
	if err == nil && !bytes.Equal(first.Bytes(), second.Bytes()) {
		err = errors.New("the snapshot of a restored machine differs from the one that it was restored from")
	}
	if err == nil && keepsEntries(codec, fresh) {
		err = errors.New("the method Restore keeps entries of a map that the snapshot does not have; empty the maps of the state first")
	}
	if err != nil {
		return fmt.Errorf("snapshot of %T: %w", machine, err)
	}
	return nil
}

// copyMachine restores a snapshot into a machine, and writes the snapshot of that.
func copyMachine(codec Codec, snapshot []byte, into any, w io.Writer) error {
	machine, err := Load(codec, into, bytes.NewReader(snapshot))
	if err == nil {
		err = Save(codec, machine, w)
	}
	return err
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
	var snapshot, first, second bytes.Buffer
	return Save(codec, bare(), &snapshot) == nil &&
		copyMachine(codec, snapshot.Bytes(), fresh(), &first) == nil &&
		copyMachine(codec, snapshot.Bytes(), bare(), &second) == nil &&
		!bytes.Equal(first.Bytes(), second.Bytes())
}

// emptyMaps replaces the maps of a variable, also in fields that are not exported. It does not follow pointers, because
// several machines may share their targets.
func emptyMaps(v reflect.Value) {
	switch v.Kind() {
	case reflect.Map:
		if !v.IsNil() {
			reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem().Set(reflect.MakeMap(v.Type()))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			emptyMaps(v.Field(i))
		}
	default:
	}
}

// Panicked describes a panic. A deferred function calls it.
func Panicked(v any) error {
	pcs := make([]uintptr, 32)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	for {
		f, more := frames.Next()
		if !strings.HasPrefix(f.Function, "runtime.") || !more {
			return fmt.Errorf("panic at %s:%d: %v", filepath.Base(f.File), f.Line, v)
		}
	}
}
