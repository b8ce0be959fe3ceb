// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Changes describe how a state type differs from the type that has written a snapshot.
type Changes struct {
	Stored Outline  // of the writer. If the snapshot has none, it has the fields that the JSON shows
	Lost   []string // titles of the stored fields that are not empty, and that the type lacks
}

// Changes compares a state type with a snapshot in the default format. stored is the writer's outline, or nil. main has
// the main bytes in pieces.
func (o Outline) Changes(stored Outline, main [][]byte, table []byte) Changes {
	changes := Changes{Stored: stored}
	missing := o.Lacks(stored)
	if stored != nil && len(missing) == 0 {
		return changes
	}
	s := inspection{own: o, stored: stored, lost: map[string]bool{}}
	s.text = bytes.Join(main, nil)
	switch hasJSON := json.Valid(s.text); {
	case hasJSON && stored == nil:
		s.stored = Outline{{}}
		s.seen = make(Outline, len(o))
		s.value(rootPart, 0)
		changes.Stored = s.seen
	case hasJSON:
		s.value(rootPart, rootPart)
	case stored == nil:
		s.tableNames(table)
	default: // without JSON, all fields count as filled
		for _, title := range missing {
			s.lost[title] = true
		}
	}
	changes.Lost = slices.Sorted(maps.Keys(s.lost))
	return changes
}

// An inspection searches a snapshot for the values that a type would lose.
type inspection struct {
	cursor
	own, stored Outline
	seen        Outline         // the fields in the JSON, with the indexes of own; nil: the writer's outline is known
	lost        map[string]bool // by title
}

func (s *inspection) value(own, stored int) {
	p := &s.own[own]
	if s.seen != nil {
		s.seen[own].Elem = p.Elem
	}
	switch {
	case p.Fields == nil && p.Elem == 0:
		s.skip()
	case s.enter('['):
		for s.more() {
			s.value(p.Elem, s.stored[stored].Elem)
		}
	case s.enter('{'):
		for s.more() {
			name := string(s.key())
			ownField, isKnown := p.find(name)
			storedField, _ := s.stored[stored].find(name)
			s.see(own, name, ownField)
			if isKnown {
				s.value(ownField, storedField)
			} else if !s.isEmpty(storedField) {
				s.lost[p.title(name)] = true
			}
		}
	default:
		s.skip()
	}
}

// see notes that the JSON of a struct has a field.
func (s *inspection) see(own int, name string, field int) {
	if s.seen == nil || s.own[own].Fields == nil {
		return
	}
	if s.seen[own].Fields == nil {
		s.seen[own].Fields = map[string]int{}
	}
	s.seen[own].Fields[name] = field
}

// isEmpty skips a value, and reports whether it is zero, a collection without elements, or a struct of such values.
func (s *inspection) isEmpty(stored int) bool {
	p := &s.stored[stored]
	if p.isStructValue() && s.enter('{') {
		isEmpty := true
		for s.more() {
			field, _ := p.find(string(s.key()))
			isEmpty = s.isEmpty(field) && isEmpty
		}
		return isEmpty
	}
	switch text := s.skip(); string(text) {
	case "null", "[]", p.Zero:
		return true
	case "{}":
		return p.Fields == nil
	case `""`, "0", "false", `"0001-01-01T00:00:00Z"`:
		return stored == 0 || p.Elem != 0 // the type is unknown, or the value is an empty slice of bytes
	}
	return false
}

// tableNames finds the names in a side table that no struct of the type has.
func (s *inspection) tableNames(b []byte) {
	t, err := parseTable(b)
	if err != nil { // Load reports it
		return
	}
	for _, name := range t.names {
		isKnown := slices.ContainsFunc(s.own, func(p part) bool {
			_, ok := p.find(name)
			return ok && p.Fields != nil
		})
		if !isKnown && !strings.HasPrefix(name, embeddedPrefix) {
			s.lost[name] = true
		}
	}
}

// NilMaps returns the sorted titles of the maps that a new state has, and that are nil in a restored state. It follows
// fields and pointers.
func NilMaps(fresh, restored any) []string {
	titles := map[string]bool{}
	findNilMaps(reflect.ValueOf(fresh), reflect.ValueOf(restored), map[visit]bool{}, titles)
	return slices.Sorted(maps.Keys(titles))
}

func findNilMaps(fresh, restored reflect.Value, seen map[visit]bool, titles map[string]bool) {
	if fresh.Kind() == reflect.Pointer && !fresh.IsNil() && !seen[visitOf(fresh)] {
		seen[visitOf(fresh)] = true
		if restored.IsNil() {
			restored = reflect.New(fresh.Type().Elem())
		}
		findNilMaps(fresh.Elem(), restored.Elem(), seen, titles)
	}
	if fresh.Kind() != reflect.Struct || Converts(fresh.Type()) {
		return
	}
	name, _, _ := strings.Cut(fresh.Type().Name(), "[")
	for f := range fresh.Type().Fields() {
		made, got := fresh.FieldByIndex(f.Index), restored.FieldByIndex(f.Index)
		if made.Kind() == reflect.Map && !made.IsNil() && got.IsNil() {
			titles[strings.TrimPrefix(name+"."+f.Name, ".")] = true
		}
		findNilMaps(made, got, seen, titles)
	}
}

// Project returns JSON without the fields that the type lacks. Other bytes stay as they are.
func (o Outline) Project(text []byte) []byte {
	if o == nil || !json.Valid(text) {
		return text
	}
	v, _ := decodeExactly(text) // it is valid
	o.project(v, rootPart)
	text, _ = json.Marshal(v) // it was JSON
	return text
}

func (o Outline) project(v any, index int) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			o.project(element, o[index].Elem)
		}
	case map[string]any:
		maps.DeleteFunc(v, func(name string, value any) bool {
			field, isKnown := o[index].find(name)
			o.project(value, field)
			return !isKnown
		})
	}
}
