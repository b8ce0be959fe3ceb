// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"errors"
	"fmt"
	"io"
	"reflect"
)

// An optionalMethod is a method that Evensong calls only if a type has it with exactly this signature.
type optionalMethod struct {
	signature string
	method    reflect.Type // an interface with only this method

	// find looks the method up by a constant name. With a variable, the linker would keep all methods of all types.
	find func(reflect.Type) (reflect.Method, bool)
}

var (
	versionMethod = optionalMethod{"Version() int", reflect.TypeFor[interface{ Version() int }](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("Version") }}
	snapshotMethod = optionalMethod{"Snapshot(io.Writer) error", reflect.TypeFor[interface{ Snapshot(io.Writer) error }](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("Snapshot") }}
	restoreMethod = optionalMethod{"Restore(io.Reader) error", reflect.TypeFor[restorer](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("Restore") }}
	freezeMethod = optionalMethod{"Freeze() func(io.Writer) error", reflect.TypeFor[Freezer](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("Freeze") }}
	discardMethod = optionalMethod{"Discard()", reflect.TypeFor[interface{ Discard() }](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("Discard") }}
	keysMethod = optionalMethod{"EvensongKeys() []string", reflect.TypeFor[interface{ EvensongKeys() []string }](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("EvensongKeys") }}
)

// CheckMethods names the optional methods of a state machine and its operations that Evensong would never call, because
// their signature or receiver is wrong.
func CheckMethods(machine, operation reflect.Type) error {
	methods := []optionalMethod{versionMethod, restoreMethod, freezeMethod, snapshotMethod}
	if machine.Implements(freezeMethod.method) { // Freeze replaces Snapshot, and only then has Discard a meaning
		methods[len(methods)-1] = discardMethod
	}
	return errors.Join(checkMethods(machine, methods...), checkKeys(operation))
}

// CheckStoreMethods is CheckMethods for a state machine on disk, whose other methods the compiler checks.
func CheckStoreMethods(store, operation reflect.Type) error {
	if store == nil { // its first call fails
		return nil
	}
	return errors.Join(checkMethods(store, versionMethod), checkKeys(operation))
}

func checkKeys(operation reflect.Type) error {
	if reflect.PointerTo(operation).Implements(keysMethod.method) { // Do also calls the method of a pointer
		return nil
	}
	return checkMethods(operation, keysMethod)
}

func checkMethods(t reflect.Type, methods ...optionalMethod) error {
	var errs []error
	pointer := reflect.PointerTo(t)
	for _, m := range methods {
		found, exists := m.find(pointer)
		if !exists {
			found, exists = m.find(t)
		}
		switch {
		case !exists || t.Implements(m.method):
		case pointer.Implements(m.method):
			errs = append(errs, fmt.Errorf("the method %s is never called, because it needs a pointer; "+
				"use the type %v in place of %v", found.Name, pointer, t))
		default:
			errs = append(errs, fmt.Errorf("the method %s of %v is never called; give it the signature %s, "+
				"or another name", found.Name, t, m.signature))
		}
	}
	return errors.Join(errs...)
}
