// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"sync"
	"time"
	"unicode/utf8"
)

// Encode encodes a value. With the default codec, it refuses a value that would not come back as it is. Unexported
// fields, fields with the tag json:"-", and the results of a type's own conversion count as intended.
func Encode[V any](codec Codec, value V) ([]byte, error) {
	return encode(codec, reflect.TypeFor[V](), value)
}

// encode is Encode for a variable of type t.
func encode(codec Codec, t reflect.Type, value any) ([]byte, error) {
	b, err := codec.Marshal(value)
	if err != nil || !isJSON(codec) {
		return b, err
	}
	if isPlain(t) && !hasReplacement(b) {
		return b, nil
	}
	err = findChange(t, value, target{})
	if err != nil {
		return nil, err
	}
	return b, nil
}

func hasReplacement(b []byte) bool {
	return bytes.Contains(b, []byte(escapedReplacement)) || bytes.Contains(b, []byte("\ufffd"))
}

// findChange describes a change in a value that JSON has encoded for a variable of type t; nil: there is none.
func findChange(t reflect.Type, value any, to target) error {
	var c *change
	v := reflect.ValueOf(value)
	if t.Kind() == reflect.Interface {
		c = inInterface(t, v, to)
	} else {
		c = inValue(v, to)
	}
	if c != nil {
		return fmt.Errorf("the value%s %s", c.path, c.why)
	}
	return nil
}

// plainTypes has the result of isPlain for each reflect.Type.
var plainTypes sync.Map

// isPlain reports whether JSON can change a value of a type only in strings that are not UTF-8. The encoding then has a
// replacement character, so most values need no inspection.
func isPlain(t reflect.Type) bool {
	return cached(&plainTypes, t, func(t reflect.Type) bool { return hasPlainParts(t, map[reflect.Type]bool{}) })
}

// hasPlainParts follows a type as inValue follows a value.
func hasPlainParts(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return true
	}
	seen[t] = true
	if t.Kind() == reflect.Pointer {
		return hasPlainParts(t.Elem(), seen)
	}
	l := layoutOf(t)
	if t.Kind() == reflect.Interface || len(l.lost) > 0 {
		return false
	}
	if l.pointerEncodes { // without encodes, it depends on the place of the value whether JSON calls the method
		return l.encodes
	}
	for _, f := range l.stored {
		if !hasPlainParts(t.FieldByIndex(f.index).Type, seen) {
			return false
		}
	}
	return !isCollection(t) || hasPlainParts(t.Elem(), seen)
}

// A change is a part of a value that JSON would change.
type change struct{ path, why string }

// A target is what decodes a part of a value.
type target struct {
	decoder  decoder
	isResult bool // unexported fields count as content, and so does being an error
}

type decoder uint8

const (
	typed   decoder = iota // a variable of the same type
	untyped                // a variable of type any, in which numbers become float64
	custom                 // a method UnmarshalJSON of an enclosing type
)

// inValue finds a change in a value that JSON has encoded, so it has no cycle; nil: there is none.
func inValue(v reflect.Value, to target) *change {
	switch v.Kind() {
	case reflect.Invalid:
		return nil
	case reflect.Pointer:
		return inValue(v.Elem(), to)
	case reflect.Interface:
		return inInterface(v.Type(), v.Elem(), to)
	default:
	}
	l := layoutOf(v.Type())
	if l.decodes && to.decoder == typed {
		to.decoder = custom
	}
	if l.encodes || l.pointerEncodes && v.CanAddr() {
		return cmp.Or(inLost(v, l), inNumbers(v, to))
	}
	switch v.Kind() {
	case reflect.Struct:
		return inStruct(v, l, to)
	case reflect.Map:
		return inMap(v, to)
	case reflect.Slice, reflect.Array:
		return inList(v, to)
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return &change{why: "is not valid UTF-8, and JSON would change it; use []byte"}
		}
		if v.Type() == reflect.TypeFor[json.Number]() {
			return inNumbers(v, to)
		}
	case reflect.Int, reflect.Int64, reflect.Uint, reflect.Uint64, reflect.Uintptr:
		return inNumbers(v, to)
	default:
	}
	return nil
}

// inInterface finds a change in the contents of an interface of type t.
func inInterface(t reflect.Type, v reflect.Value, to target) *change {
	switch {
	case !v.IsValid() || to.decoder == custom:
		return inValue(v, to)
	case to.decoder == typed && t.NumMethod() > 0:
		return &change{why: fmt.Sprintf("cannot be read again, because %s is an interface; use a string or a struct", t)}
	case isError(v) && isOpaque(reflect.Indirect(v)), to.isResult && isError(v) && hasEmptyJSON(v):
		return &change{why: "is an error, whose text JSON does not store; use a string"}
	}
	to.decoder = untyped
	return inValue(v, to)
}

func isError(v reflect.Value) bool { return v.Type().Implements(reflect.TypeFor[error]()) }

func hasEmptyJSON(v reflect.Value) bool {
	b, err := marshal(v)
	return err == nil && string(b) == "{}"
}

// isOpaque reports whether JSON stores nothing of a value.
func isOpaque(v reflect.Value) bool {
	if v.Kind() != reflect.Struct || v.IsZero() {
		return false
	}
	l := layoutOf(v.Type())
	return len(l.stored) == 0 && !l.encodes && (!l.pointerEncodes || !v.CanAddr())
}

// inLost finds an exported field that has a value and is not stored.
func inLost(v reflect.Value, l *layout) *change {
	for _, f := range l.lost {
		part, err := v.FieldByIndexErr(f.index)
		if err == nil && !part.IsZero() && part.CanInterface() && !comesBack(v, f) {
			return &change{"." + f.path, "would get lost, because " + f.why}
		}
	}
	return nil
}

// comesBack reports whether decoding restores a field that is not stored, as a method UnmarshalJSON can.
func comesBack(v reflect.Value, f field) bool {
	defer func() { _ = recover() }() // an embedded pointer is nil, so nothing comes back
	back := reflect.New(v.Type())
	b, err := marshal(v)
	return err == nil && json.Unmarshal(b, back.Interface()) == nil &&
		reflect.DeepEqual(back.Elem().FieldByIndex(f.index).Interface(), v.FieldByIndex(f.index).Interface())
}

// marshal encodes a part of a value, with the methods that JSON calls in its place.
func marshal(v reflect.Value) ([]byte, error) {
	if v.CanAddr() {
		v = v.Addr()
	}
	return json.Marshal(v.Interface())
}

func inStruct(v reflect.Value, l *layout, to target) *change {
	if l.pointerEncodes && isOpaque(v) {
		return &change{why: fmt.Sprintf("would get lost, because the JSON of %s needs a pointer; use one", v.Type())}
	}
	for _, f := range l.stored {
		part, err := v.FieldByIndexErr(f.index)
		if err != nil || f.quoted { // an embedded pointer is nil, or a string keeps all digits
			continue
		}
		c := inValue(part, to)
		if c != nil {
			c.path = "." + f.path + c.path
			return c
		}
	}
	if to.isResult && to.decoder != custom {
		c := inUnexported(v, l)
		if c != nil {
			return c
		}
	}
	if l.pointerEncodes { // l.lost is about the method, which JSON has not called
		return nil
	}
	return inLost(v, l)
}

// inUnexported finds an unexported field that has a value.
func inUnexported(v reflect.Value, l *layout) *change {
	for _, f := range l.unexported {
		part, err := v.FieldByIndexErr(f.index)
		if err == nil && !part.IsZero() {
			return &change{"." + f.path, "would get lost, because its name begins with a small letter"}
		}
	}
	return nil
}

func inMap(v reflect.Value, to target) *change {
	for key, value := range v.Seq2() {
		c := inValue(value, to)
		if key.Kind() == reflect.String && !utf8.ValidString(key.String()) {
			c = &change{why: "has a key that is not valid UTF-8, and JSON would change it; encode it, such as in hex"}
		}
		if c != nil {
			c.path = fmt.Sprintf("[%#v]%s", key, c.path)
			return c
		}
	}
	return nil
}

func inList(v reflect.Value, to target) *change {
	kind := v.Type().Elem().Kind()
	if kind == reflect.Uint8 || (to.decoder != untyped && kind <= reflect.Float64) { // these numbers come back
		return nil
	}
	for i := range v.Len() {
		c := inValue(v.Index(i), to)
		if c != nil {
			c.path = fmt.Sprintf("[%d]%s", i, c.path)
			return c
		}
	}
	return nil
}

// isShort reports whether a value is of type int or int64, and so small that a float64 keeps it.
func isShort(v reflect.Value) bool {
	plain := v.Type() == reflect.TypeFor[int]() || v.Type() == reflect.TypeFor[int64]()
	return plain && v.Int() > -1<<53 && v.Int() < 1<<53
}

// inNumbers finds a number in the JSON of a value that its target would round.
func inNumbers(v reflect.Value, to target) *change {
	if to.decoder != untyped || !v.CanInterface() || isShort(v) {
		return nil
	}
	b, err := marshal(v)
	if err != nil {
		return nil
	}
	for n := range numbers(b) {
		r := rounded(n)
		if r != "" {
			return &change{why: fmt.Sprintf("would come back as %s instead of %s; %s", r, n, exactAdvice)}
		}
	}
	return nil
}

// Immutable reports whether callers can share a value of a type: none can change what another one sees.
func Immutable(t reflect.Type) bool {
	if t == reflect.TypeFor[time.Time]() {
		return true
	}
	switch t.Kind() {
	case reflect.Array:
		return Immutable(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if !Immutable(t.Field(i).Type) {
				return false
			}
		}
		return true
	default:
		return (t.Kind() >= reflect.Bool && t.Kind() <= reflect.Complex128) || t.Kind() == reflect.String
	}
}
