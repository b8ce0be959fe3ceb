// SPDX-License-Identifier: Apache-2.0

package statecodec

import "cmp"

// UnknownField returns the title of a field that an operation sets, and that the type lacks; empty: there is none. The
// operation must be valid JSON.
func (o Outline) UnknownField(operation []byte) string {
	s := fieldSearch{cursor: cursor{text: operation}}
	s.walk(o, rootPart)
	return s.title
}

// A fieldSearch finds the first unknown field of an operation.
type fieldSearch struct {
	cursor
	title string
}

func (s *fieldSearch) continues() bool { return s.title == "" && s.more() }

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
			case s.text[s.at] == unsetMark:
				s.skip()
			case isKnown:
				s.walk(o, field)
			default:
				s.title = p.title(cmp.Or(name, `""`))
			}
		}
	default:
		s.skip()
	}
}
