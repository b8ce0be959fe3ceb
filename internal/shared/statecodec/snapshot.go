// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"errors"
	"io"
	"reflect"
)

// A Freezer writes its snapshots beside later calls of Apply. It needs the method Restore. Equal states need not give
// equal bytes.
type Freezer interface {
	Freeze() func(io.Writer) error
}

type restorer interface {
	Restore(io.Reader) error
}

// snapshotter is a machine that writes its own snapshots.
type snapshotter interface {
	Snapshot(io.Writer) error
	restorer
}

// Side is the part of a snapshot that copies do not compare.
type Side struct {
	Table      []byte   // for Load; nil: the state needs none. Equal states can have different tables
	Unrecorded []string // sentences about fields that a restore changes, for example because they overlap
	IsLossy    bool     // Unrecorded is about values of this state, and not only about its type
}

// IsCustom reports whether the machine's own methods, or another codec than JSON, write its snapshots.
func IsCustom(codec Codec, machine any) bool {
	_, restores := machine.(restorer)
	return restores || !isJSON(codec)
}

// Save writes the main bytes of a snapshot, and returns the rest.
func Save(codec Codec, machine any, w Sink) (Side, error) {
	return save(codec, machine, w, true)
}

// SaveValues writes the same bytes as Save, and makes no table.
func SaveValues(codec Codec, machine any, w Sink) error {
	_, err := save(codec, machine, w, false)
	return err
}

func save(codec Codec, machine any, w Sink, wantsSide bool) (side Side, err error) {
	defer Catch(&err)
	switch m := machine.(type) {
	case Freezer:
		return side, m.Freeze()(w)
	case snapshotter:
		return side, m.Snapshot(w)
	}
	if IsCustom(codec, machine) {
		main, err := codec.Marshal(machine)
		_, _ = w.Write(main)
		return side, err
	}
	g, err := writeState(machine, w)
	if err != nil || !wantsSide {
		return side, err
	}
	return g.side()
}

// Load returns the machine of a snapshot. It never discards fresh: after an error, the caller does.
func Load(codec Codec, fresh any, r io.Reader, table []byte) (machine any, err error) {
	defer Catch(&err)
	if IsCustom(codec, fresh) && len(table) > 0 && table[0] != tablePatch {
		return nil, errors.New("the state is in the side table of the snapshot, which only the default format reads")
	}
	m, restores := fresh.(restorer)
	if restores {
		return fresh, m.Restore(r)
	}
	b, err := readAll(r)
	if err != nil {
		return nil, err
	}
	empty := reflect.New(reflect.TypeOf(fresh)) // a decoder would keep what fresh has in its maps
	if IsCustom(codec, fresh) {
		err = codec.Unmarshal(b, empty.Interface())
	} else {
		err = decodeState(empty.Elem(), b, table, maxSpare)
	}
	return empty.Elem().Interface(), err
}

// LoadDefault reads a snapshot of the default format for a type that has since gained its own format. It returns nil
// unless the type's fields hold exactly the stored values.
func LoadDefault(t reflect.Type, main, table []byte) (machine any) {
	defer func() { _ = recover() }() // the method Restore gets its turn
	state := reflect.New(t).Elem()
	if checkFields(t, false, nil, map[reflect.Type]bool{}) != nil || decodeState(state, main, table, maxSpare) != nil {
		return nil
	}
	again, err := encodeState(state.Interface())
	if err != nil || !bytes.Equal(main, again) {
		return nil
	}
	return state.Interface()
}

// Discard calls the optional method Discard of a Freezer. In other machines, that name can have another meaning.
func Discard(machine any) {
	defer func() { _ = recover() }() // the program has no further use for the state
	m, ok := machine.(interface {
		Freezer
		Discard()
	})
	if ok {
		m.Discard()
	}
}

// Catch turns a panic into an error. The caller defers it.
func Catch(err *error) {
	v := recover()
	if v != nil {
		*err = Panicked(v)
	}
}
