// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"reflect"
	"slices"
	"strings"
)

// harmlessTypes hold no state of a machine, so new states may share them.
var harmlessTypes = []string{
	"log.Logger", "log/slog.Logger", "log/slog.Handler", "log/slog.LevelVar", "log/slog.TextHandler",
	"log/slog.JSONHandler", "time.Location", "sync.noCopy",
}

// SharedStore returns the part through which two new states may reach the same store; empty: there is none. That is a
// reference to the same memory, a function, or an empty struct, whose methods can only use global variables.
func SharedStore(first, second any) string {
	s := sharing{seen: map[visit]bool{}}
	title := s.find(reflect.ValueOf(first), reflect.ValueOf(second), "the state itself")
	for i := 0; title == "" && i < len(s.maps); i++ {
		title = s.inEntries(s.maps[i])
	}
	return title
}

// A sharing walks two values side by side. It never enters shared memory, which Apply may be changing.
type sharing struct {
	seen map[visit]bool
	maps []mapPair // come last, because the goroutines of a store may be changing them
}

type mapPair struct {
	a, b  reflect.Value
	title string
}

func (s *sharing) find(a, b reflect.Value, title string) string {
	areAlike := a.IsValid() && b.IsValid() && a.Type() == b.Type()
	if !areAlike || isHarmless(a.Type()) {
		return ""
	}
	switch a.Kind() {
	case reflect.Interface:
		return s.find(a.Elem(), b.Elem(), title)
	case reflect.Struct:
		return s.inFields(a, b, title)
	case reflect.Array:
		return s.inElements(a, b, title)
	case reflect.Func, reflect.Pointer, reflect.UnsafePointer, reflect.Chan, reflect.Map, reflect.Slice:
		return s.inReference(a, b, title)
	default:
		return ""
	}
}

func isHarmless(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return slices.Contains(harmlessTypes, t.PkgPath()+"."+t.Name())
}

func (s *sharing) inReference(a, b reflect.Value, title string) string {
	kind := a.Kind()
	switch {
	case a.IsNil() || (kind == reflect.Slice && a.Cap() == 0):
		return ""
	case kind == reflect.Func || a.Pointer() == b.Pointer():
		return title
	case s.seen[visitOf(a)]:
		return ""
	}
	s.seen[visitOf(a)] = true
	switch kind {
	case reflect.Pointer:
		return s.find(a.Elem(), b.Elem(), title)
	case reflect.Slice:
		return s.inElements(a, b, title)
	case reflect.Map:
		s.maps = append(s.maps, mapPair{a, b, title})
	default:
	}
	return ""
}

func (s *sharing) inFields(a, b reflect.Value, title string) (found string) {
	if a.NumField() == 0 {
		return title
	}
	for i := 0; found == "" && i < a.NumField(); i++ {
		name := a.Type().Field(i).Name
		inner := title
		if !strings.HasPrefix(title, "the field ") { // the outermost field is the one that the user knows
			inner = "the field " + name
		}
		if name != "_" {
			found = s.find(a.Field(i), b.Field(i), inner)
		}
	}
	return found
}

func (s *sharing) inElements(a, b reflect.Value, title string) (found string) {
	for i := 0; found == "" && mayHaveFields(a.Type()) && i < min(a.Len(), b.Len()); i++ {
		found = s.find(a.Index(i), b.Index(i), title)
	}
	return found
}

func (s *sharing) inEntries(m mapPair) (found string) {
	isSet := m.a.Type().Elem() == reflect.TypeFor[struct{}]()
	if isSet || !mayHaveFields(m.a.Type()) {
		return ""
	}
	for i := m.a.MapRange(); found == "" && i.Next(); {
		found = s.find(i.Value(), m.b.MapIndex(i.Key()), m.title)
	}
	return found
}
