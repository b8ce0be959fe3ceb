// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"math"
	"reflect"
	"strings"
	"unicode/utf8"
)

const (
	// maxNesting is the depth of JSON that encoding/json decodes. A deeper state has no JSON.
	maxNesting = 10_000
	// maxChain bounds the recursion of a scan. A state with a longer chain of references has no JSON.
	maxChain = 4 * maxNesting
	// maxSize is where the sum of sizes saturates.
	maxSize = 1 << 60
)

// A graph is the memory of a state, as a scan has found it.
type graph struct {
	*schema
	want  traits
	index map[identity]*node
	nodes []*node // with JSON, each comes after the nodes that it refers to
	top   *node   // the variable that holds the machine

	needsTable bool             // JSON does not restore everything
	needsWhole bool             // JSON drops values, for example because it makes two keys equal
	hasNoJSON  bool             // JSON cannot write or read the state. That depends on its values only
	losses     map[string]bool  // sentences for Side.Unrecorded
	zoned      map[*member]bool // fields that noteZone has reported

	chain   int     // references that the scan is in
	delayed []*node // without JSON, the scan does not recurse
}

// A node is the memory behind a reference.
type node struct {
	value  reflect.Value // the reference
	plan   *plan
	member *member // the first field that led to the node; nil: the node is the machine
	size
	place  int // in graph.nodes
	number int // of its record in the table; zero: none yet

	isDone     bool // the scan has left it
	isShared   bool // several references lead to it
	overlaps   bool // with another node
	isAnchored bool // the table has its place within another node
	hasRecord  bool
	isCut      bool // it overlaps with a group of several slices
	needsLeaf  bool // JSON does not restore its value, which has its own conversion
}

// identity is equal for references that are interchangeable.
type identity struct {
	address          uintptr // Go does not move values on the heap
	length, capacity int
	class            int
}

func identify(v reflect.Value, p *plan) identity {
	id := identity{address: v.Pointer(), class: p.class}
	if p.kind == reflect.Slice {
		id.length = v.Len()
		id.capacity = v.Cap()
	}
	return id
}

// size is a lower bound for the JSON of a value.
type size struct {
	own     int64 // bytes, up to the next references
	behind  int64 // bytes behind them, with all repetitions
	nesting int

	needsAddress bool // of a part before the next references: see plan
}

func (s *size) add(part size) {
	s.own += part.own
	s.behind = min(s.behind+part.behind, maxSize)
	s.nesting = max(s.nesting, part.nesting)
	s.needsAddress = s.needsAddress || part.needsAddress
}

// scan visits each node of a state once, and inspects the values with the wanted traits.
func scan(s *schema, machine any, want traits) *graph {
	g := &graph{schema: s, want: want, index: map[identity]*node{}, losses: map[string]bool{}}
	g.zoned = map[*member]bool{}
	g.top = g.visit(variable(reflect.ValueOf(machine)).Addr(), s.root, nil)
	for len(g.delayed) > 0 {
		n := g.delayed[0]
		g.delayed = g.delayed[1:]
		g.enter(n)
	}
	g.hasNoJSON = g.hasNoJSON || g.top.nesting > maxNesting
	return g
}

// visit returns the node of a reference that is not nil.
func (g *graph) visit(v reflect.Value, p *plan, in *member) *node {
	id := identify(v, p)
	n := g.index[id]
	if n != nil {
		g.hasNoJSON = g.hasNoJSON || !n.isDone // a cycle
		if n.extent() > 0 {                    // values without a size have equal addresses by chance
			n.isShared = true
			g.record(n)
		}
		return n
	}
	n = &node{value: reflect.ValueOf(v.Interface()), plan: p, member: in} // v can be a variable of entriesOf
	g.index[id] = n
	g.hasNoJSON = g.hasNoJSON || g.chain > maxChain
	if g.hasNoJSON {
		g.delayed = append(g.delayed, n)
		return n
	}
	g.chain++
	g.enter(n)
	g.chain--
	return n
}

// record gives a node a record, also if JSON restores its contents.
func (g *graph) record(n *node) {
	n.hasRecord = true
	g.needsTable = true
}

func (g *graph) enter(n *node) {
	v := n.value
	p := n.plan
	switch {
	case p.isOpaque:
		g.enterOpaque(n, variable(v), p)
	case p.isBytes:
		n.own = int64(v.Len())
	case p.kind == reflect.Slice:
		n.size = g.elements(v, p, n.member)
	case p.kind == reflect.Map:
		n.size = g.entries(v, p, n.member)
	case p.elem.isOpaque && !p.elem.isReference():
		g.enterOpaque(n, v.Elem(), p.elem)
	default:
		n.size = g.value(v.Elem(), p.elem, n.member)
		if p.elem.isReference() && v.Elem().IsNil() { // JSON restores null as a nil pointer
			g.record(n)
		}
	}
	n.isDone = true
	n.place = len(g.nodes)
	g.nodes = append(g.nodes, n)
}

func (g *graph) value(v reflect.Value, p *plan, in *member) size {
	switch {
	case p.traits&g.want == 0:
	case p.isReference() && !v.IsNil():
		n := g.visit(v, p, in)
		return size{behind: n.own + n.behind, nesting: n.nesting}
	case g.isOdd(v, p):
		g.needsTable = true
		g.hasNoJSON = g.hasNoJSON || (v.CanFloat() && v.Float() != 0)
	case p.isOpaque:
		if p.traits&hasTime != 0 {
			g.noteZone(v, in)
		}
		s := size{own: 1, needsAddress: p.needsAddress}
		if g.want&hasConversion != 0 {
			s.own = int64(len(g.convert(v, p, in)))
		}
		return s
	case p.kind == reflect.Struct:
		return g.fields(v, p)
	case p.kind == reflect.Array:
		return g.elements(v, p, in)
	case p.kind == reflect.String:
		return size{own: int64(v.Len())}
	}
	return size{own: 1}
}

// isOdd reports whether JSON may change or refuse a value that has no parts.
func (s *schema) isOdd(v reflect.Value, p *plan) bool {
	switch p.traits {
	case hasText:
		return !utf8.ValidString(v.String())
	case hasNumber:
		return v.Len() == 0
	case hasFloat:
		f := v.Float()
		isNegativeZero := f == 0 && math.Signbit(f)
		return math.IsNaN(f) || math.IsInf(f, 0) || (isNegativeZero && s.omitsFloats)
	default:
		return p.isRaw() && v.IsNil() // it comes back as the text null
	}
}

func (g *graph) fields(v reflect.Value, p *plan) (sum size) {
	for _, m := range p.members {
		part := m.of(v)
		if m.isSkipped(part) {
			continue
		}
		s := g.value(part, m.plan, m)
		isAbsent := m.isOmitted(part)
		switch {
		case m.isEmbedded: // its fields are in the same object
			s.nesting--
			sum.add(s)
			isAbsent = s.behind == 0
			g.needsWhole = g.needsWhole || (m.isRecursive && !part.IsNil())
		case !isAbsent:
			s.own += int64(len(m.name) + len(`"":,`))
			sum.add(s)
		}
		if isAbsent && m.plan.isReference() && !part.IsNil() { // JSON would restore nil
			g.record(g.index[identify(part, m.plan)])
		}
	}
	sum.nesting++
	return sum
}

func (g *graph) elements(v reflect.Value, p *plan, in *member) (sum size) {
	sum.own = int64(v.Len())
	if p.elem.traits&g.want != 0 {
		for i := range v.Len() {
			sum.add(g.value(v.Index(i), p.elem, in))
		}
	}
	sum.nesting++
	return sum
}

func (g *graph) entries(v reflect.Value, p *plan, in *member) (sum size) {
	hasTextKeys := isTextKey(p.t.Key())
	if (p.elem.traits|hasText)&g.want == 0 && !hasTextKeys {
		return sum
	}
	suspects := map[string]bool{} // the names with a replacement character in JSON
	texts := map[string]bool{}
	for key, value := range entriesOf(v) {
		name, _ := storedName(key) // the encoder reports the error
		if hasTextKeys {
			texts[name] = true
		}
		if key.Type() == timeType {
			g.noteZone(key, in)
		}
		if strings.ContainsRune(name, utf8.RuneError) {
			after := replaced(name)
			g.needsTable = g.needsTable || after != name
			g.needsWhole = g.needsWhole || suspects[after]
			suspects[after] = true
		}
		sum.own += int64(len(name) + len(`"":,`))
		sum.add(g.value(value, p.elem, in))
	}
	if hasTextKeys && len(texts) < v.Len() {
		g.losses[in.String()+" has different keys with the same text, and a snapshot keeps only one; "+
			"use strings or numbers as keys"] = true
	}
	g.hasNoJSON = g.hasNoJSON || sum.needsAddress
	sum.nesting++
	return sum
}
