// SPDX-License-Identifier: Apache-2.0

package statecodec

import "reflect"

// A FieldID names a stored field of a struct type.
type FieldID struct {
	owner reflect.Type
	name  string
}

// FilledFields returns the fields of a state that have a value anywhere. It visits at most so many elements and
// pointers.
func FilledFields(machine any, most int) map[FieldID]bool { return walkFields(machine, most).filled }

// EmptyFields is the opposite of FilledFields. A field counts only if no skipped part of the state can have it.
func EmptyFields(machine any, most int) (isEmpty func(FieldID) bool) {
	w := walkFields(machine, most)
	filled, skipped := w.filled, w.skipped
	return func(id FieldID) bool { return !filled[id] && !skipped[id.owner] }
}

type fillWalk struct {
	filled  map[FieldID]bool
	skipped map[reflect.Type]bool // the types inside the values that the walk has not visited
	seen    map[visit]bool
	left    int
}

func walkFields(machine any, most int) *fillWalk {
	w := &fillWalk{filled: map[FieldID]bool{}, skipped: map[reflect.Type]bool{}, seen: map[visit]bool{}, left: most}
	w.value(reflect.ValueOf(machine))
	return w
}

// value reports whether a value is neither zero, nor a collection without elements, nor a struct of such values.
func (w *fillWalk) value(v reflect.Value) bool {
	switch kind := v.Kind(); {
	case isScalar(kind) || kind == reflect.Interface:
	case kind == reflect.Pointer:
		w.target(v)
	case layoutOf(v.Type()).pointerEncodes:
	case kind == reflect.Struct:
		return w.fields(v)
	case kind == reflect.Array:
		w.elements(v)
	case kind == reflect.Map || kind == reflect.Slice:
		w.elements(v)
		return v.Len() > 0
	}
	return !v.IsZero()
}

func (w *fillWalk) target(v reflect.Value) {
	switch {
	case v.IsNil() || w.seen[visitOf(v)]:
	case w.left <= 0:
		addParts(w.skipped, v.Type())
	default:
		w.seen[visitOf(v)] = true
		w.left--
		w.value(v.Elem())
	}
}

func (w *fillWalk) fields(v reflect.Value) (isFilled bool) {
	for _, f := range layoutOf(v.Type()).stored {
		inner, err := v.FieldByIndexErr(f.index) // it fails behind a nil pointer
		if err == nil && w.value(inner) {
			w.filled[FieldID{v.Type(), f.name}], isFilled = true, true
		}
	}
	return isFilled
}

// elements leaves half of the remaining visits to later collections.
func (w *fillWalk) elements(v reflect.Value) {
	if !mayHaveFields(v.Type()) {
		return
	}
	end := w.left / 2
	for _, element := range v.Seq2() {
		if w.left <= end {
			addParts(w.skipped, v.Type())
			return
		}
		w.left--
		w.value(element)
	}
}
