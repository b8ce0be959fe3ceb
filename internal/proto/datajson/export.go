// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"encoding/binary"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// An Export returns the entries of a space as lines, page by page. It leaves out entries that end with a session.
//
// A client asks for page 1, and then for the next page within a minute, until the response has no "more". The lines
// follow the JSON of the response. "machines" adds the stored form of state machines. A space with times to live or
// etcd's keys needs "format":2.
//
//	{"id":"8","do":"export","page":1}
//	{"id":"8","outcome":"done","version":812}
//	{"map":"limits","key":"eu","value":{"PerSecond":100}}
type Export struct {
	view     *data.State
	space    string
	machines bool // it has the entries of state machines

	object string // the next entry is of this object or a later one,
	key    string // and has this key or a later one
	lease  int64  // before the first object: the next lease of the store has this ID or a later one
	begun  bool
	done   bool
}

// NewExport begins the export that a request asks for. Later updates of the state do not change it.
func NewExport(s *data.State, r *Request) *Export {
	return &Export{view: s.View(r.Space), space: r.Space, machines: r.Machines}
}

// At returns the position of the export, as programs count it.
func (e *Export) At() uint64 { return e.view.At() }

// Replaced returns the bytes that the export keeps in memory, although the state s does not have them.
func (e *Export) Replaced(s *data.State) int { return s.Replaced(e.view) }

// Done reports whether Next has returned the last line.
func (e *Export) Done() bool { return e.done }

// Next returns at least one line. It adds further lines while the total length does not exceed most.
func (e *Export) Next(most int) (lines []byte) {
	e.done = true
	add := func(l Line) bool {
		n := len(lines)
		lines = l.AppendFor(lines, e.space)
		if n > 0 && len(lines) > most {
			lines = lines[:n]
			e.key = l.Key
			e.done = false
		}
		return e.done
	}
	hasStore := e.view.HasStoreData(e.space)
	if hasStore && !e.begun {
		add(Line{StoreFields: StoreFields{Revision: e.view.Store().Revision()}})
	}
	e.begun = true
	if hasStore && e.object == "" {
		e.view.ScanLeases(e.lease, func(l data.LeaseInfo) bool {
			e.lease = l.ID
			return add(LeaseLine(l))
		})
	}
	if !e.done {
		return lines
	}
	e.view.Objects(e.space, e.object, func(object string) bool {
		if object != e.object {
			e.object = object
			e.key = ""
		}
		switch kind := e.view.Kind(e.space, object); {
		case kind == update.Counter:
			value, _ := e.view.Value(e.space, object, "")
			add(Line{Counter: object, Count: int64(binary.BigEndian.Uint64(value))})
		case hasStore && object == update.StoreMap:
			e.view.ScanStore(e.key, func(k data.StoredKey) bool { return add(KeyLine(&k)) })
		case kind == update.Map || e.machines:
			e.view.ScanLasting(e.space, object, e.key, func(key, value []byte, _ uint64) bool {
				ttl := e.view.TTL(e.space, object, string(key))
				return add(Line{Map: object, Key: string(key), Value: value, Machine: kind == update.Log, TTL: ttl})
			})
		}
		return e.done
	})
	return lines
}
