// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// An update has three texts: the stored value, the base, which is the stored value after decoding and encoding, and the
// next value. The function of the update has changed the parts in which the last two differ. All others stay as stored.

const mergeAdvice = "use a type that holds all of the stored value, such as json.RawMessage, or replace the entry with Put"

// maxMergeDepth bounds the levels that a merge enters, because it reads the text once for each level.
const maxMergeDepth = 100

// Base returns the base of a decoded value for Merge. It is nil if the codec is not JSON, or cannot encode the value.
func Base[V any](codec Codec, decoded V) []byte {
	if !isJSON(codec) {
		return nil
	}
	b, _ := codec.Marshal(decoded)
	return b
}

// Merge returns the stored value with the changes that lead from base to next. It fails if it cannot keep the other
// parts. Only JSON can be merged, so the result is next for any other codec.
func Merge[V any](codec Codec, stored, base, next []byte) ([]byte, error) {
	if !isJSON(codec) || len(stored) == 0 || bytes.Equal(stored, base) {
		return next, nil
	}
	merged, err := mergeAs(reflect.TypeFor[V](), stored, base, next)
	if err != nil {
		return nil, err
	}
	return merged, CheckUpdate[V](codec, stored, merged)
}

func mergeAs(t reflect.Type, stored, base, next []byte) ([]byte, error) {
	if base == nil || !json.Valid(stored) {
		return nil, errors.New("the stored value does not fit the type; " + mergeAdvice)
	}
	if bytes.Equal(base, next) {
		return stored, nil
	}
	merged, lost := cached(&outlines, t, OutlineOf).merge(rootPart, 0, bytes.TrimSpace(stored), base, next)
	if lost != nil {
		return nil, fmt.Errorf("the value%.200s %s; %s", lost.path, lost.why, mergeAdvice)
	}
	if !bytes.Equal(merged, next) && !decodesAs(t, merged, next) {
		return nil, errors.New("stored fields would override the change; " + mergeAdvice)
	}
	return merged, nil
}

// decodesAs reports whether a type reads the same from both texts.
func decodesAs(t reflect.Type, merged, next []byte) bool {
	got := recode(t, merged)
	return bytes.Equal(got, next) || EqualJSON(got, recode(t, next))
}

// outlines has the Outline of each reflect.Type that was merged.
var outlines sync.Map

// merge merges a part of a value. index is its part of the outline.
func (o Outline) merge(index, depth int, stored, base, next []byte) ([]byte, *change) {
	switch {
	case bytes.Equal(base, next):
		return stored, nil
	case bytes.Equal(stored, base):
		return next, nil
	case depth == maxMergeDepth:
		return nil, &change{why: "is nested too deeply"}
	case stored[0] == '{' && base[0] == '{' && next[0] == '{':
		return o.mergeObject(&o[index], depth, stored, base, next)
	}
	isEdited := (stored[0] == '[' || stored[0] == '{') && base[0] == next[0] && string(next) != "[]"
	if isEdited && !isIntact(stored, base, depth) { // elements have no identity, so their stored parts cannot follow them
		return nil, &change{why: "has changed, and has stored parts that the type would drop or alter"}
	}
	return next, nil
}

func (o Outline) mergeObject(p *part, depth int, stored, base, next []byte) ([]byte, *change) {
	members, nextMembers := membersOf(stored), membersOf(next)
	before, after := valuesOf(membersOf(base)), valuesOf(nextMembers)
	last := map[string]int{} // of several members for one field, the decoder keeps the last
	for i := range members {
		members[i].name = p.spelling(members[i].name)
		last[members[i].name] = i
	}
	out := []byte{'{'}
	dropsParts := false
	for i, m := range members {
		index, _ := p.find(m.name)
		b, n := before[m.name], after[m.name]
		if p.Fields != nil && o[index].isStructValue() && (b != nil || n != nil) { // omitzero omits only the fields that the type has
			b, n = orEmpty(b), orEmpty(n)
		}
		var lost *change
		switch {
		case b != nil && n == nil:
			dropsParts = dropsParts || (p.Fields == nil && !isIntact(m.value, b, depth))
			continue
		case n == nil || last[m.name] != i:
		case b == nil:
			m.value = n
		default:
			m.value, lost = o.merge(index, depth+1, m.value, b, n)
		}
		if lost != nil {
			lost.path = "." + m.name + lost.path
			return nil, lost
		}
		out = m.appendTo(out)
	}
	for _, m := range nextMembers {
		if _, isStored := last[m.name]; isStored || bytes.Equal(before[m.name], m.value) {
			continue
		}
		if dropsParts {
			return nil, &change{why: "may have moved an element with stored parts that the type would drop or alter"}
		}
		out = m.appendTo(out)
	}
	return append(out, '}'), nil
}

// spelling returns the name of the field into which JSON decodes a member. Without such a field, it returns name.
func (p *part) spelling(name string) string {
	if _, isExact := p.Fields[name]; isExact {
		return name
	}
	found := ""
	for field := range p.Fields {
		if strings.EqualFold(field, name) && (found == "" || field < found) { // independent of the map's order
			found = field
		}
	}
	return cmp.Or(found, name)
}

// isStructValue reports whether the part is a struct, and no pointer to one.
func (p *part) isStructValue() bool { return p.Fields != nil && p.Zero == "" }

func orEmpty(object []byte) []byte {
	if object == nil {
		return []byte("{}")
	}
	return object
}

// isIntact reports whether base has all of a stored value, with the same names. It may have further fields.
func isIntact(stored, base []byte, depth int) bool {
	switch kind := jsontext.Value(stored).Kind(); {
	case bytes.Equal(stored, base):
		return true
	case kind != jsontext.Value(base).Kind() || depth == maxMergeDepth:
		return false
	case kind == '{':
		values := valuesOf(membersOf(base))
		return !slices.ContainsFunc(membersOf(stored), func(m jsonMember) bool { return !isIntact(m.value, values[m.name], depth+1) })
	case kind == '[':
		return slices.EqualFunc(elementsOf(stored), elementsOf(base), func(s, b []byte) bool { return isIntact(s, b, depth+1) })
	case kind == '"':
		s, err := jsontext.AppendUnquote(nil, stored)
		b, _ := jsontext.AppendUnquote(nil, base)
		return err == nil && bytes.Equal(s, b)
	}
	return isSameNumber(stored, base)
}

// isSameNumber reports whether a number is only another spelling of the one that its decoder has made of it.
func isSameNumber(stored, base []byte) bool {
	s, errStored := json.Number(stored).Float64()
	b, errBase := json.Number(base).Float64()
	digits, _, _ := bytes.Cut(bytes.ToLower(stored), []byte("e"))
	underflows := s == 0 && bytes.ContainsAny(digits, "123456789")
	areNumbers := errStored == nil && errBase == nil
	return areNumbers && s == b && !underflows && rounded(stored) == ""
}

// A jsonMember is a member of an object.
type jsonMember struct {
	name          string
	quoted, value []byte
}

// appendTo adds the member to an object that lacks its closing brace.
func (m *jsonMember) appendTo(object []byte) []byte {
	if len(object) > 1 {
		object = append(object, ',')
	}
	return append(append(append(object, m.quoted...), ':'), m.value...)
}

func membersOf(object []byte) (members []jsonMember) {
	for c := (cursor{text: object, at: 1}); c.more(); {
		again := c
		members = append(members, jsonMember{quoted: again.skip(), name: string(c.key()), value: c.skip()})
	}
	return members
}

func valuesOf(members []jsonMember) map[string][]byte {
	values := make(map[string][]byte, len(members))
	for _, m := range members {
		values[m.name] = m.value
	}
	return values
}

func elementsOf(list []byte) (elements [][]byte) {
	for c := (cursor{text: list, at: 1}); c.more(); {
		elements = append(elements, c.skip())
	}
	return elements
}
