// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"cmp"
	"slices"
)

// maxUnknown bounds the unknown fields that one value yields.
const maxUnknown = 100

// UnknownField returns the title of a field that an operation sets, and that the type lacks; empty: there is none. The
// operation must be valid JSON.
func (o Outline) UnknownField(operation []byte) string {
	s := fieldSearch{cursor: cursor{text: operation}, most: 1, skipsUnset: true}
	s.walk(o, rootPart)
	if s.titles == nil {
		return ""
	}
	return s.titles[0]
}

// UnknownFields returns the titles of the fields that a value has, and that the type lacks. The value must be valid
// JSON, or empty. An unknown outline has all fields.
func (o Outline) UnknownFields(value []byte) []string {
	if o == nil || len(value) == 0 {
		return nil
	}
	s := fieldSearch{cursor: cursor{text: value}, most: maxUnknown}
	s.walk(o, rootPart)
	return s.titles
}

// HasStruct reports whether a value can have unknown fields.
func (o Outline) HasStruct() bool {
	return slices.ContainsFunc(o, func(p part) bool { return p.Fields != nil })
}

// A fieldSearch collects the different unknown fields of a value, in their order.
type fieldSearch struct {
	cursor
	most       int
	skipsUnset bool // the value is an operation, which marks its unset fields
	titles     []string
}

func (s *fieldSearch) continues() bool { return len(s.titles) < s.most && s.more() }

func (s *fieldSearch) walk(o Outline, index int) {
	p := &o[index]
	switch {
	case index == 0 || p.Decodes:
		s.skip()
	case s.enter('['):
		for s.continues() {
			s.walk(o, p.Elem)
		}
	case s.enter('{'):
		for s.continues() {
			name := string(s.key())
			field, isKnown := p.find(name)
			switch {
			case s.skipsUnset && s.text[s.at] == unsetMark:
				s.skip()
			case isKnown:
				s.walk(o, field)
			default:
				s.add(p.title(cmp.Or(name, `""`)))
				s.skip()
			}
		}
	default:
		s.skip()
	}
}

func (s *fieldSearch) add(title string) {
	if !slices.Contains(s.titles, title) {
		s.titles = append(s.titles, title)
	}
}
