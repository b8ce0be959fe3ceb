// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"
)

// Go decodes a time into the host's zone if its offset fits that zone, so copies would calculate differently with it.
// All hosts and releases decode a time in UTC alike.

// maxWalk ends the walk through a value that contains itself.
const maxWalk = 20000

// InUTC returns an operation with all its times in UTC. It copies the parts that lead to another time, and never writes
// to the caller's memory.
func (o *Operations[Op]) InUTC(operation Op) (Op, error) {
	if !o.hasTimes {
		return operation, nil
	}
	result := new(operation)
	w := utcWalk{codec: o.codec}
	w.value(reflect.ValueOf(result).Elem())
	return *result, w.err
}

// A timePlan says where the values of a type can have times.
type timePlan struct {
	hasTimes bool
	converts bool  // the type has its own conversion to JSON or text
	isBinary bool  // it has one to bytes, which only other codecs use
	fields   []int // of a struct: those that can have times, and that a codec can see
	omitted  []int // the fields that JSON omits
}

// timePlans has a *timePlan for each reflect.Type.
var timePlans sync.Map

func newTimePlan(t reflect.Type) *timePlan {
	p := &timePlan{hasTimes: mayHaveTimes(t), converts: layoutOf(t).pointerEncodes}
	p.isBinary = reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.BinaryMarshaler]())
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		f := t.Field(i)
		if (f.IsExported() || f.Anonymous) && mayHaveTimes(f.Type) {
			p.fields = append(p.fields, i)
		}
		if f.Tag.Get("json") == "-" {
			p.omitted = append(p.omitted, i)
		}
	}
	return p
}

// mayHaveTimes reports whether a type has a time or an interface, at any depth.
func mayHaveTimes(t reflect.Type) bool {
	parts := map[reflect.Type]bool{}
	addParts(parts, t)
	for part := range parts {
		if part.Kind() == reflect.Interface || part.ConvertibleTo(timeType) {
			return true
		}
	}
	return false
}

// A utcWalk moves the times of a value to UTC.
type utcWalk struct {
	codec Codec
	depth int
	err   error
}

// value changes a variable that belongs to the walk, and reports whether it has. The memory behind its pointers, slices
// and maps belongs to the caller.
func (w *utcWalk) value(v reflect.Value) bool {
	if v.Type() == timeType {
		at, _ := reflect.TypeAssert[*time.Time](v.Addr())
		isMoved := at.Location() != time.UTC
		*at = at.UTC()
		return isMoved
	}
	p := cached(&timePlans, v.Type(), newTimePlan)
	if !p.hasTimes || w.err != nil {
		return false
	}
	if w.depth == maxWalk {
		w.err = errors.New("the operation contains itself, or is nested too deeply")
		return false
	}
	w.depth++
	defer func() { w.depth-- }()
	switch kind := v.Kind(); {
	case kind == reflect.Pointer || kind == reflect.Interface:
		return w.target(v)
	case p.converts || (p.isBinary && !isJSON(w.codec)):
		return w.converted(v)
	case kind == reflect.Struct:
		return w.fields(v, p)
	case kind == reflect.Map:
		return w.entries(v)
	default:
		return w.elements(v)
	}
}

// copyOf walks a copy of a value of the caller.
func (w *utcWalk) copyOf(v reflect.Value) (c reflect.Value, isMoved bool) {
	if v.Kind() == reflect.Interface && !v.IsNil() {
		v = v.Elem()
	}
	if isScalar(v.Kind()) {
		return v, false
	}
	c = variable(v)
	return c, w.value(c)
}

func (w *utcWalk) target(v reflect.Value) bool {
	if v.IsNil() {
		return false
	}
	c, isMoved := w.copyOf(v.Elem())
	if isMoved && v.Kind() == reflect.Pointer {
		target := reflect.New(v.Type().Elem())
		target.Elem().Set(c)
		c = target
	}
	if isMoved {
		v.Set(c)
	}
	return isMoved
}

func (w *utcWalk) fields(v reflect.Value, p *timePlan) (isMoved bool) {
	for _, i := range p.fields {
		if isJSON(w.codec) && slices.Contains(p.omitted, i) {
			continue
		}
		f := v.Field(i)
		if !f.CanSet() { // an embedded struct whose type is not exported
			f = writable(f)
		}
		isMoved = w.value(f) || isMoved
	}
	return isMoved
}

func (w *utcWalk) elements(v reflect.Value) (isMoved bool) {
	c := v
	if v.Kind() == reflect.Slice {
		c = reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(c, v)
	}
	for i := range c.Len() {
		isMoved = w.value(c.Index(i)) || isMoved
	}
	if isMoved {
		v.Set(c)
	}
	return isMoved
}

func (w *utcWalk) entries(v reflect.Value) bool {
	var changes [][3]reflect.Value // the old key, the new key, and the value
	for oldKey, old := range v.Seq2() {
		key, isKeyMoved := w.copyOf(oldKey)
		inner, isMoved := w.copyOf(old)
		if isKeyMoved || isMoved {
			changes = append(changes, [3]reflect.Value{oldKey, key, inner})
		}
	}
	if len(changes) == 0 {
		return false
	}
	c := reflect.MakeMapWithSize(v.Type(), v.Len())
	for key, inner := range v.Seq2() {
		c.SetMapIndex(key, inner)
	}
	for _, change := range changes {
		c.SetMapIndex(change[0], reflect.Value{})
		c.SetMapIndex(change[1], change[2])
	}
	if c.Len() < v.Len() {
		w.err = errors.New("a map of the operation has one time as a key in two zones; call UTC on its keys")
	}
	v.Set(c)
	return true
}

// converted moves the times of a value with its own encoding, but only those that decode into a zone of the host. It
// leaves the value alone if that would change an instant, as for a date without an offset.
func (w *utcWalk) converted(v reflect.Value) bool {
	decoded, ok := w.roundTrip(v.Addr())
	if !ok {
		return false
	}
	var before, after []int64
	isMoved := false
	MoveTimes(decoded.Interface(), func(t time.Time) *time.Location {
		before = append(before, t.Unix())
		if t.Location() != time.Local && t.Location().String() != "" {
			return nil
		}
		isMoved = true
		return time.UTC
	})
	if !isMoved {
		return false
	}
	again, ok := w.roundTrip(decoded)
	MoveTimes(again.Interface(), func(t time.Time) *time.Location {
		after = append(after, t.Unix())
		return nil
	})
	slices.Sort(before)
	slices.Sort(after)
	if !ok || !slices.Equal(before, after) {
		return false
	}
	v.Set(decoded.Elem())
	return true
}

// roundTrip returns a pointer to the value that a copy would decode. Encode reports the errors.
func (w *utcWalk) roundTrip(pointer reflect.Value) (decoded reflect.Value, ok bool) {
	decoded = reflect.New(pointer.Type().Elem())
	err := func() (err error) {
		defer Catch(&err)
		b, err := w.codec.Marshal(pointer.Interface())
		if err != nil {
			return err
		}
		return w.codec.Unmarshal(b, decoded.Interface())
	}()
	return decoded, err == nil
}
