// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"math"
	"reflect"
	"slices"
	"unicode/utf8"
)

// docs/protocol/snapshot-encoding.md has the format of a table.

// The first byte of a table.
const (
	tablePatch = 1 // it corrects the decoded JSON
	tableWhole = 2 // it has the whole state
)

// The first byte of a record.
const (
	recordPointer = 1 + iota
	recordInner   // a pointer that can have an anchor
	recordMap
	recordSlice
)

// The first byte of an edit. An empty edit changes nothing.
const (
	editFields = 1 + iota
	editElements
	editEntries
	editReference
	editAnchor
	editString
	editBytes
	editFloat
	editJSON
	editNil
	editBinary
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A writer encodes the nodes of a graph as edits.
type writer struct {
	*graph
	isWhole  bool
	isDigest bool // the edits must depend on values only
	out      []byte
	err      error

	current *node
	numbers int   // of records so far
	targets []int // for a digest: the places of the nodes that the edits refer to

	opaqueSums  map[identity][sha256.Size]byte // see hashOpaque
	opaqueSizes map[[sha256.Size]byte]int
}

// side returns the table of a state.
func (g *graph) side() (Side, error) {
	groups := g.findOverlaps()
	w := &writer{graph: g, isWhole: g.hasNoJSON || g.needsWhole, out: []byte{tablePatch}}
	if w.isWhole {
		w.out[0] = tableWhole
	} else if !g.needsTable {
		return g.sideWith(nil, nil), nil
	}
	w.uint(len(g.names))
	for _, name := range g.names {
		w.string(name)
	}
	g.record(g.top)
	w.numberOf(g.top)
	for _, n := range g.nodes {
		w.node(n)
	}
	table := binary.LittleEndian.AppendUint32(w.out, crc32.Checksum(w.out, castagnoli))
	return g.sideWith(table, groups), w.err
}

func (g *graph) sideWith(table []byte, groups [][]span) Side {
	unrecorded := g.unrecorded(groups) // adds to g.losses
	return Side{Table: table, Unrecorded: unrecorded, IsLossy: len(g.losses) > 0}
}

func (w *writer) numberOf(n *node) int {
	if n.number == 0 {
		w.numbers++
		n.number = w.numbers
	}
	return n.number
}

// node writes the record of a node, if it needs one.
func (w *writer) node(n *node) {
	start := len(w.out)
	switch {
	case n.plan.kind == reflect.Slice:
		spare := 0
		if (n.isShared || n.overlaps) && !n.isCut { // then the capacity decides when append ends the sharing
			spare = n.value.Cap() - n.value.Len()
		}
		w.uint(recordSlice)
		w.uint(n.value.Len())
		w.uint(spare)
	case n.plan.kind == reflect.Map:
		w.uint(recordMap)
	case n.overlaps:
		w.uint(recordInner)
	default:
		w.uint(recordPointer)
	}
	n.hasRecord = w.part(start, n.hasRecord || w.isWhole, func() { w.contents(n) })
	if n.hasRecord {
		w.uint(w.numberOf(n))
	}
}

// part writes an edit with its length. If the edit is empty and not required, part drops all output since start.
func (w *writer) part(start int, isRequired bool, edit func()) (isKept bool) {
	at := len(w.out)
	edit()
	if len(w.out) == at && !isRequired {
		w.out = w.out[:start]
		return false
	}
	var length [binary.MaxVarintLen64]byte
	w.out = slices.Insert(w.out, at, binary.AppendUvarint(length[:0], uint64(len(w.out)-at))...)
	return true
}

// list writes an edit that consists of parts, unless there are none.
func (w *writer) list(kind int, parts func()) {
	start := len(w.out)
	w.uint(kind)
	parts()
	if len(w.out) == start+1 {
		w.out = w.out[:start]
	}
}

func (w *writer) contents(n *node) {
	w.current = n
	v := n.value
	p := n.plan
	switch {
	case p.isOpaque || p.isBytes:
		if w.isWhole || w.current.needsLeaf {
			w.leaf(variable(v), p)
		}
	case p.kind == reflect.Slice:
		w.list(editElements, func() { w.elements(v, p) })
	case p.kind == reflect.Map:
		w.list(editEntries, func() { w.entries(v, p) })
	default:
		w.value(v.Elem(), p.elem)
	}
}

// value writes the edit of a variable.
func (w *writer) value(v reflect.Value, p *plan) {
	w.anchor(v, p)
	switch {
	case p.isOpaque && p.isReference() && w.isDigest:
		w.hashOpaque(v, p)
	case p.isReference() && !v.IsNil():
		w.reference(w.index[identify(v, p)])
	case p.isReference():
		if w.isOdd(v, p) {
			w.uint(editNil)
		}
	case p.isOpaque:
		if w.isWhole || w.current.needsLeaf {
			w.leaf(v, p)
		}
	case p.kind == reflect.Struct:
		w.list(editFields, func() { w.fields(v, p) })
	case p.kind == reflect.Array:
		w.list(editElements, func() { w.elements(v, p) })
	case w.isWhole || w.isOdd(v, p):
		w.leaf(v, p)
	}
}

// anchor marks a variable if a pointer of the state leads to it.
func (w *writer) anchor(v reflect.Value, p *plan) {
	if !w.current.overlaps || w.isDigest {
		return
	}
	n := w.index[identity{address: v.UnsafeAddr(), class: p.pointerClass}]
	if n != nil && n != w.current && n.overlaps {
		n.isAnchored = true
		w.uint(editAnchor)
		w.uint(w.numberOf(n))
	}
}

func (w *writer) reference(n *node) {
	switch {
	case w.isDigest:
		w.uint(editReference)
		w.targets = append(w.targets, n.place)
	case w.isWhole || n.hasRecord:
		w.uint(editReference)
		w.uint(w.numberOf(n))
	}
}

func (w *writer) fields(v reflect.Value, p *plan) {
	for _, m := range p.members {
		part := m.of(v)
		if w.isDigest && m.isOmitted(part) { // a copy from a snapshot without a table has zero there
			continue
		}
		start := len(w.out)
		w.uint(m.label)
		w.part(start, w.isWhole && !w.isDigest, func() {
			switch {
			case !m.isSkipped(part):
				w.value(part, m.plan)
			case m.isEmbedded:
				w.anchor(part, m.plan)
			}
		})
	}
}

// wants reports whether values with these traits can have an edit.
func (w *writer) wants(t traits) bool {
	return w.isWhole || w.current.overlaps || t&w.want&^hasOther != 0
}

func (w *writer) elements(v reflect.Value, p *plan) {
	if !w.wants(p.elem.traits) {
		return
	}
	next := 0
	for i := range v.Len() {
		start := len(w.out)
		w.uint(i - next)
		if w.part(start, w.isWhole, func() { w.value(v.Index(i), p.elem) }) {
			next = i + 1
		}
	}
}

func (w *writer) entries(v reflect.Value, p *plan) {
	switch {
	case w.isDigest:
		entries, err := sortedEntries(v, storedName)
		w.err = cmp.Or(w.err, err)
		value := reflect.New(p.elem.t).Elem()
		for _, e := range entries {
			value.Set(e.value)
			w.entry(e.name, value, p.elem)
		}
	case w.wants(p.elem.traits | hasText):
		for key, value := range entriesOf(v) {
			name, err := storedName(key)
			w.err = cmp.Or(w.err, err)
			w.entry(name, value, p.elem)
		}
	}
}

func (w *writer) entry(name string, v reflect.Value, p *plan) {
	start := len(w.out)
	w.string(name)
	w.part(start, w.isWhole || !utf8.ValidString(name), func() { w.value(v, p) })
}

// leaf writes a variable that has no parts.
func (w *writer) leaf(v reflect.Value, p *plan) {
	switch {
	case p.isOpaque:
		w.opaque(v, p)
	case p.isBytes:
		w.out = append(append(w.out, editBytes), v.Bytes()...)
	case p.kind == reflect.String:
		w.out = append(append(w.out, editString), v.String()...)
	case v.CanFloat():
		f := v.Float()
		if w.isDigest && math.IsNaN(f) { // processors differ in the bits of the NaN that they compute
			f = math.NaN()
		}
		w.out = binary.LittleEndian.AppendUint64(append(w.out, editFloat), math.Float64bits(f))
	default:
		var err error
		w.out, err = appendScalar(append(w.out, editJSON), v)
		w.err = cmp.Or(w.err, err)
	}
}

func (w *writer) uint(n int) { w.out = binary.AppendUvarint(w.out, uint64(n)) }

func (w *writer) string(s string) {
	w.uint(len(s))
	w.out = append(w.out, s...)
}
