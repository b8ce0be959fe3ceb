// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
)

// CheckState refuses a machine whose fields or methods do not suit snapshots. It calls none of the methods.
func CheckState(codec Codec, machine any) error {
	switch machine.(type) {
	case snapshotter, interface {
		Freezer
		restorer
	}:
		return nil
	case Freezer:
		return fmt.Errorf("%T has the method Freeze; write the method Restore(io.Reader) error too", machine)
	case interface{ Snapshot(io.Writer) error }, interface{ Restore(io.Reader) error }:
		return fmt.Errorf("%T has one of the methods Snapshot(io.Writer) error and Restore(io.Reader) error; write both", machine)
	}
	if !isJSON(codec) {
		return nil
	}
	if err := checkFields(reflect.TypeOf(machine), false, nil, map[reflect.Type]bool{}); err != nil {
		return fmt.Errorf("%w; or write the methods Snapshot and Restore", err)
	}
	return nil
}

// CheckValues refuses types of operations and results that would lose something on their way.
func CheckValues(codec Codec, types ...reflect.Type) error {
	if !isJSON(codec) {
		return nil
	}
	for _, t := range types {
		if err := checkFields(t, true, nil, map[reflect.Type]bool{}); err != nil {
			return err
		}
	}
	return nil
}

// checkFields finds a part of a type that JSON would lose. Values of type any change when they are decoded: a number
// becomes a float64. Operations and results can have them, because every copy gets the decoded value.
func checkFields(t reflect.Type, values bool, path []string, seen map[reflect.Type]bool) error {
	if seen[t] {
		return nil
	}
	seen[t] = true
	if err := checkLost(t, path); err != nil && !values { // Encode checks each operation
		return err
	}
	if Converts(t) {
		return nil
	}
	wrong := func(why string) error {
		name := t.String()
		if len(path) > 0 {
			name = strings.Join(path, ".")
		}
		return fmt.Errorf("%s %s", name, why)
	}
	switch t.Kind() {
	case reflect.Chan, reflect.Func, reflect.UnsafePointer, reflect.Complex64, reflect.Complex128:
		return wrong("cannot be encoded: it is a " + t.Kind().String())
	case reflect.Interface:
		if !values || t.NumMethod() > 0 {
			return wrong("is an interface, and a decoder does not know its type; use a struct")
		}
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return checkFields(t.Elem(), values, path, seen)
	case reflect.Struct:
		if len(path) == 0 {
			path = []string{t.Name()}
		}
		for f := range t.Fields() {
			path := append(path[:len(path):len(path)], f.Name)
			tag := f.Tag.Get("json")
			embedded := f.Anonymous && f.Type.Kind() == reflect.Struct // its exported fields count
			switch name := strings.Join(path, "."); {
			case !f.IsExported() && !embedded && isProtobuf(t):
				return fmt.Errorf("%s is a protobuf message, which the default codec JSON cannot store; "+
					"open the space with replicated.WithCodec, and a codec that calls proto.Marshal", t)
			case !f.IsExported() && !embedded:
				return fmt.Errorf("the field %s would get lost, because its name begins with a small letter", name)
			case tag == "-" && !values:
				return fmt.Errorf(`the field %s would get lost in snapshots, because of its tag json:"-"`, name)
			case strings.Contains(tag, ",omitempty") && f.Type.Kind() == reflect.Map && !values:
				return fmt.Errorf("the field %s would be nil after a snapshot if it was empty; remove omitempty from its tag", name)
			case tag == "-":
				continue
			}
			if err := checkFields(f.Type, values, path, seen); err != nil {
				return err
			}
		}
	default:
	}
	return nil
}

// checkLost refuses a struct, or a pointer to one, in which a field hides another one from JSON.
func checkLost(t reflect.Type, path []string) error {
	t = indirect(t)
	lost := layoutOf(t).lost
	if len(lost) == 0 {
		return nil
	}
	name := cmp.Or(strings.Join(path, "."), t.Name())
	return fmt.Errorf("the field %s.%s would get lost in snapshots, because %s", name, lost[0].path, lost[0].why)
}

// CheckEntries refuses a type for the entries of a map if JSON would store none of its fields. Other types can have
// fields that are not stored.
func CheckEntries(codec Codec, t reflect.Type) error {
	if !isJSON(codec) {
		return nil
	}
	addressable := false // then JSON also calls the methods of a pointer
	for seen := map[reflect.Type]bool{}; !seen[t]; t = t.Elem() {
		seen[t] = true
		if encodes(t) || addressable && encodes(reflect.PointerTo(t)) {
			return nil
		}
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice:
			addressable = true
		case reflect.Map:
			addressable = false
		case reflect.Array:
		case reflect.Struct:
			return lostField(t, t.Name())
		default:
			return nil
		}
	}
	return nil
}

// lostField names the first field of a struct if JSON stores none.
func lostField(t reflect.Type, path string) (first error) {
	for f := range t.Fields() {
		name := strings.TrimPrefix(path+"."+f.Name, ".")
		tag := f.Tag.Get("json")
		embedded := f.Anonymous && f.Type.Kind() == reflect.Struct
		var err error
		switch {
		case tag == "-":
			err = fmt.Errorf(`the field %s would get lost, because of its tag json:"-"`, name)
		case !f.IsExported() && !embedded:
			err = fmt.Errorf("the field %s would get lost, because its name begins with a small letter", name)
		case embedded && (tag == "" || tag[0] == ','): // its exported fields count
			if err = lostField(f.Type, name); err == nil && f.Type.NumField() > 0 {
				return nil
			}
		default:
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

// isProtobuf reports whether a struct is a generated protobuf message.
func isProtobuf(t reflect.Type) bool {
	_, ok := reflect.PointerTo(t).MethodByName("ProtoReflect")
	return ok
}

// encodes reports whether a type has its own conversion to JSON.
func encodes(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// Converts reports whether a type has its own conversion to JSON and back.
func Converts(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	return t.Implements(reflect.TypeFor[json.Marshaler]()) && t.Implements(reflect.TypeFor[json.Unmarshaler]()) ||
		t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) && t.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}
