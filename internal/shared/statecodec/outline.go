// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// An Outline lists the JSON fields of a type, so that programs of different releases can compare their types. Its parts
// refer to each other by index. Part 0 stands for any value, and part 1 is the type itself. A nil outline is unknown.
type Outline []part

// A part describes one type of an outline. A pointer has the fields and elements of its target.
type part struct {
	Name    string         `json:",omitempty"` // of a struct in Go
	Fields  map[string]int `json:",omitzero"`  // by name in JSON; nil: the type is no struct
	Elem    int            `json:",omitempty"` // of a map, a slice or an array
	Zero    string         `json:",omitempty"` // the JSON of the zero value; empty for structs and long values
	Decodes bool           `json:",omitempty"` // the type has its own decoder, which may read other fields
}

const (
	rootPart = 1
	// maxOutline bounds the text of an outline, which allows about 5,000 fields. A larger type counts as unknown.
	maxOutline = 128 << 10
	// maxZero bounds part.Zero.
	maxZero = 200
)

// OutlineOf returns the outline of a type.
func OutlineOf(t reflect.Type) Outline {
	o := Outline{{}}
	o.add(t, map[reflect.Type]int{})
	return o
}

func (o *Outline) add(t reflect.Type, known map[reflect.Type]int) int {
	if known[t] != 0 {
		return known[t]
	}
	index := len(*o)
	known[t] = index
	*o = append(*o, part{})
	target := t
	for i := 0; target.Kind() == reflect.Pointer && i < maxDepth; i++ {
		target = target.Elem()
	}
	p := part{Decodes: hasDecoder(target)}
	switch {
	case Converts(target):
	case target.Kind() == reflect.Struct:
		p.Name, _, _ = strings.Cut(target.Name(), "[")
		p.Fields = map[string]int{}
		for _, f := range layoutOf(target).stored {
			p.Fields[f.name] = o.add(target.FieldByIndex(f.index).Type, known)
		}
	case isCollection(target):
		p.Elem = o.add(target.Elem(), known)
	}
	if p.Fields == nil || t != target {
		p.Zero = zeroJSON(t)
	}
	(*o)[index] = p
	return index
}

func isCollection(t reflect.Type) bool {
	return t.Kind() == reflect.Map || t.Kind() == reflect.Slice || t.Kind() == reflect.Array
}

func hasDecoder(t reflect.Type) bool {
	return layoutOf(t).decodes || reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

func zeroJSON(t reflect.Type) string {
	defer func() { _ = recover() }() // a conversion may refuse the zero value
	b, err := Marshal(reflect.New(t).Interface())
	if err != nil || len(b) > maxZero {
		return ""
	}
	return string(b)
}

// String returns the stored form, which is empty for an unknown outline.
func (o Outline) String() string {
	b, _ := json.Marshal(o) // it has only strings and numbers
	if o == nil || len(b) > maxOutline {
		return ""
	}
	return string(b)
}

// ParseOutline reads the stored form. An invalid outline counts as unknown.
func ParseOutline(text string) (o Outline) {
	err := json.Unmarshal([]byte(text), &o)
	if err != nil || len(o) <= rootPart {
		return nil
	}
	o[0] = part{}
	for _, p := range o {
		indexes := slices.AppendSeq([]int{p.Elem}, maps.Values(p.Fields))
		if slices.Min(indexes) < 0 || slices.Max(indexes) >= len(o) {
			return nil
		}
	}
	return o
}

// find returns the part of a field, or of an element if p is no struct. As in JSON, the case of letters can differ.
func (p *part) find(name string) (index int, ok bool) {
	if p.Fields == nil {
		return p.Elem, true
	}
	index, ok = p.Fields[name]
	if ok {
		return index, true
	}
	for other, i := range p.Fields {
		if strings.EqualFold(other, name) {
			index, ok = max(index, i), true // independent of the map's order
		}
	}
	return index, ok
}

// title names a field for people, as in "Bank.Fees".
func (p *part) title(field string) string { return strings.TrimPrefix(p.Name+"."+field, ".") }

// Lacks returns the sorted titles of the fields that only the other type has. They begin with the struct's name in o.
func (o Outline) Lacks(other Outline) []string {
	if o == nil || other == nil {
		return nil
	}
	type pair struct{ own, other int }
	titles := map[string]bool{}
	seen := map[pair]bool{}
	for queue := []pair{{rootPart, rootPart}}; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		if seen[next] || next.own == 0 || next.other == 0 {
			continue
		}
		seen[next] = true
		own, theirs := &o[next.own], &other[next.other]
		queue = append(queue, pair{own.Elem, theirs.Elem})
		for name, theirField := range theirs.Fields {
			ownField, ok := own.find(name)
			queue = append(queue, pair{ownField, theirField})
			if !ok {
				titles[own.title(name)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(titles))
}
