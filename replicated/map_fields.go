// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"slices"
	"sync"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

// An update that decodes a value and stores it again drops the fields that the program's type lacks. That happens in
// each rolling deploy which adds a field, so the update succeeds, and the space logs each such field once.

// unknownFields finds the stored fields that the type of a map lacks. A decoded entry does not keep its bytes, so it
// stores the number of its list of unknown fields.
type unknownFields struct {
	outline statecodec.Outline // nil: the type has no struct, or the codec is not JSON

	mu    sync.Mutex
	lists [][]string // number 1 is the first
}

func outlineOfEntries(codec Codec, t reflect.Type) statecodec.Outline {
	if _, isJSON := codec.(statecodec.JSON); !isJSON {
		return nil
	}
	outline := statecodec.OutlineOf(t)
	if !outline.HasStruct() {
		return nil
	}
	return outline
}

// number returns the number for the unknown fields of a value that the type has decoded; zero: it has none. It fails
// if all numbers are in use.
func (u *unknownFields) number(encoded []byte) (n uint8, ok bool) {
	fields := u.outline.UnknownFields(encoded)
	if fields == nil {
		return 0, true
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	i := slices.IndexFunc(u.lists, func(list []string) bool { return slices.Equal(list, fields) })
	if i < 0 && len(u.lists) < math.MaxUint8 {
		i = len(u.lists)
		u.lists = append(u.lists, fields)
	}
	return uint8(i + 1), i >= 0
}

// unknownIn returns the unknown fields of an *entry[V] that the type has decoded.
func (t *table[V]) unknownIn(read any) []string {
	e := read.(*entry[V])
	if e.unknown == 0 {
		return t.unknown.outline.UnknownFields(e.encoded)
	}
	t.unknown.mu.Lock()
	defer t.unknown.mu.Unlock()
	return t.unknown.lists[e.unknown-1]
}

// logDropped logs the unknown fields of the entries that a committed transaction has read and replaced. A deleted entry
// counts if the transaction also stores one, because that is how a program moves an entry.
func (tx *Tx) logDropped() {
	stores := slices.ContainsFunc(tx.writes, func(w update.Write) bool { return len(w.Value) > 0 })
	for p, r := range tx.reads {
		if stores && tx.find(p.object, p.key) != nil {
			tx.space.logDropped(p, r.object.contents.(interface{ unknownIn(any) []string }).unknownIn(r.entry))
		}
	}
}

// maxDropped bounds the fields that a space logs, because their names come from the data.
const maxDropped = 1000

// droppedFields has the maps and fields that a space has logged.
type droppedFields struct {
	mu     sync.Mutex
	logged map[place]bool
}

// add reports whether a field is new, and within the bound.
func (d *droppedFields) add(field place) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logged[field] || len(d.logged) == maxDropped {
		return false
	}
	if d.logged == nil {
		d.logged = map[place]bool{}
	}
	d.logged[field] = true
	return true
}

func (s *Space) logDropped(entry place, fields []string) {
	for _, field := range fields {
		field = fmt.Sprintf("%.200s", field)
		if s.dropped.add(place{entry.object, field}) {
			s.logger().Warn("an update has dropped a stored field that the program's type lacks; add the field to the type",
				slog.String("space", s.name), slog.String("map", entry.object), slog.String("key", entry.key),
				slog.String("field", field))
		}
	}
}
