// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"
)

// A layout says how encoding/json treats a type.
type layout struct {
	encodes        bool // the type has its own conversion to JSON
	pointerEncodes bool // a pointer to it has
	decodes        bool // a pointer to it has its own conversion from JSON
	stored         []field
	lost           []field // fields that the author expects to be stored
	unexported     []field
}

// A field is a field of a struct, or of a struct that it embeds.
type field struct {
	index  []int
	path   string // in Go
	name   string // in JSON
	tagged bool   // the name is from a tag
	quoted bool   // it is a number that JSON stores as a string
	why    string // it gets lost

	omitEmpty, omitZero, asString bool // the options of its tag
}

// layouts has a *layout for each reflect.Type.
var layouts sync.Map

// cached returns the value for a type from a cache, and computes it the first time.
func cached[V any](cache *sync.Map, t reflect.Type, compute func(reflect.Type) V) V {
	v, isKnown := cache.Load(t)
	if !isKnown {
		v, _ = cache.LoadOrStore(t, compute(t))
	}
	return v.(V)
}

func layoutOf(t reflect.Type) *layout { return cached(&layouts, t, newLayout) }

func newLayout(t reflect.Type) *layout {
	pointer := reflect.PointerTo(t)
	l := &layout{encodes: encodes(t), pointerEncodes: encodes(pointer)}
	l.decodes = pointer.Implements(reflect.TypeFor[json.Unmarshaler]())
	if t.Kind() == reflect.Struct {
		l.stored, l.lost = resolveNames(l.flatten(t, field{}, nil))
		if isProtobuf(t) { // its unexported fields are the bookkeeping of that library
			l.unexported = nil
		}
		if l.pointerEncodes {
			l.lost = besideEncoder(t, maxDepth)
		}
	}
	return l
}

// indirect returns the target of a pointer type, and any other type as it is.
func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// below returns f as a field of an embedded struct.
func (f field) below(outer field) field {
	f.index, f.path = slices.Concat(outer.index, f.index), strings.TrimPrefix(outer.path+"."+f.path, ".")
	return f
}

// embedded returns the struct that a field embeds, directly or by a pointer; nil: it embeds none.
func embedded(f reflect.StructField) reflect.Type {
	t := indirect(f.Type)
	if !f.Anonymous || t.Kind() != reflect.Struct {
		return nil
	}
	return t
}

// flatten returns the fields that JSON considers in a struct. outer is the field that embeds it in the parents.
// It adds the unexported fields to l.
func (l *layout) flatten(t reflect.Type, outer field, parents []reflect.Type) (fields []field) {
	if slices.Contains(parents, t) {
		return nil
	}
	for i := range t.NumField() {
		f := t.Field(i)
		tag, inner := f.Tag.Get("json"), embedded(f)
		name, options, _ := strings.Cut(tag, ",")
		if strings.ContainsFunc(name, isReserved) {
			name = ""
		}
		has := func(option string) bool { return slices.Contains(strings.Split(options, ","), option) }
		this := field{index: []int{i}, path: f.Name, name: cmp.Or(name, f.Name), tagged: name != ""}.below(outer)
		this.omitEmpty = has("omitempty")
		this.omitZero = has("omitzero")
		this.asString = has("string")
		this.quoted = isInteger(f.Type) && this.asString
		switch {
		case tag == "-":
		case !f.IsExported() && inner == nil:
			l.unexported = append(l.unexported, this)
		case inner != nil && name == "":
			fields = append(fields, l.flatten(inner, this, append(parents, t))...)
		default:
			fields = append(fields, this)
		}
	}
	return fields
}

// isReserved reports whether a character makes JSON ignore the name in a tag.
func isReserved(c rune) bool {
	if c >= utf8.RuneSelf {
		return !unicode.IsLetter(c) && !unicode.IsDigit(c)
	}
	return unicode.IsControl(c) || strings.ContainsRune("\"'`\\", c)
}

// isOmitted reports whether JSON leaves out the field with this value.
func (f *field) isOmitted(v reflect.Value) bool {
	if f.omitZero && isZero(v) {
		return true
	}
	switch v.Kind() {
	case reflect.Struct, reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return false
	case reflect.Slice, reflect.Map, reflect.Array:
		return f.omitEmpty && v.Len() == 0
	default:
		return f.omitEmpty && v.IsZero()
	}
}

// isZero is the test of the option omitzero, which prefers a method IsZero.
func isZero(v reflect.Value) bool {
	type zeroer interface{ IsZero() bool }
	method := reflect.TypeFor[zeroer]()
	switch {
	case v.Type().Implements(method):
		if v.Kind() == reflect.Interface {
			v = v.Elem()
		}
		return !reflect.Indirect(v).IsValid() || v.Interface().(zeroer).IsZero()
	case reflect.PointerTo(v.Type()).Implements(method):
		return variable(v).Addr().Interface().(zeroer).IsZero()
	}
	return v.IsZero()
}

// variable returns a new variable with a shallow copy of v.
func variable(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}

// isBytes reports whether JSON writes a type as base64, unless it has its own conversion.
func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 && !layoutOf(t.Elem()).pointerEncodes
}

// isInteger reports whether a type is an integer without its own conversion, or a pointer to one.
func isInteger(t reflect.Type) bool {
	t = indirect(t)
	return t.Kind() >= reflect.Int && t.Kind() <= reflect.Uintptr && !encodes(reflect.PointerTo(t))
}

// resolveNames applies the rule of encoding/json for fields of the same name: the least nested one wins, and then the
// one with a tag. After a tie, all get lost.
func resolveNames(fields []field) (stored, lost []field) {
	for _, f := range fields {
		rival := slices.IndexFunc(fields, func(g field) bool {
			return g.name == f.name && g.path != f.path &&
				(len(g.index) < len(f.index) || len(g.index) == len(f.index) && (g.tagged || !f.tagged))
		})
		if rival < 0 {
			stored = append(stored, f)
			continue
		}
		f.why = fmt.Sprintf("%s has the same name in JSON; give one of them another name", fields[rival].path)
		lost = append(lost, f)
	}
	return stored, lost
}

// besideEncoder returns the fields that get lost because a struct has the conversion of a field that it embeds.
// Reflection does not tell such a method from the struct's own one, so this function tries it.
func besideEncoder(t reflect.Type, depth int) (lost []field) {
	defer func() {
		if recover() != nil { // the struct has its own method, which expects a proper value
			lost = nil
		}
	}()
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.Anonymous || !encodes(f.Type) && !encodes(reflect.PointerTo(f.Type)) {
			continue
		}
		lost = lostBeside(t, i, depth)
		if len(lost) > 0 {
			break
		}
	}
	return lost
}

// lostBeside fills all fields of a struct but an embedded one. If the struct has the JSON of that field before and
// after, it returns the others.
func lostBeside(t reflect.Type, encoder, depth int) (lost []field) {
	probe, f := reflect.New(t), t.Field(encoder)
	part := writable(probe.Elem().Field(encoder))
	if part.Kind() == reflect.Pointer {
		part.Set(reflect.New(part.Type().Elem()))
	}
	empty, err0 := json.Marshal(probe.Interface())
	why := fmt.Sprintf("the struct has the JSON of its embedded %s alone; give that field a name", f.Type)
	for i := range t.NumField() {
		g := t.Field(i)
		if i != encoder && g.Tag.Get("json") != "-" && fill(writable(probe.Elem().Field(i)), maxDepth) {
			lost = append(lost, field{index: []int{i}, path: g.Name, why: why})
		}
	}
	whole, err1 := json.Marshal(probe.Interface())
	alone, err2 := json.Marshal(part.Addr().Interface())
	if cmp.Or(err0, err1, err2) != nil || !bytes.Equal(empty, alone) || !bytes.Equal(whole, alone) {
		return nil
	}
	inner := embedded(f)
	if inner != nil && depth > 0 {
		for _, g := range besideEncoder(inner, depth-1) {
			lost = append(lost, g.below(field{index: []int{encoder}, path: f.Name}))
		}
	}
	return lost
}

// writable returns a field of a probe in a form that can be set, also if it is not exported.
func writable(v reflect.Value) reflect.Value {
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

// maxDepth ends the probing of recursive types.
const maxDepth = 4

// fill gives a variable another value than zero, and reports whether it could. It leaves the unexported fields of
// structs alone, so a mutex stays unlocked.
func fill(v reflect.Value, depth int) (filled bool) {
	switch kind := v.Kind(); {
	case depth == 0:
		return false
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.CanFloat():
		v.SetFloat(1)
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString("1")
	case kind == reflect.Interface && v.NumMethod() == 0:
		v.Set(reflect.ValueOf(1))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), depth-1)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), depth-1)
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case kind == reflect.Array:
		return v.Len() > 0 && fill(v.Index(0), depth-1)
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1, 0)))
	case kind == reflect.Struct:
		for i := range v.NumField() {
			filled = v.Field(i).CanSet() && fill(v.Field(i), depth-1) || filled
		}
		return filled
	default:
		return false
	}
	return true
}
