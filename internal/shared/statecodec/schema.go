// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// A schema has the plans of all types in a state. It does not change after schemaOf has returned it.
type schema struct {
	root     *plan // of a pointer to the variable that holds the machine
	plans    map[reflect.Type]*plan
	classes  map[reflect.Type]int
	names    []string // of all fields; a table refers to them by index
	pending  []*plan  // references whose elem is not set yet
	warnings []string // about types that no snapshot can have

	isFlat      bool // the type bounds the number of references, so no state has a cycle, or grows by repetition
	omitsFloats bool // JSON can leave out a negative zero
	hasDecoder  bool // a method UnmarshalJSON can rearrange values that a table describes
}

// A plan says how to walk the values of a type. Pointers, maps and slices are references.
type plan struct {
	t            reflect.Type
	kind         reflect.Kind
	traits       traits
	elem         *plan
	class        int                // equal for types of references that convert to each other
	pointerClass int                // the class of a pointer to the type
	members      []*member          // the fields to walk
	byName       map[string]*member // also has the fields behind embedded pointers

	isOpaque     bool // the type has its own conversion, so a walk does not enter it
	isBytes      bool
	decodes      bool
	needsAddress bool // JSON stores nothing of a value that lies in a map, as with big.Int
}

// traits say what a value can contain without following a reference. A walk skips values without the wanted traits.
type traits uint16

const (
	hasReference traits = 1 << iota
	hasText
	hasFloat
	hasNumber // a json.Number, which JSON restores as "0" if it is empty
	hasConversion
	hasPointerMethod // see needsAddress
	hasNull          // no plan has it: a scan wants it if a conversion may have returned null
	hasTime          // a time.Time, whose zone the JSON does not show
	hasOther
	allTraits = ^traits(0)
)

// A member is a field that JSON stores, or an embedded struct with such fields. The fields of an embedded value are
// members of the outer struct, so that a later version can move them.
type member struct {
	field
	plan        *plan
	label       int    // index in schema.names
	title       string // for people
	isEmbedded  bool
	isRecursive bool // an embedded pointer leads back to its struct, where JSON stops
}

// embeddedPrefix begins the name of an embedded member. No name from a tag has a comma.
const embeddedPrefix = ","

// schemas has a *schema for the reflect.Type of each machine.
var schemas sync.Map

func schemaOf(t reflect.Type) *schema { return cached(&schemas, t, newSchema) }

func newSchema(t reflect.Type) *schema {
	s := &schema{plans: map[reflect.Type]*plan{}, classes: map[reflect.Type]int{}}
	s.root = s.planOf(reflect.PointerTo(t))
	for i := 0; i < len(s.pending); i++ {
		p := s.pending[i]
		p.elem = s.planOf(p.t.Elem())
		if p.kind == reflect.Map && !isKey(p.t.Key()) {
			s.warnings = append(s.warnings, fmt.Sprintf("snapshots fail as soon as the state has a %s; "+
				"give its keys the methods MarshalText and UnmarshalText", p.t))
		}
	}
	s.isFlat = s.root.isFlat(maxDepth)
	return s
}

// planOf leaves the targets of references for later, so it meets no unfinished plan in a recursive type.
func (s *schema) planOf(t reflect.Type) *plan {
	p := s.plans[t]
	if p != nil {
		return p
	}
	l := layoutOf(t)
	p = &plan{t: t, kind: t.Kind(), traits: hasOther, decodes: l.decodes, isBytes: isBytes(t)}
	s.plans[t] = p
	p.isOpaque = l.pointerEncodes
	p.pointerClass = s.classOf(reflect.PointerTo(t))
	s.hasDecoder = s.hasDecoder || (l.decodes && !p.isOpaque)
	switch {
	case p.isReference():
		p.traits = hasReference
		p.class = s.classOf(t)
		if !p.isOpaque {
			s.pending = append(s.pending, p)
		}
	case p.isOpaque:
		isHidden := p.kind == reflect.Struct && len(l.stored) == 0
		p.needsAddress = isHidden && !l.encodes && Converts(t)
		p.traits = hasConversion
		if t == timeType {
			p.traits |= hasTime
		}
		if p.needsAddress {
			p.traits |= hasPointerMethod
		}
	case p.kind == reflect.Struct:
		p.byName = map[string]*member{}
		for _, f := range l.stored {
			s.addField(p, f)
		}
		s.addRecursive(p)
	case p.kind == reflect.Array:
		p.elem = s.planOf(t.Elem())
		p.traits |= p.elem.traits
	case t == reflect.TypeFor[json.Number]():
		p.traits = hasNumber
	case p.kind == reflect.String:
		p.traits = hasText
	case p.kind == reflect.Float32 || p.kind == reflect.Float64:
		p.traits = hasFloat
	}
	return p
}

func (s *schema) classOf(t reflect.Type) int {
	switch {
	case t.Kind() == reflect.Pointer:
		t = reflect.PointerTo(t.Elem())
	case layoutOf(t).pointerEncodes: // its contents have their own form
	case t.Kind() == reflect.Map:
		t = reflect.MapOf(t.Key(), t.Elem())
	default:
		t = reflect.SliceOf(t.Elem())
	}
	if s.classes[t] == 0 {
		s.classes[t] = len(s.classes) + 1
	}
	return s.classes[t]
}

// addField adds a stored field to a struct, after the embedded structs that lead to it.
func (s *schema) addField(p *plan, f field) {
	steps := strings.Split(f.path, ".")
	for n := 1; n < len(steps); n++ {
		path := strings.Join(steps[:n], ".")
		outer := s.addMember(p, field{index: f.index[:n], path: path, name: embeddedPrefix + path})
		outer.isEmbedded = true
		if outer.plan.kind == reflect.Pointer {
			p.byName[f.name] = &member{field: f}
			return
		}
	}
	s.addMember(p, f)
}

// addRecursive adds the embedded pointers that lead back to a struct.
func (s *schema) addRecursive(p *plan) {
	for f := range p.t.Fields() {
		if f.Type.Kind() == reflect.Pointer && embeds(f, p.t, maxDepth) {
			m := s.addMember(p, field{index: f.Index, path: f.Name, name: embeddedPrefix + f.Name})
			m.isEmbedded = true
			m.isRecursive = true
		}
	}
}

// embeds reports whether a field without a name in JSON embeds a struct, also through others.
func embeds(f reflect.StructField, t reflect.Type, depth int) bool {
	inner := embedded(f)
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	if inner == nil || name != "" || depth == 0 {
		return false
	}
	for g := range inner.Fields() {
		if embeds(g, t, depth-1) {
			return true
		}
	}
	return inner == t
}

func (s *schema) addMember(p *plan, f field) *member {
	m := p.byName[f.name]
	if m != nil {
		return m
	}
	m = &member{field: f, plan: s.planOf(p.t.FieldByIndex(f.index).Type)}
	m.title = strings.TrimPrefix(p.t.Name()+"."+f.path, ".")
	m.label = len(s.names)
	s.names = append(s.names, f.name)
	if (f.omitEmpty || f.omitZero) && m.plan.traits&hasFloat != 0 {
		s.omitsFloats = true
	}
	p.members = append(p.members, m)
	p.byName[f.name] = m
	p.traits |= m.plan.traits
	return m
}

func (p *plan) isRaw() bool { return p.t == reflect.TypeFor[json.RawMessage]() }

func (p *plan) isReference() bool {
	return p.kind == reflect.Pointer || p.kind == reflect.Map || p.kind == reflect.Slice
}

// isFlat reports whether no element of a collection has a reference, and no path has more pointers than given.
func (p *plan) isFlat(pointers int) bool {
	switch {
	case p.kind == reflect.Pointer:
		return pointers > 0 && p.elem.isFlat(pointers-1)
	case p.elem != nil:
		return p.elem.traits&hasReference == 0
	}
	return !slices.ContainsFunc(p.members, func(m *member) bool { return !m.plan.isFlat(pointers) })
}

// String names a member for people. A nil member is the machine itself.
func (m *member) String() string {
	if m == nil {
		return "the state"
	}
	return m.title
}

// of returns the member of a struct variable. It allocates embedded pointers on the way, which only a member without a
// plan has.
func (m *member) of(v reflect.Value) reflect.Value {
	for _, i := range m.index {
		if v.Kind() == reflect.Pointer {
			v = allocate(v)
		}
		v = v.Field(i)
		if !v.CanSet() { // an embedded struct whose type is not exported
			v = writable(v)
		}
	}
	return v
}

// allocate returns the target of a pointer, which it makes if there is none.
func allocate(v reflect.Value) reflect.Value {
	if v.IsNil() {
		v.Set(reflect.New(v.Type().Elem()))
	}
	return v.Elem()
}

// isSkipped reports whether a walk stays out of a member: the outer struct has its fields, or the type's own method
// IsZero has declared that its contents do not count.
func (m *member) isSkipped(v reflect.Value) bool {
	if m.isEmbedded {
		return m.plan.kind == reflect.Struct
	}
	if m.plan.isOpaque && m.isOmitted(v) && v.IsZero() { // its conversion may refuse the zero value
		return true
	}
	return m.omitZero && !v.IsZero() && isZero(v)
}
