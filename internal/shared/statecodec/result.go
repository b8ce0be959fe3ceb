// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"fmt"
	"reflect"
	"time"
)

// Results finds the results of a machine whose content JSON would lose, and copies them for their callers.
type Results struct {
	t        reflect.Type
	isPlain  bool
	targets  map[reflect.Type]bool // the types that a pointer into the state can have as its target
	elements map[reflect.Type]bool // the types of the elements in the state's slices and arrays
	home     string                // the package of the machine
	isOpen   bool                  // the state has an interface, which can hold further types
}

// NewResults returns the Results for a type that CheckValues accepts.
func NewResults(machine, result reflect.Type) *Results {
	r := &Results{t: result, isPlain: isPlain(result), home: indirect(machine).PkgPath()}
	r.targets = map[reflect.Type]bool{}
	r.elements = map[reflect.Type]bool{}
	r.addType(machine)
	return r
}

func (r *Results) addType(t reflect.Type) {
	if r.targets[t] {
		return
	}
	r.targets[t] = true
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		r.elements[t.Elem()] = true
		r.addType(t.Elem())
	case reflect.Interface:
		r.isOpen = r.isOpen || t.NumMethod() == 0 || t.PkgPath() == r.home
	case reflect.Map:
		r.targets[reflect.MapOf(t.Key(), t.Elem())] = true
		r.addType(t.Elem())
	case reflect.Pointer:
		r.addType(t.Elem())
	case reflect.Struct:
		if isConstant(t) {
			return
		}
		for f := range t.Fields() {
			r.addType(f.Type)
		}
	default:
	}
}

// mayBeInState reports whether the type of a reference can point into the state. An interface is taken to hold maps,
// slices and the types of the machine's package, but neither errors nor their stack traces.
func (r *Results) mayBeInState(v reflect.Value) bool {
	elem := v.Type().Elem()
	isOfError := isError(v) || elem == reflect.TypeFor[error]() || elem.Kind() == reflect.Uintptr
	fitsInterface := r.isOpen && !isOfError
	switch v.Kind() {
	case reflect.Map:
		return fitsInterface || r.targets[reflect.MapOf(v.Type().Key(), elem)]
	case reflect.Slice:
		return fitsInterface || r.elements[elem]
	default:
		isLocal := elem.PkgPath() == r.home || elem.PkgPath() == ""
		return (fitsInterface && isLocal) || r.targets[elem]
	}
}

// isConstant reports whether a struct has pointers whose targets never change, and whose identity matters.
func isConstant(t reflect.Type) bool {
	return t == reflect.TypeFor[time.Time]() || t.PkgPath() == "unique"
}

// Rescue returns nil if the JSON of a result has all its content. Otherwise it returns the result without memory of the
// state, or an error. The state must not change meanwhile.
func (r *Results) Rescue(value any, encoded []byte) (rescued any, err error) {
	if r.isPlain && !hasReplacement(encoded) {
		return nil, nil
	}
	defer Catch(&err) // a panic must not stop the only copy that inspects the result
	loss := findChange(r.t, value, target{isResult: true})
	if loss == nil {
		return nil, nil
	}
	c := &copier{Results: r, copies: map[visit]reflect.Value{}}
	v := variable(reflect.ValueOf(value))
	if !c.detach(v, false) {
		return nil, loss
	}
	return v.Interface(), nil
}

// EncodeAnswer encodes the result of a method Answer. That travels to another program, so a loss is an error.
func EncodeAnswer(codec Codec, answer reflect.Value) ([]byte, error) {
	b, err := codec.Marshal(answer.Interface())
	if err == nil && isJSON(codec) {
		err = findChange(answer.Type(), answer.Interface(), target{isResult: true})
	}
	if err != nil {
		return nil, fmt.Errorf("encode the answer: %w", err)
	}
	return b, nil
}

// A copier makes a deep copy of one result.
type copier struct {
	*Results
	copies map[visit]reflect.Value
	chain  int // references that it is in
}

// detach replaces the references in a variable by copies, and reports whether it could. An error stays the same value
// unless it can point into the state, because errors.Is compares pointers. isPrivate means that the variable is behind
// an unexported field.
func (c *copier) detach(v reflect.Value, isPrivate bool) bool {
	if v.IsZero() || (isError(v) && !c.reachesState(v, errorReach, maxErrorDepth)) {
		return true
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice:
		return c.reference(v, isPrivate)
	case reflect.Interface:
		inner := variable(v.Elem())
		ok := c.detach(inner, isPrivate)
		v.Set(inner)
		return ok
	case reflect.Array:
		return c.list(v, isPrivate)
	case reflect.Struct:
		if isConstant(v.Type()) {
			return true
		}
		for f, part := range v.Fields() {
			if !c.detach(writable(part), isPrivate || (!f.IsExported() && !f.Anonymous)) {
				return false
			}
		}
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return false
	default:
	}
	return true
}

func (c *copier) reference(v reflect.Value, isPrivate bool) bool {
	old := variable(v)
	known, ok := c.copies[visitOf(old)]
	if ok {
		v.Set(known)
		return true
	}
	isForeign := v.Kind() == reflect.Pointer && !c.mayBeInState(v) && !isError(v)
	if c.chain == maxNesting || (isPrivate && isForeign) { // such as a file, which other goroutines may use
		return false
	}
	c.chain++
	defer func() { c.chain-- }()
	c.copies[visitOf(old)] = v
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(variable(old.Elem()).Addr())
		return c.detach(v.Elem(), isPrivate)
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), old))
		return c.list(v, isPrivate)
	default:
		v.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		for key, value := range old.Seq2() {
			key = variable(key)
			value = variable(value)
			if !c.detach(key, isPrivate) || !c.detach(value, isPrivate) {
				return false
			}
			v.SetMapIndex(key, value)
		}
		return true
	}
}

func (c *copier) list(v reflect.Value, isPrivate bool) bool {
	if v.Type().Elem().Kind() <= reflect.Complex128 {
		return true
	}
	for i := range v.Len() {
		if !c.detach(v.Index(i), isPrivate) {
			return false
		}
	}
	return true
}

const (
	// errorReach is how many pointers reachesState follows from each error. Farther memory belongs to libraries, such
	// as the descriptors of a protobuf message, and other goroutines may change it.
	errorReach = 3
	// maxErrorDepth ends the search in an error with a cycle, which is then copied.
	maxErrorDepth = 200
)

// reachesState reports whether a value has a reference of a type that can point into the state.
func (r *Results) reachesState(v reflect.Value, pointers, depth int) bool {
	if depth == 0 {
		return true
	}
	if v.IsZero() {
		return false
	}
	if isError(v) {
		pointers = errorReach
	}
	t := v.Type()
	switch v.Kind() {
	case reflect.Interface:
		return r.reachesState(v.Elem(), pointers, depth-1)
	case reflect.Pointer:
		return r.mayBeInState(v) || (pointers > 0 && r.reachesState(v.Elem(), pointers-1, depth-1))
	case reflect.Struct:
		for i := 0; i < v.NumField() && !isConstant(t); i++ {
			if r.reachesState(v.Field(i), pointers, depth-1) {
				return true
			}
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		if v.Kind() != reflect.Array && r.mayBeInState(v) {
			return true
		}
		for _, part := range v.Seq2() {
			if r.reachesState(part, pointers, depth-1) {
				return true
			}
		}
	default:
	}
	return false
}
