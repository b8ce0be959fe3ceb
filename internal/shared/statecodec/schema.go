// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// A schema has the plans of all types in a state. It does not change after schemaOf has returned it.
type schema struct {
	root    *plan // of a pointer to the variable that holds the machine
	plans   map[reflect.Type]*plan
	classes map[reflect.Type]int
	names   []string // of all fields; a table refers to them by index
	pending []*plan  // references whose elem is not set yet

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
	needsAddress bool // JSON stores nothing of a part that lies in a map, such as a big.Int
}

// traits say what a value can contain without following a reference. A walk skips values without the wanted traits.
type traits uint8

const (
	hasReference traits = 1 << iota
	hasText
	hasFloat
	hasNumber // a json.Number, which JSON restores as "0" if it is empty
	hasOther
	allTraits = hasReference | hasText | hasFloat | hasNumber | hasOther
)

// A member is a field that JSON stores, or an embedded struct with such fields. The fields of an embedded value are
// members of the outer struct, so that a later version can move them.
type member struct {
	field
	plan       *plan
	label      int    // index in schema.names
	title      string // for people
	isEmbedded bool
}

// embeddedPrefix begins the name of an embedded member. No name from a tag has a comma.
const embeddedPrefix = ","

// schemas has a *schema for the reflect.Type of each machine.
var schemas sync.Map

func schemaOf(t reflect.Type) *schema {
	known, ok := schemas.Load(t)
	if ok {
		return known.(*schema)
	}
	s := &schema{plans: map[reflect.Type]*plan{}, classes: map[reflect.Type]int{}}
	s.root = s.planOf(reflect.PointerTo(t))
	for i := 0; i < len(s.pending); i++ {
		p := s.pending[i]
		p.elem = s.planOf(p.t.Elem())
	}
	s.isFlat = s.root.isFlat(maxDepth)
	schemas.Store(t, s)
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
	case p.kind == reflect.Struct:
		p.byName = map[string]*member{}
		for _, f := range l.stored {
			s.addField(p, f)
		}
	case p.kind == reflect.Array:
		p.elem = s.planOf(t.Elem())
		p.include(p.elem)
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
	p.include(m.plan)
	return m
}

func (p *plan) include(part *plan) {
	p.traits |= part.traits
	p.needsAddress = p.needsAddress || part.needsAddress
}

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
	return m.omitZero && !v.IsZero() && isZero(v)
}
