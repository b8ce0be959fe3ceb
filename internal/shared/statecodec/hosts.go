// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"reflect"
	"slices"
	"time"
)

// ZoneRemedy says how a state machine avoids the time zone of its host.
const ZoneRemedy = "Restored times and those of time.Unix can be in the host's time zone, " +
	"so call UTC in Apply before you use or store them"

const floatRemedy = "Floating-point results can differ between processors, such as arm64 and amd64, " +
	"so use integers, or write float64(x*y) + z and avoid functions such as math.Exp"

// HostAdvice returns the end of an error about different results. It names the causes that the types permit.
func HostAdvice(types ...reflect.Type) (advice string) {
	parts := map[reflect.Type]bool{}
	for _, t := range types {
		addParts(parts, t)
	}
	var hasFloat, hasTime bool
	for t := range parts {
		hasFloat = hasFloat || (t.Kind() >= reflect.Float32 && t.Kind() <= reflect.Complex128)
		hasTime = hasTime || t.ConvertibleTo(timeType)
	}
	if hasFloat {
		advice += ". " + floatRemedy
	}
	if hasTime {
		advice += ". " + ZoneRemedy
	}
	return advice
}

// harmlessTypes hold no state of a machine.
var harmlessTypes = []string{
	"log.Logger", "log/slog.Logger", "log/slog.Handler", "log/slog.LevelVar", "log/slog.TextHandler",
	"log/slog.JSONHandler", "time.Location", "sync.noCopy",
}

func isHarmless(t reflect.Type) bool {
	t = indirect(t)
	return slices.Contains(harmlessTypes, t.PkgPath()+"."+t.Name())
}

// addParts adds a type, and all types inside it.
func addParts(parts map[reflect.Type]bool, t reflect.Type) {
	if parts[t] || isHarmless(t) {
		return
	}
	parts[t] = true
	switch t.Kind() {
	case reflect.Map:
		addParts(parts, t.Key())
		addParts(parts, t.Elem())
	case reflect.Pointer, reflect.Slice, reflect.Array:
		addParts(parts, t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			addParts(parts, f.Type)
		}
	default:
	}
}

// VisitTimes calls see for each time that the JSON of a variable has. It skips types with their own conversion.
func VisitTimes(pointer any, see func(time.Time)) {
	w := timeWalk{seen: map[visit]bool{}, move: func(t time.Time) *time.Location {
		see(t)
		return nil
	}}
	w.value(reflect.ValueOf(pointer))
}

// MoveTimes puts each time of a decoded variable into the zone that move returns; nil: the time stays.
func MoveTimes(pointer any, move func(time.Time) *time.Location) {
	w := timeWalk{seen: map[visit]bool{}, move: move, entersConverted: true}
	w.value(reflect.ValueOf(pointer))
}

// A timeWalk finds the times in a value. It writes only to memory in which it moves a time.
type timeWalk struct {
	move            func(time.Time) *time.Location
	entersConverted bool
	seen            map[visit]bool
	moved           int
}

// value walks a pointer, or a value that can be set.
func (w *timeWalk) value(v reflect.Value) {
	t := v.Type()
	switch kind := t.Kind(); {
	case isScalar(kind):
	case t == timeType || (w.entersConverted && t.ConvertibleTo(timeType)):
		at, _ := reflect.TypeAssert[time.Time](v.Convert(timeType))
		zone := w.move(at)
		if zone != nil {
			v.Set(reflect.ValueOf(at.In(zone)).Convert(t))
			w.moved++
		}
	case kind == reflect.Pointer || kind == reflect.Interface:
		w.target(v)
	case !w.entersConverted && (layoutOf(t).pointerEncodes || hasDecoder(t)):
	case kind == reflect.Struct:
		w.fields(v)
	case kind == reflect.Map:
		w.entries(v)
	case kind == reflect.Array || kind == reflect.Slice:
		w.elements(v)
	}
}

// enter returns true once for each pointer, map and slice.
func (w *timeWalk) enter(v reflect.Value) bool {
	isNew := !w.seen[visitOf(v)]
	w.seen[visitOf(v)] = true
	return isNew
}

func (w *timeWalk) target(v reflect.Value) {
	switch {
	case v.IsNil():
	case v.Kind() == reflect.Interface:
		inner, isMoved := w.copyOf(v.Elem())
		if isMoved {
			v.Set(inner)
		}
	case w.enter(v):
		w.value(v.Elem())
	}
}

// fields skips the fields that JSON omits, because they can lead to memory that copies share.
func (w *timeWalk) fields(v reflect.Value) {
	for f, inner := range v.Fields() {
		isStored := (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-"
		if isStored || (w.entersConverted && f.Type == timeType) {
			w.value(writable(inner))
		}
	}
}

func (w *timeWalk) elements(v reflect.Value) {
	isNew := mayHaveFields(v.Type()) && (v.Kind() == reflect.Array || w.enter(v))
	for i := 0; isNew && i < v.Len(); i++ {
		w.value(v.Index(i))
	}
}

func (w *timeWalk) entries(v reflect.Value) {
	if !w.enter(v) {
		return
	}
	var writes [][2]reflect.Value
	for oldKey, old := range v.Seq2() {
		key, isKeyMoved := w.copyOf(oldKey)
		inner, isMoved := w.copyOf(old)
		if isKeyMoved || isMoved {
			writes = append(writes, [2]reflect.Value{oldKey, {}}, [2]reflect.Value{key, inner})
		}
	}
	for _, entry := range writes {
		v.SetMapIndex(entry[0], entry[1])
	}
}

// copyOf walks a copy of a value that cannot be set.
func (w *timeWalk) copyOf(v reflect.Value) (c reflect.Value, isMoved bool) {
	before := w.moved
	c = variable(v)
	w.value(c)
	return c, w.moved > before
}
