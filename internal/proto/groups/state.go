// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"evensong/internal/proto/evs"
)

// A state is the table of one table set, in one or more payloads.
//
//	+0  op 1 (state) · flags 1 · number of daemons 2
//	+4  part 4, counted from 0
//	+8  ring sequence 8 · ring representative 8: the configuration that the state is for
//	+24 daemons, 2 each: indexes into its members, ascending; the first one sends
//	    groups, to the end, in the order of their names:
//	      +0  name length 1 · flags 1 · members in this part 2, at least 1
//	      +4  previous view id 3×4
//	      +16 name
//	          members in the order of views: daemon 2 · user length 1 · zero 1 · session 8 · user
//
// A group too long for one part continues as the first of the next part, under the same header.
//
// A digest represents such a table. It begins like a state, with op digest, flags and part zero. After the daemons
// follow
//
//	+0  number of groups 8 · digest 2×8
const (
	stateHeader       = 24
	stateGroupHeader  = 16
	stateMemberHeader = 12
	digestBytes       = 24

	stateLast      = 1 << 0 // flag of a part: no further one comes
	groupSignalled = 1 << 0 // flag of a group: its previous view had members outside the set, so that it has ended
)

// stateHead is the common beginning of states and digests.
type stateHead struct {
	ring  evs.RingID
	cover []uint16
	part  uint32
	last  bool
	rest  []byte // the bytes after the daemons; aliases the payload
}

func appendStateHead(b []byte, o op, ring evs.RingID, cover []uint16, part uint32) []byte {
	le := binary.LittleEndian
	b = append(b, byte(o), 0)
	b = le.AppendUint16(b, uint16(len(cover)))
	b = le.AppendUint32(b, part)
	b = le.AppendUint64(b, ring.Seq)
	b = le.AppendUint64(b, uint64(ring.Rep))
	for _, d := range cover {
		b = le.AppendUint16(b, d)
	}
	return b
}

// parseStateRing reads only the ring that a state or digest is for, so that a late one costs nothing.
func parseStateRing(p []byte) (evs.RingID, bool) {
	if len(p) < stateHeader {
		return evs.RingID{}, false
	}
	le := binary.LittleEndian
	return evs.RingID{Seq: le.Uint64(p[8:]), Rep: evs.Incarnation(le.Uint64(p[16:]))}, true
}

// parseStateHead reads the head for a configuration of n daemons.
func parseStateHead(p []byte, n int) (h stateHead, ok bool) {
	if h.ring, ok = parseStateRing(p); !ok || p[1]&^stateLast != 0 {
		return h, false
	}
	le := binary.LittleEndian
	h.last, h.part = p[1]&stateLast != 0, le.Uint32(p[4:])
	daemons := int(le.Uint16(p[2:]))
	h.rest = p[stateHeader:]
	if daemons == 0 || daemons > n || len(h.rest) < 2*daemons {
		return h, false
	}
	h.cover = make([]uint16, daemons)
	for i := range h.cover {
		d := le.Uint16(h.rest[2*i:])
		if int(d) >= n || i > 0 && d <= h.cover[i-1] {
			return h, false
		}
		h.cover[i] = d
	}
	h.rest = h.rest[2*daemons:]
	return h, true
}

// tableSum is a table's summary in a digest payload.
type tableSum struct {
	groups uint64
	digest digest
}

func appendDigest(b []byte, ring evs.RingID, cover []uint16, t tableSum) []byte {
	b = appendStateHead(b, opDigest, ring, cover, 0)
	b = binary.LittleEndian.AppendUint64(b, t.groups)
	b = binary.LittleEndian.AppendUint64(b, t.digest[0])
	return binary.LittleEndian.AppendUint64(b, t.digest[1])
}

// parseSum reads the rest of a digest, after the head.
func (h *stateHead) parseSum() (t tableSum, ok bool) {
	if h.last || h.part != 0 || len(h.rest) != digestBytes {
		return t, false
	}
	le := binary.LittleEndian
	return tableSum{le.Uint64(h.rest), digest{le.Uint64(h.rest[8:]), le.Uint64(h.rest[16:])}}, true
}

// groupEntry is a group in a part of a state. Name and members alias the payload.
type groupEntry struct {
	name      []byte
	id        evs.ViewID
	signalled bool
	count     int    // members in this part
	members   []byte // and the rest of the part
}

// takeGroup reads a group up to its first member.
func takeGroup(b []byte) (g groupEntry, ok bool) {
	if len(b) < stateGroupHeader || b[1]&^groupSignalled != 0 {
		return g, false
	}
	le := binary.LittleEndian
	name := int(b[0])
	g.signalled, g.count = b[1]&groupSignalled != 0, int(le.Uint16(b[2:]))
	g.id = evs.ViewID{le.Uint32(b[4:]), le.Uint32(b[8:]), le.Uint32(b[12:])}
	if b = b[stateGroupHeader:]; g.count == 0 || len(b) < name || !legalGroup(b[:name]) {
		return g, false
	}
	g.name, g.members = b[:name], b[name:]
	return g, true
}

// memberEntry is a member in a state. User aliases the payload.
type memberEntry struct {
	daemon  uint16
	session uint64
	user    []byte
}

func takeMember(b []byte) (x memberEntry, rest []byte, ok bool) {
	if len(b) < stateMemberHeader || b[3] != 0 || b[2] == 0 || len(b) < stateMemberHeader+int(b[2]) {
		return x, b, false
	}
	end := stateMemberHeader + int(b[2])
	return memberEntry{binary.LittleEndian.Uint16(b), binary.LittleEndian.Uint64(b[4:]), b[stateMemberHeader:end]}, b[end:], true
}

func (x *memberEntry) compare(y *memberEntry) int {
	return cmp.Or(cmp.Compare(x.daemon, y.daemon), bytes.Compare(x.user, y.user), cmp.Compare(x.session, y.session))
}

// position is the last entry of a state so far: later entries must be greater.
type position struct {
	group  groupEntry
	member memberEntry
}

// checkGroups reads the groups of a part. It checks the bounds, the order of groups and members, also across parts, and
// that each member's daemon is one of the state's daemons. from is the end of the previous part; the result aliases the
// payload.
func (h *stateHead) checkGroups(from position) (at position, ok bool) {
	at = from
	for b := h.rest; len(b) > 0; {
		g, ok := takeGroup(b)
		if !ok {
			return from, false
		}
		fresh := len(at.group.name) == 0
		if !fresh {
			switch bytes.Compare(g.name, at.group.name) {
			case -1:
				return from, false
			case 0: // only the first group of a part continues the last one of the previous part
				if len(b) != len(h.rest) || g.id != at.group.id || g.signalled != at.group.signalled {
					return from, false
				}
			default:
				fresh = true
			}
		}
		b = g.members
		for range g.count {
			var x memberEntry
			if x, b, ok = takeMember(b); !ok || !h.speaksFor(x.daemon) || !fresh && at.member.compare(&x) >= 0 {
				return from, false
			}
			at.member, fresh = x, false
		}
		at.group = g
	}
	return at, true
}

func (h *stateHead) speaksFor(d uint16) bool {
	_, ok := slices.BinarySearch(h.cover, d)
	return ok
}

// keep makes a copy of p that does not alias a payload.
func (p *position) keep() position {
	k := *p
	k.group.name, k.group.members, k.member.user = append([]byte(nil), p.group.name...), nil, append([]byte(nil), p.member.user...)
	return k
}

// partWriter fills one part of a state.
type partWriter struct {
	b     []byte
	limit int
	empty int // length of a part without groups
	group int // where in b the header of the open group is; zero: none is open
}

func newPart(ring evs.RingID, cover []uint16, part uint32, limit int) partWriter {
	b := appendStateHead(make([]byte, 0, min(limit+MaxName, 1<<16)), opState, ring, cover, part)
	return partWriter{b: b, limit: limit, empty: len(b)}
}

// begin starts another group: the next members belong to it.
func (w *partWriter) begin() { w.group = 0 }

// add appends a member of a group, and reports false if it belongs into the next part. A single member always fits.
func (w *partWriter) add(name string, id evs.ViewID, signalled bool, daemon uint16, session uint64, user string) bool {
	le := binary.LittleEndian
	size := stateMemberHeader + len(user)
	if w.group == 0 {
		size += stateGroupHeader + len(name)
	}
	full := w.group != 0 && le.Uint16(w.b[w.group+2:]) == 1<<16-1
	if len(w.b) > w.empty && (len(w.b)+size > w.limit || full) {
		return false
	}
	if w.group == 0 {
		w.group = len(w.b)
		flags := byte(0)
		if signalled {
			flags = groupSignalled
		}
		w.b = append(w.b, byte(len(name)), flags, 0, 0)
		for _, word := range id {
			w.b = le.AppendUint32(w.b, word)
		}
		w.b = append(w.b, name...)
	}
	le.PutUint16(w.b[w.group+2:], le.Uint16(w.b[w.group+2:])+1)
	w.b = le.AppendUint16(w.b, daemon)
	w.b = append(w.b, byte(len(user)), 0)
	w.b = le.AppendUint64(w.b, session)
	w.b = append(w.b, user...)
	return true
}

// end returns the part. last says whether it is the last one.
func (w *partWriter) end(last bool) []byte {
	if last {
		w.b[1] |= stateLast
	}
	return w.b
}
