// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
)

// A Copier copies values that its codec has decoded into a zero V. A copy equals a fresh decoding, and shares no
// mutable memory with the original. Copy may be called concurrently.
//
// The copier relies on what JSON makes without a type's own decoder: a tree, without cycles or aliases. Its unexported
// fields are zero, and its interfaces hold only JSON's own types. The decoder of an [Immutable] part must be
// deterministic.
type Copier[V any] struct {
	root      *copyPlan
	variables sync.Pool // of zero *V, because reflection would move each copy to the heap
}

// NewCopier returns the copier of a type. It returns nil if only decoding gives a faithful copy, because another codec
// or a type's own decoder can build any graph.
func NewCopier[V any](codec Codec) *Copier[V] {
	if !isJSON(codec) {
		return nil
	}
	p := copyPlanner{plans: map[reflect.Type]*copyPlan{}}
	root := p.plan(reflect.TypeFor[V]())
	if p.failed {
		return nil
	}
	return &Copier[V]{root: root, variables: sync.Pool{New: func() any { return new(V) }}}
}

// Copy returns a copy of a decoded value, and estimates the bytes that it has allocated. Strings are shared.
func (c *Copier[V]) Copy(decoded *V) (v V, bytes int) {
	to := c.variables.Get().(*V)
	*to = *decoded
	bytes = c.root.detach(reflect.ValueOf(to).Elem(), reflect.ValueOf(decoded).Elem())
	v, *to = *to, v
	c.variables.Put(to)
	return v, bytes
}

// A copyPlan lists the parts of a type that an assignment would share. It is nil if there are none.
type copyPlan struct {
	fields    []fieldPlan // of a struct
	elem      *copyPlan   // of an array, a map, a pointer or a slice
	elemBytes int         // of an element, with its key
	isStrings bool        // the type is []string
}

type fieldPlan struct {
	index int
	plan  *copyPlan
}

type copyPlanner struct {
	plans  map[reflect.Type]*copyPlan // also unfinished ones, for recursive types
	failed bool                       // some part cannot be copied
}

func (c *copyPlanner) plan(t reflect.Type) *copyPlan {
	if p, known := c.plans[t]; known || Immutable(t) || slices.Contains(addressTypes, t) {
		return p
	}
	p := &copyPlan{isStrings: t == reflect.TypeFor[[]string]()}
	c.plans[t] = p
	if hasOwnDecoder(t) && t != reflect.TypeFor[json.RawMessage]() {
		c.failed = true
		return p
	}
	switch t.Kind() {
	case reflect.Struct:
		for i := range t.NumField() {
			f := t.Field(i)
			staysZero := f.Tag.Get("json") == "-" || !f.IsExported() && (!f.Anonymous || f.Type.Kind() != reflect.Struct)
			if staysZero {
				continue
			}
			if inner := c.plan(f.Type); inner != nil {
				p.fields = append(p.fields, fieldPlan{i, inner})
			}
		}
	case reflect.Map:
		p.elemBytes = int(t.Key().Size())
		if c.plan(t.Key()) != nil {
			c.failed = true
		}
		fallthrough
	case reflect.Array, reflect.Pointer, reflect.Slice:
		p.elem = c.plan(t.Elem())
		p.elemBytes += int(t.Elem().Size())
	default:
	}
	return p
}

// addressTypes have a pointer, but no method changes its target.
var addressTypes = []reflect.Type{
	reflect.TypeFor[netip.Addr](), reflect.TypeFor[netip.AddrPort](), reflect.TypeFor[netip.Prefix](),
}

// hasOwnDecoder reports whether JSON may leave the decoding of a type to a method.
func hasOwnDecoder(t reflect.Type) bool {
	return hasDecoder(t) || reflect.PointerTo(t).Implements(reflect.TypeFor[jsonv2.UnmarshalerFrom]())
}

// detach gives the variable to, which was assigned from from, memory of its own. It returns the size of that memory.
func (p *copyPlan) detach(to, from reflect.Value) (bytes int) {
	if p == nil {
		return 0
	}
	switch kind := from.Kind(); {
	case kind == reflect.Struct:
		for _, f := range p.fields {
			bytes += f.plan.detach(to.Field(f.index), from.Field(f.index))
		}
	case kind == reflect.Array:
		bytes = p.detachElements(to, from)
	case from.IsNil(): // so is each channel and function
	case kind == reflect.Slice:
		p.cloneSlice(to, from)
		bytes = from.Len()*p.elemBytes + p.detachElements(to, from)
	case kind == reflect.Pointer:
		to.Set(reflect.New(from.Type().Elem()))
		to.Elem().Set(from.Elem())
		bytes = p.elemBytes + p.elem.detach(to.Elem(), from.Elem())
	case kind == reflect.Map:
		m, inner := p.copyMap(from)
		to.Set(m)
		bytes = mapBytes(from.Len(), p.elemBytes) + inner
	case kind == reflect.Interface:
		var v any
		v, bytes = copyUntyped(from.Interface())
		to.Set(reflect.ValueOf(v))
	}
	return bytes
}

// cloneSlice replaces a slice with a shallow copy.
func (p *copyPlan) cloneSlice(to, from reflect.Value) {
	switch n := from.Len(); {
	case n == 0:
		to.Set(reflect.MakeSlice(from.Type(), 0, 0))
	case p.isStrings: // reflection would take most of the time of a short list
		list, _ := reflect.TypeAssert[*[]string](to.Addr())
		*list = append(make([]string, 0, n), *list...)
	default:
		to.SetZero()
		to.Grow(n) // one allocation less than MakeSlice
		to.SetLen(n)
		reflect.Copy(to, from)
	}
}

func (p *copyPlan) detachElements(to, from reflect.Value) (bytes int) {
	if p.elem != nil {
		for i := range from.Len() {
			bytes += p.elem.detach(to.Index(i), from.Index(i))
		}
	}
	return bytes
}

// copyMap returns a copy of a map, and the size of the memory that its elements refer to.
func (p *copyPlan) copyMap(from reflect.Value) (_ reflect.Value, bytes int) {
	switch m := from.Interface().(type) { // Clone hashes no key, but reflection cannot call it
	case map[string]string:
		return reflect.ValueOf(maps.Clone(m)), 0
	case map[string]int:
		return reflect.ValueOf(maps.Clone(m)), 0
	case map[string]bool:
		return reflect.ValueOf(maps.Clone(m)), 0
	case map[string]any:
		m, bytes = copyObject(m)
		return reflect.ValueOf(m), bytes
	}
	t := from.Type()
	to := reflect.MakeMapWithSize(t, from.Len())
	key, old, fresh := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem(), reflect.New(t.Elem()).Elem()
	for i := from.MapRange(); i.Next(); {
		key.SetIterKey(i)
		old.SetIterValue(i)
		fresh.Set(old)
		bytes += p.elem.detach(fresh, old)
		to.SetMapIndex(key, fresh)
	}
	return to, bytes
}

// Sizes on a 64-bit system.
const (
	stringBytes    = 16
	interfaceBytes = 16
	sliceBytes     = 24
)

// mapBytes estimates the size of a map: a header, and at least one group of slots, of which half may be free.
func mapBytes(entries, entryBytes int) int {
	const header, group = 48, 8
	return header + max(group, 2*entries)*(entryBytes+1)
}

// copyUntyped copies a value that JSON has decoded into an interface.
func copyUntyped(v any) (_ any, bytes int) {
	switch v := v.(type) {
	case map[string]any:
		m, inner := copyObject(v)
		return m, mapBytes(len(m), stringBytes+interfaceBytes) + inner
	case []any:
		list := make([]any, len(v))
		for i := range v {
			var inner int
			list[i], inner = copyUntyped(v[i])
			bytes += interfaceBytes + inner
		}
		return list, sliceBytes + bytes
	}
	return v, 0
}

// copyObject is copyMap without reflection.
func copyObject(from map[string]any) (_ map[string]any, bytes int) {
	to := maps.Clone(from)
	for key, v := range from {
		if v, inner := copyUntyped(v); inner > 0 {
			to[key] = v
			bytes += inner
		}
	}
	return to, bytes
}
