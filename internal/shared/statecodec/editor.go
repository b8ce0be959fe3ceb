// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// maxSpare bounds the bytes of unused capacity in the shared slices of a restored state. Further slices get none.
	maxSpare = 1 << 30
	// maxEditDepth bounds the nesting of edits, which follows that of structs and arrays. A deeper table is damaged.
	maxEditDepth = 200
)

// An editor applies a table to a state, whose type can be another version of the writer's. The first reference that
// reaches a record makes its node, so a removed field takes nothing with it that other fields share.
type editor struct {
	*table
	schema  *schema
	spare   int    // bytes that are left of maxSpare
	depth   int    // of the edit within its record
	queue   []task // nodes to edit; recursion would exhaust the stack on a long list
	anchors map[nodeKey][]anchor
	current nodeKey
	last    []func() // run when all anchors are known
}

// A task is the edit of a node.
type task struct {
	value reflect.Value
	nodeKey
}

// nodeKey identifies a restored node by its record, and the type of its contents.
type nodeKey struct {
	record *record
	plan   *plan
}

// An anchor is the target of a pointer within another node.
type anchor struct {
	target reflect.Value
	host   nodeKey
}

func (e *editor) run(v reflect.Value) error {
	e.queue = []task{{v, nodeKey{&e.records[1], e.schema.root.elem}}}
	for len(e.queue) > 0 {
		t := e.queue[len(e.queue)-1]
		e.queue = e.queue[:len(e.queue)-1]
		e.current = t.nodeKey
		err := e.edit(t.value, t.plan, t.record.edit)
		if err != nil {
			return err
		}
	}
	for _, f := range e.last {
		f()
	}
	return nil
}

// edit applies an edit to a variable.
func (e *editor) edit(v reflect.Value, p *plan, edit []byte) error {
	if len(edit) == 0 {
		return nil
	}
	if e.depth == maxEditDepth {
		return errDamaged
	}
	e.depth++
	defer func() { e.depth-- }()
	kind := edit[0]
	in := &input{rest: edit[1:]}
	switch {
	case kind == editReference || kind == editAnchor:
		number := in.uint(len(e.records) - 1)
		if number == 0 {
			return errDamaged
		}
		if kind == editReference {
			return e.reference(v, p, &e.records[number], edit)
		}
		key := nodeKey{&e.records[number], p}
		e.anchors[key] = append(e.anchors[key], anchor{v, e.current})
		return e.edit(v, p, in.rest)
	case kind == editNil:
		v.SetZero()
		return nil
	case p.kind == reflect.Pointer: // the writer's field was a value
		return e.edit(allocate(v), p.elem, edit)
	case kind > editEntries || kind == 0:
		return e.leaf(v, p, kind, in.rest)
	case p.isOpaque:
	case kind == editFields && p.kind == reflect.Struct:
		return e.fields(v, p, in)
	case kind == editElements && (p.kind == reflect.Slice || p.kind == reflect.Array):
		return e.elements(v, p, in)
	case kind == editEntries && p.kind == reflect.Map && !v.IsNil():
		return e.entries(v, p, in)
	}
	return e.mismatch(p)
}

// mismatch handles an edit for another type. A patch leaves the value as JSON has decoded it.
func (e *editor) mismatch(p *plan) error {
	if !e.isWhole {
		return nil
	}
	return fmt.Errorf("the stored value does not fit the type %s", p.t)
}

// link lets a pointer lead to its anchor, if it has one. Of nested nodes only the outermost stays in the state.
func (e *editor) link(v reflect.Value, key nodeKey) {
	for _, a := range e.anchors[key] {
		if len(e.anchors[a.host]) == 0 {
			v.Set(a.target.Addr())
			return
		}
	}
}

// reference lets a variable refer to the node of a record.
func (e *editor) reference(v reflect.Value, p *plan, r *record, edit []byte) error {
	switch {
	case p.kind == r.kind:
	case p.kind == reflect.Pointer: // the writer's field was a map or a slice
		return e.edit(allocate(v), p.elem, edit)
	default: // the field has become a value
		return e.edit(v, p, r.edit)
	}
	if r.isInner {
		e.last = append(e.last, func() { e.link(v, nodeKey{r, p.elem}) })
	}
	for _, known := range r.restored {
		if known.Type() == p.t || e.schema.plans[known.Type()].class == p.class {
			v.Set(known.Convert(p.t))
			return nil
		}
	}
	return e.makeNode(v, p, r)
}

// makeNode gives a record the memory of a variable, which JSON may have filled already.
func (e *editor) makeNode(v reflect.Value, p *plan, r *record) error {
	edit := r.edit
	isLeaf := len(edit) > 0 && edit[0] >= editString
	if p.kind != reflect.Pointer && isLeaf { // it replaces the reference, so it cannot wait
		err := e.edit(v, p, edit)
		if err != nil {
			return err
		}
		edit = nil
	}
	switch {
	case p.kind == reflect.Pointer:
		allocate(v)
	case p.kind == reflect.Slice:
		e.resize(v, r, len(edit))
	case v.IsNil():
		v.Set(reflect.MakeMap(p.t))
	}
	v = variable(v)
	r.restored = append(r.restored, v)
	switch {
	case len(edit) == 0:
	case p.kind == reflect.Pointer:
		e.queue = append(e.queue, task{v.Elem(), nodeKey{r, p.elem}})
	default:
		e.queue = append(e.queue, task{v, nodeKey{r, p}})
	}
	return nil
}

// resize gives a slice its recorded length and capacity. A whole table has bytes for each element, so the size of the
// edit is the most that the length can be.
func (e *editor) resize(v reflect.Value, r *record, most int) {
	length := v.Len()
	if e.isWhole && most > 0 {
		length = min(r.length, most)
	}
	size := max(1, int(v.Type().Elem().Size()))
	spare := min(r.spare, e.spare/size)
	e.spare -= spare * size
	if v.IsNil() || v.Cap() < length+spare {
		larger := reflect.MakeSlice(v.Type(), length, length+spare)
		reflect.Copy(larger, v)
		v.Set(larger)
	}
	v.SetLen(length)
	v.SetCap(length + spare)
}

func (e *editor) fields(v reflect.Value, p *plan, in *input) (err error) {
	var added []*member // the members that the writer's type lacks, if they can have defaults
	if e.isWhole && p.decodes {
		added = slices.Clone(p.members)
	}
	for err == nil && len(in.rest) > 0 {
		label := in.uint(len(e.names) - 1)
		edit := in.bytes()
		if in.err != nil {
			return in.err
		}
		name := e.names[label]
		m := p.find(name)
		added = slices.DeleteFunc(added, func(a *member) bool { return a == m })
		switch {
		case m != nil && m.plan != nil:
			err = e.edit(m.of(v), m.plan, edit)
		case m != nil: // it has moved behind an embedded pointer
			part := m.of(v)
			err = e.edit(part, e.schema.plans[part.Type()], edit)
		case strings.HasPrefix(name, embeddedPrefix): // its fields may still be there
			err = e.edit(v, p, edit)
		case e.isWhole && p.decodes:
			err = fmt.Errorf("%s lacks the stored field %s, and the snapshot has no JSON for UnmarshalJSON", p.t, name)
		}
	}
	if err != nil || len(added) == 0 {
		return err
	}
	return setDefaults(v, added)
}

// setDefaults gives members the values that the struct's method UnmarshalJSON has for missing fields.
func setDefaults(v reflect.Value, members []*member) error {
	defaults := reflect.New(v.Type()).Elem()
	err := setJSON(defaults, []byte("{}"))
	if err != nil {
		return fmt.Errorf("decode {} as %s, for the defaults of its new fields: %w", v.Type(), err)
	}
	for _, m := range members {
		if !m.isEmbedded && m.of(v).IsZero() {
			m.of(v).Set(m.of(defaults))
		}
	}
	return nil
}

// find returns the member with a name; nil: there is none. As in JSON, the case of letters can differ.
func (p *plan) find(name string) *member {
	exact := p.byName[name]
	if exact != nil {
		return exact
	}
	for _, f := range layoutOf(p.t).stored {
		if strings.EqualFold(f.name, name) {
			return p.byName[f.name]
		}
	}
	return nil
}

func (e *editor) elements(v reflect.Value, p *plan, in *input) (err error) {
	for i := 0; err == nil && len(in.rest) > 0; i++ {
		i += in.uint(math.MaxInt - i)
		edit := in.bytes()
		if i >= v.Len() {
			return cmp.Or(in.err, e.mismatch(p))
		}
		err = e.edit(v.Index(i), p.elem, edit)
	}
	return cmp.Or(err, in.err)
}

func (e *editor) entries(m reflect.Value, p *plan, in *input) error {
	textKeys := map[string]reflect.Value{} // parsing a text twice can give unequal keys, as with time.Time
	if isTextKey(p.t.Key()) {
		for key := range m.Seq() {
			name, _ := keyName(key) // the next snapshot reports the error
			textKeys[name] = key
		}
	}
	keyOf := func(name string) (reflect.Value, error) {
		key, ok := textKeys[name]
		if ok {
			return key, nil
		}
		return parseKey(p.t.Key(), name)
	}
	var err error
	for err == nil && len(in.rest) > 0 {
		name := string(in.bytes())
		err = e.entry(m, p, keyOf, name, in.bytes())
	}
	return cmp.Or(in.err, err)
}

type keyParser func(name string) (reflect.Value, error)

func (e *editor) entry(m reflect.Value, p *plan, keyOf keyParser, name string, edit []byte) error {
	key, err := keyOf(name)
	if err != nil {
		return err
	}
	value := reflect.New(p.elem.t).Elem()
	if !e.isWhole {
		old := key
		isRenamed := !utf8.ValidString(name)
		if isRenamed {
			old, err = keyOf(replaced(name))
		}
		decoded := m.MapIndex(old)
		if err != nil || !decoded.IsValid() {
			return err
		}
		value.Set(decoded)
		if isRenamed {
			m.SetMapIndex(old, reflect.Value{})
		}
	}
	waiting := len(e.last)
	err = e.edit(value, p.elem, edit)
	m.SetMapIndex(key, value)
	if len(e.last) > waiting { // the map has a copy of the value, whose pointers can still change
		e.last = append(e.last, func() { m.SetMapIndex(key, value) })
	}
	return err
}

// leaf sets a variable without parts. If its type has changed, JSON converts the value.
func (e *editor) leaf(v reflect.Value, p *plan, kind byte, b []byte) error {
	var stored any
	switch {
	case kind == editJSON:
		return setJSON(v, b)
	case kind == editString && p.kind == reflect.String && !p.isOpaque:
		v.SetString(string(b))
		return nil
	case kind == editString:
		stored = string(b)
	case kind == editBytes && p.isBytes && (!p.isOpaque || p.isRaw()):
		v.SetBytes(bytes.Clone(b))
		return nil
	case kind == editBytes:
		stored = b
	case kind == editBinary:
		second, isBinary := v.Addr().Interface().(binaryValue)
		if !isBinary {
			return e.mismatch(p)
		}
		return second.UnmarshalBinary(b)
	case kind == editFloat && len(b) == 8:
		f := math.Float64frombits(binary.LittleEndian.Uint64(b))
		if p.traits == hasFloat {
			v.SetFloat(f)
			return nil
		}
		stored = f
	default:
		return errDamaged
	}
	text, err := json.Marshal(stored)
	if err != nil || !e.isWhole {
		return e.mismatch(p)
	}
	return setJSON(v, text)
}
