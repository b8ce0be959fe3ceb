// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// unsetMark follows the colon of each field that has Go's zero value at the sender of an operation. JSON alone cannot
// tell such a field from a pointer to zero. Encoders write no white space, and the decoders of all releases ignore it.
const unsetMark = ' '

// Operations encodes and decodes the operations of a state machine. Its methods may be called concurrently.
type Operations[Op any] struct {
	Outline Outline // nil with another codec than JSON

	codec         Codec
	alwaysDecodes bool
	hasTimes      bool // see mayHaveTimes
}

// NewOperations returns the Operations for a codec.
func NewOperations[Op any](codec Codec) *Operations[Op] {
	o := &Operations[Op]{codec: codec, hasTimes: mayHaveTimes(reflect.TypeFor[Op]())}
	if isJSON(codec) {
		o.Outline = OutlineOf(reflect.TypeFor[Op]())
		o.alwaysDecodes = alwaysDecodes(reflect.TypeFor[Op](), map[reflect.Type]bool{})
	}
	return o
}

// alwaysDecodes reports whether a type has no conversion, interface or recursion, so that JSON decodes all that it
// encodes. A type under inspection is false in known.
func alwaysDecodes(t reflect.Type, known map[reflect.Type]bool) bool {
	always, isKnown := known[t]
	if isKnown {
		return always
	}
	known[t] = false
	l := layoutOf(t)
	always = t.Kind() != reflect.Interface && !l.pointerEncodes && !hasDecoder(t)
	if t.Kind() == reflect.Map {
		always = always && alwaysDecodes(t.Key(), known)
	}
	if t.Kind() == reflect.Pointer || isCollection(t) {
		always = always && alwaysDecodes(t.Elem(), known)
	}
	for _, f := range l.stored {
		always = always && alwaysDecodes(t.FieldByIndex(f.index).Type, known)
	}
	known[t] = always
	return always
}

// Encode encodes an operation in at most so many bytes. It refuses an operation that Decode would refuse.
func (o *Operations[Op]) Encode(operation Op, most int) ([]byte, error) {
	boxed := any(operation)
	b, err := encode(o.codec, reflect.TypeFor[Op](), boxed)
	if err != nil {
		return nil, err
	}
	if len(b) > most {
		return nil, fmt.Errorf("the encoded operation has %d bytes; use at most %d", len(b), most)
	}
	if !o.alwaysDecodes {
		err = o.tryDecoding(b)
	}
	if err != nil {
		return nil, fmt.Errorf("the encoded operation cannot be decoded, so it was not sent: %w", err)
	}
	if o.Outline == nil || hasOnlySetScalars(reflect.ValueOf(boxed)) {
		return b, nil
	}
	m := marker{cursor: cursor{text: b}}
	m.value(reflect.ValueOf(boxed))
	return m.finish(len(b)+m.count <= most), nil
}

func (o *Operations[Op]) tryDecoding(b []byte) (err error) {
	defer Catch(&err)
	return o.Decode(new(Strict), b, new(Op))
}

// Decode decodes an operation into a zero variable. It refuses a field that is set, and that the type lacks.
func (o *Operations[Op]) Decode(strict *Strict, b []byte, into *Op) error {
	if o.Outline == nil {
		return o.codec.Unmarshal(b, into)
	}
	err := strict.Unmarshal(b, into)
	if err == nil || !json.Valid(b) {
		return err
	}
	field := o.Outline.UnknownField(b)
	if field != "" {
		return fmt.Errorf("it sets the unknown field %q", field)
	}
	*into = *new(Op)
	return json.Unmarshal(b, into)
}

// hasOnlySetScalars reports whether a value is a flat struct without a zero field, which needs no marker.
func hasOnlySetScalars(v reflect.Value) bool {
	if v.Kind() != reflect.Struct {
		return false
	}
	for i := range v.NumField() {
		f := v.Field(i)
		if !isScalar(f.Kind()) || f.IsZero() {
			return false
		}
	}
	return true
}

// A marker walks through a value and its JSON, and marks the unset fields.
type marker struct {
	cursor
	count int // of the colons that pendingMark has replaced
}

// pendingMark stands for a colon and its unsetMark. No JSON has this byte.
const pendingMark = 0

// finish inserts the marks in place. If they do not fit, all fields count as set.
func (m *marker) finish(fits bool) []byte {
	if !fits {
		return bytes.ReplaceAll(m.text, []byte{pendingMark}, []byte{':'})
	}
	end := len(m.text)
	b := slices.Grow(m.text, m.count)[:end+m.count]
	for shift := m.count; shift > 0; shift-- {
		i := bytes.LastIndexByte(b[:end], pendingMark)
		copy(b[i+1+shift:], b[i+1:end])
		b[i+shift-1], b[i+shift] = ':', unsetMark
		end = i
	}
	return b
}

func (m *marker) value(v reflect.Value) {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if isScalar(v.Kind()) || !mayHaveFields(v.Type()) {
		m.skip()
		return
	}
	l := layoutOf(v.Type())
	switch {
	case l.pointerEncodes:
		m.skip()
	case v.Kind() == reflect.Struct && m.enter('{'):
		m.fields(v, l.stored)
	case v.Kind() == reflect.Map && m.enter('{'):
		m.entries(v)
	case m.enter('['):
		for i := 0; m.more(); i++ {
			m.value(v.Index(i))
		}
	default:
		m.skip()
	}
}

// mayHaveFields spares the marker the elements of plain collections.
func mayHaveFields(t reflect.Type) bool {
	if isCollection(t) {
		t = t.Elem()
	}
	return !isScalar(t.Kind())
}

// isScalar is also true for the kind of a missing value.
func isScalar(k reflect.Kind) bool { return k <= reflect.Complex128 || k == reflect.String }

// fields relies on JSON having the fields in their order.
func (m *marker) fields(v reflect.Value, rest []field) {
	for m.more() {
		name := m.key()
		i := 0
		for i < len(rest) && rest[i].name != string(name) {
			i++
		}
		if i == len(rest) {
			m.skip()
			continue
		}
		index := rest[i].index
		rest = rest[i+1:]
		if !isUnset(v, index) {
			m.value(v.FieldByIndex(index))
			continue
		}
		m.text[m.at-1] = pendingMark
		m.count++
		m.skip()
	}
}

// isUnset reports whether a field is zero. An embedded pointer to a zero struct has only its fields in JSON, so these
// count as set.
func isUnset(v reflect.Value, index []int) bool {
	for _, i := range index {
		if v.Kind() == reflect.Pointer && v.Elem().IsZero() {
			return false
		}
		v = reflect.Indirect(v).Field(i)
	}
	return v.IsZero()
}

func (m *marker) entries(v reflect.Value) {
	values := make(map[string]reflect.Value, v.Len())
	for key, value := range v.Seq2() {
		name, _ := keyName(key) // JSON has encoded it
		values[replaced(name)] = value
	}
	if len(values) < v.Len() { // equal names would pair a value with the JSON of another one
		clear(values)
	}
	for m.more() {
		m.value(values[string(m.key())])
	}
}
