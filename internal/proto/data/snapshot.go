// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// Snapshot returns the whole state as bytes, in pieces. Equal states give equal bytes. The pieces share memory with the
// state, and never change: the state copies an entry before it changes it. So a snapshot of much data takes little
// time.
func (s *State) Snapshot() [][]byte {
	s.snapshots++
	var w writer
	w.uint64(s.Rules())
	w.uint64(uint64(s.epoch))
	if s.rules.hasReadBound() {
		w.readBound(s.readBound)
	}
	w.uint64(s.at)
	w.uint64(s.sum)
	w.uint64(uint64(s.limit))
	if s.rules.followsClock() {
		w.versions(s)
		w.sessionLease(s)
		w.uint64(uint64(s.ceiling))
		w.uint64(s.clock)
		w.uint64(uint64(s.lastLease))
	}
	if s.rules.hasTimedTicks() {
		w.uint64(s.commitMillis)
	}
	w.string(s.unsummed.space)
	w.string(s.unsummed.object)
	w.string(s.unsummed.key)
	w.uint64(uint64(len(s.owners)))
	s.Owners(func(id update.Owner, aliveAt uint64) bool {
		w.uint64(uint64(id))
		w.uint64(aliveAt)
		return true
	})
	w.uint64(uint64(s.table.held))
	w.clients(&s.table.holders, s.rules)
	w.uint64(uint64(len(s.table.rows) - s.table.held))
	w.clients(&s.table.ring, s.rules)
	w.uint64(uint64(len(s.spaces)))
	for sp := range s.names.from("") {
		w.string(sp.name)
		w.uint64(uint64(sp.bytes)) // an object that failed halfway may count more than it has
		if s.rules.hasLeases() {
			w.leases(sp)
		}
		if s.rules.hasExactImports() {
			w.uint64(sp.imported)
		}
		if s.rules.exemptsMachines() {
			w.uint64(uint64(sp.machineBytes))
		}
		w.uint64(uint64(len(sp.objects)))
		for o := range sp.names.from("") {
			w.object(o)
		}
	}
	if s.rules.hasStore() {
		w.store(s.store, s.rules)
	}
	if s.rules.hasExactImports() {
		w.stagings(s)
	}
	w.end()
	return w.pieces
}

// clients writes the clients of a ring, the oldest first.
func (w *writer) clients(ring *client, rules ruleSet) {
	for _, c := range ring.all() {
		w.uint64(uint64(c.registration))
		w.uint64(c.id)
		w.uint64(c.last)
		w.uint64(c.first)
		w.uint64(uint64(c.owner))
		w.uint64(c.since)
		if rules.hasShortLeases() {
			w.uint64(c.lease.Millis())
		}
		w.uint64(uint64(len(c.answers)))
		for _, a := range c.answers {
			w.b = append(w.b, byte(a.outcome), flags(a.counter))
			w.uint64(a.version)
			w.uint64(a.count)
		}
	}
}

// writer appends integers and strings with their length.
type writer struct {
	pieces [][]byte
	b      []byte // the last piece
}

const (
	pieceBytes = 64 << 10 // of a piece that the writer makes; growing it without end would copy it again and again
	shareBytes = 1 << 10  // the least size of a piece that is shared with the state
)

func (w *writer) end() {
	if len(w.b) > 0 {
		w.pieces, w.b = append(w.pieces, w.b), nil
	}
}

func (w *writer) uint64(n uint64) {
	if len(w.b) >= pieceBytes {
		w.end()
	}
	w.b = binary.AppendUvarint(w.b, n)
}

func (w *writer) string(s string) {
	w.uint64(uint64(len(s)))
	w.b = append(w.b, s...)
}

func (w *writer) object(o *object) {
	w.string(o.name)
	w.b = append(w.b, byte(o.kind))
	w.string(o.frozen)
	w.uint64(uint64(o.entries.Len()))
	w.entries(&o.entries)
}

func (w *writer) entries(e *btree.Table) {
	for piece := range e.Pieces {
		w.share(piece)
	}
}

// share appends bytes that never change. It copies a short slice, and shares a long one.
func (w *writer) share(b []byte) {
	if len(b) < shareBytes {
		w.b = append(w.b, b...)
		return
	}
	w.end()
	w.pieces = append(w.pieces, slices.Clip(b))
}
