// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"strings"

	"evensong/internal/shared/statecodec"
)

// shapeOf is a number for the form in which types are encoded. Programs with a new field or another version have
// another number: their results and snapshots differ, and must not be compared.
func shapeOf(version int, types ...reflect.Type) uint32 {
	var b strings.Builder
	fmt.Fprint(&b, version)
	for _, t := range types {
		describe(&b, t, map[reflect.Type]bool{})
	}
	return crc32.ChecksumIEEE([]byte(b.String()))
}

func describe(b *strings.Builder, t reflect.Type, seen map[reflect.Type]bool) {
	fmt.Fprint(b, " ", t.Kind())
	if seen[t] || statecodec.Converts(t) {
		return
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		describe(b, t.Key(), seen)
		describe(b, t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		describe(b, t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			fmt.Fprint(b, " ", f.Name, f.Tag)
			describe(b, f.Type, seen)
		}
	default:
	}
}
