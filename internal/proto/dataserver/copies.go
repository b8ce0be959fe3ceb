// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/shares"
	"evensong/internal/proto/update"
)

// A copy begins with its parts, and the client sets the pace. Changes continue meanwhile. Each part has the state of
// its moment, and the client gets every change, also of entries that have not arrived. So the copy is complete with the
// last part, and the daemon keeps only the next key.
//
// Updates have priority. The first part comes at once, and tells the client that its old copy is out of date. For the
// others, the machine asks for an InputTime. It comes after the waiting updates, and the machine then sends a few
// parts. So programs that join do not delay the others, however many join at a time.

const (
	partBytes  = 64 << 10 // of entries; a part has at least one
	partsAhead = 4        // parts before the client must ask for more
	fewCopies  = 100      // a connection with fewer can use the last quarter of the memory for copies
	partsInRow = 4        // parts between updates that wait: they take about 0.4 ms
)

type object struct{ space, name string }

func (o object) isIn(r *data.Range) bool {
	return o.space == r.Space && (r.Object == "" || r.Object == o.name)
}

// watch is an object with copies at clients.
type watch struct {
	kind      update.Kind
	audiences rangeTree[audience]
	line      *line // nil: no copy has a blocker
}

// An audience is the clients that one frame serves: their copies have the same number, range and form.
type audience struct {
	copy  uint32
	marks bool
	conns connSet

	permanence bool // see Open
	blocker    bool // see lines.go
	keys       keyRange
}

// copying is a copy at a client.
type copying struct {
	conn   *connection
	id     uint32
	object object
	kind   update.Kind
	keys   keyRange
	marks  bool         // see Open
	epoch  update.Epoch // the newest epoch that the client has seen
	at     uint64       // its newest position in that epoch; it gets nothing older
	late   bool         // in Machine.late
	next   string       // key from which the next part begins
	whole  bool
	isNew  bool // see connection.noteLock; false once it has been whole
	credit int  // parts that the client can take

	permanence bool // see Open
	blocker    bool // see lines.go
	scheduled  bool // in Machine.scheduled, or in Machine.crowded
	lacks      int  // the room for which it waits in Machine.crowded; zero: none

	before, after *copying // its neighbors in its list
}

// bytes returns the memory that the daemon needs for a copy, with its audience and its watch.
func (c *copying) bytes() int64 {
	const records = 512
	return int64(records + len(c.object.space) + len(c.object.name) + len(c.keys.from) + len(c.keys.end))
}

// copyList is a queue from which any copy can leave at once. A copy is in at most one.
type copyList struct {
	first, last *copying
	len         int
}

func (l *copyList) push(c *copying) {
	c.before = l.last
	if l.last == nil {
		l.first = c
	} else {
		l.last.after = c
	}
	l.last = c
	l.len++
}

func (l *copyList) remove(c *copying) {
	if c.before == nil {
		l.first = c.after
	} else {
		c.before.after = c.after
	}
	if c.after == nil {
		l.last = c.before
	} else {
		c.after.before = c.before
	}
	c.before = nil
	c.after = nil
	l.len--
}

// audience identifies the audience of a copy in its watch.
func (c *copying) audience() rangeID {
	id := rangeID{c.keys, uint64(c.id) << 3}
	if c.permanence {
		id.number += 4
	}
	if c.blocker {
		id.number += 2
	}
	if c.marks {
		id.number++
	}
	return id
}

// isPartialLock reports whether this is an incomplete copy of a lock or an election.
func (c *copying) isPartialLock() bool { return !c.whole && update.HasHolder(c.object.name) }

// awaitsLock reports whether a client may still look at its old copy of a lock. It gets no lease meanwhile: an operator
// may have broken the lock, and the next holder waits only for earlier leases.
func (conn *connection) awaitsLock() bool {
	for _, c := range conn.copies {
		if c.isPartialLock() && !c.isNew {
			return true
		}
	}
	return false
}

// noteLock finds out whether the copy of a lock replaces no older one, so that a long queue of waiters need not delay
// the lease of the client's other locks. A client opens its old copies before the first KEEP of a connection, and later
// under the same numbers.
func (conn *connection) noteLock(c *copying) {
	if update.HasHolder(c.object.name) {
		c.isNew = len(conn.leased) > 0 && c.id > conn.lastLock
		conn.lastLock = max(conn.lastLock, c.id)
	}
}

// overlaps reports whether a copy depends on keys of a range. A blocker depends on all keys.
func (c *copying) overlaps(r *data.Range) bool {
	hasKeys := endsAfter(c.keys.end, []byte(r.From)) && endsAfter(r.End, []byte(c.keys.from))
	return c.object.isIn(r) && (hasKeys || c.blocker)
}

// open begins a copy.
func (m *Machine) open(conn *connection, in *Input, fx *Effects) {
	o := in.Open
	if old := conn.copies[o.Copy]; old != nil {
		m.drop(old)
	}
	switch {
	case len(conn.copies) == MaxCopies:
		m.reject(conn, frame.ErrRejectQuota, frame.NativeOpen, o.Copy,
			fmt.Sprintf("a session can open at most %d objects; close one, or use another session", MaxCopies))
		return
	case m.copies >= allCopies:
		m.reject(conn, frame.ErrRejectQuota, frame.NativeOpen, o.Copy, fmt.Sprintf("the clients of this daemon have "+
			"opened %d objects, which is its limit; use another daemon", allCopies))
		return
	case o.Kind == 0 || o.Kind > uint8(update.Log):
		m.reject(conn, frame.ErrIllegalParam, frame.NativeOpen, o.Copy, fmt.Sprintf("this daemon does not support objects of kind %d; upgrade it", o.Kind))
		return
	case (o.From+o.End != "" && o.Kind != uint8(update.Map)) || max(len(o.From), len(o.End)) > update.MaxKey:
		m.reject(conn, frame.ErrIllegalParam, frame.NativeOpen, o.Copy,
			fmt.Sprintf("only a map has ranges, and their ends have at most %d bytes", update.MaxKey))
		return
	case o.Blocker && (o.From == "" || !update.HasHolder(o.Object)):
		m.reject(conn, frame.ErrIllegalParam, frame.NativeOpen, o.Copy,
			"a blocker needs the map of a lock or an election, and a range without the empty key")
		return
	}
	c := &copying{conn: conn, id: o.Copy, object: object{o.Space, o.Object}, kind: update.Kind(o.Kind), epoch: o.Epoch, at: o.Position}
	c.keys, c.marks = keyRange{o.From, o.End}, o.Marks
	c.blocker, c.permanence = o.Blocker, o.Permanence
	most := shares.Copies.Of(m.gateway.memory)
	if len(conn.copies) >= fewCopies {
		most -= most / 4
	}
	if m.copyBytes+c.bytes() > most {
		m.reject(conn, frame.ErrRejectQuota, frame.NativeOpen, o.Copy, fmt.Sprintf("the %d objects that the clients of "+
			"this daemon have opened fill the %d MiB that it has for them; close some, use another daemon, or give "+
			"this one more memory", m.copies, most>>20))
		return
	}
	conn.noteLock(c)
	m.keep(c)
	if m.older(c) {
		m.postpone(c)
		return
	}
	m.begin(c, true, fx)
}

// keep counts a copy as open.
func (m *Machine) keep(c *copying) {
	c.conn.copies[c.id] = c
	m.copies++
	m.copyBytes += c.bytes()
}

// postpone lets a copy wait for openLate.
func (m *Machine) postpone(c *copying) {
	c.late = true
	m.late.push(c)
}

// older reports whether the state is too old for a copy. Its client has seen newer data, or may lack its right there.
func (m *Machine) older(c *copying) bool {
	if c.object.space == update.StoreSpace && !m.gateway.knowsRights() && !c.conn.pass.IsRoot {
		return true
	}
	return m.state == nil || m.state.Epoch() < c.epoch || m.state.Epoch() == c.epoch && m.state.At() < c.at
}

// openLate begins the copies for which the state has become new enough.
func (m *Machine) openLate(fx *Effects) {
	var next *copying
	for c := m.late.first; c != nil; c = next {
		next = c.after
		if !m.older(c) {
			m.late.remove(c)
			c.late = false
			m.begin(c, false, fx)
		}
	}
}

// begin sends the first part of a copy, and its changes from now on. Where many copies begin in one step, this part has
// no entries.
func (m *Machine) begin(c *copying, entries bool, fx *Effects) {
	hasEnded := m.endRefused(c)
	if hasEnded {
		return
	}
	if c.epoch == m.state.Epoch() && m.state.Skipped(c.at) {
		if c.at > c.conn.startedOver { // else another one of its copies has shown this loss
			m.startOver(c.conn, fx)
		}
		m.drop(c)
		return
	}
	if k := m.state.Kind(c.object.space, c.object.name); k != 0 && k != c.kind {
		m.wrongKind(c, k)
		return
	}
	w := m.watches[c.object]
	if w == nil {
		w = &watch{kind: c.kind}
		m.watches[c.object] = w
		m.lastObject = object{}
	}
	if w.kind != c.kind { // neither exists: the first update decides
		m.wrongKind(c, w.kind)
		return
	}
	a := w.audiences.find(c.audience())
	if a == nil {
		a = w.audiences.add(c.audience())
		a.copy, a.marks = c.id, c.marks
		a.keys = c.keys
		a.blocker, a.permanence = c.blocker, c.permanence
		if a.blocker {
			w.enterLine(c.object)
		}
	}
	if c.blocker {
		w.line.refresh(m.state)
	}
	a.conns.add(c.conn.id[0])
	c.next, c.whole, c.credit = c.keys.from, false, partsAhead
	m.sendPart(c, frame.NativeCopyFirst, entries, fx)
}

func (m *Machine) wrongKind(c *copying, is update.Kind) {
	m.reject(c.conn, frame.ErrIllegalParam, frame.NativeOpen, c.id, fmt.Sprintf("%q in the space %q is a %v", c.object.name, c.object.space, is))
	m.drop(c)
}

// judge ends the copies that the new rights of a connection do not permit.
func (m *Machine) judge(conn *connection, j *access.Judge) {
	for _, id := range slices.Sorted(maps.Keys(conn.copies)) {
		c := conn.copies[id]
		hasEnded := m.endRefused(c)
		if hasEnded {
			continue
		}
		if ok, _ := j.May(access.Read, []byte(c.object.space)); !ok {
			why := cmp.Or(j.Distrust(), fmt.Sprintf("the access rules no longer permit reading the space %q", c.object.space))
			m.reject(conn, frame.ErrRejectAuth, frame.NativeOpen, id, why)
			m.drop(c)
		}
	}
}

// more notes that the client can take another part.
func (m *Machine) more(c *copying) {
	if !c.late {
		c.credit = min(c.credit+1, partsAhead)
		m.schedule(c)
	}
}

// schedule gives a copy its turn if its client can take a part.
func (m *Machine) schedule(c *copying) {
	if !c.scheduled && !c.whole && c.credit > 0 {
		c.scheduled = true
		m.listOf(c).push(c)
	}
}

// listOf returns the list in which a copy waits for its next part.
func (m *Machine) listOf(c *copying) *copyList {
	if c.lacks > 0 {
		return &m.crowded
	}
	return &m.scheduled
}

// advanceCopies sends the next parts, of each copy in turn.
func (m *Machine) advanceCopies(fx *Effects) {
	for n := 0; n < partsInRow && m.scheduled.len > 0; n++ {
		c := m.scheduled.first
		m.unschedule(c)
		m.sendPart(c, 0, true, fx)
	}
}

func (m *Machine) unschedule(c *copying) {
	if c.scheduled {
		c.scheduled = false
		m.listOf(c).remove(c)
	}
}

// sendPart sends the next part, with or without entries, and schedules the one after it.
func (m *Machine) sendPart(c *copying, flags frame.NativeCopyFlags, entries bool, fx *Effects) {
	p := frame.NativeCopyPart{Copy: c.id, Flags: flags, Kind: uint8(c.kind), Epoch: uint64(m.state.Epoch()), Position: m.state.At(), Entries: m.part[:0]}
	c.whole = entries
	c.lacks = 0
	if entries && c.object.name == update.CapacityName {
		m.state.ScanCapacity(c.object.space, func(key string, value []byte) {
			p.Entries = p.Entries.Append(p.Position, key, value)
		})
	}
	if c.permanence {
		p.Flags |= frame.NativeCopyPermanent
	}
	m.state.ScanPermanence(c.object.space, c.object.name, c.next, func(key, value []byte, version uint64, ok bool) bool {
		if !entries || !endsAfter(c.keys.end, key) {
			return false
		}
		size := len(key) + len(value)
		isFull := len(p.Entries) > 0 && len(p.Entries)+size > partBytes
		if !isFull && size > data.LargeBytes {
			hasRoom := flags == 0 && m.room.take(c.conn, size)
			if !hasRoom {
				c.lacks = size
			}
		}
		if isFull || c.lacks > 0 {
			c.next, c.whole = string(key), false
			return false
		}
		if !ok {
			p.Flags &^= frame.NativeCopyPermanent
		}
		p.Entries = p.Entries.Append(version, string(key), value)
		return true
	})
	if c.lacks > 0 && flags == 0 {
		m.awaitRoom(c)
		return
	}
	if c.whole && c.blocker {
		holder := m.watches[c.object].line.holder
		if holder.blocks(c.keys) {
			p.Entries = p.Entries.Append(p.Position, "", holder.blockerValue())
		}
	}
	if c.whole {
		c.isNew = false
		p.Flags |= frame.NativeCopyLast
		m.leases.news = m.leases.news || c.conn.keepalives > 0 // see awaitsLock
	}
	fx.build(c.conn.id, frame.NativeSize(copyHead+len(p.Entries)), false, func(b []byte) []byte {
		return frame.AppendNativeCopy(b, stream, &p)
	})
	m.part = p.Entries
	if cap(m.part) > 8*partBytes { // the pieces of a state machine's snapshot fit
		m.part = nil
	}
	c.credit--
	m.schedule(c)
}

// copyHead is the size of a COPY before its entries.
const copyHead = 24

// endWrong ends a connection's copies of an object that is of another kind.
func (m *Machine) endWrong(conn *connection, o object, is update.Kind) {
	for _, id := range slices.Sorted(maps.Keys(conn.copies)) {
		if c := conn.copies[id]; c.object == o {
			m.wrongKind(c, is)
		}
	}
}

// drop ends a copy.
func (m *Machine) drop(c *copying) {
	delete(c.conn.copies, c.id)
	m.copies--
	m.copyBytes -= c.bytes()
	m.leases.news = m.leases.news || c.isPartialLock()
	if c.late {
		m.late.remove(c)
		return
	}
	m.unschedule(c)
	w := m.watches[c.object]
	if w == nil {
		return
	}
	a := w.audiences.find(c.audience())
	if a == nil {
		return
	}
	a.conns.remove(c.conn.id[0])
	if len(a.conns.ids) > 0 {
		return
	}
	if a.blocker {
		w.leaveLine()
	}
	w.audiences.remove(c.audience())
	if w.audiences.root == nil {
		delete(m.watches, c.object)
		m.lastObject = object{}
	}
}

// dropAll ends the copies of a connection.
func (m *Machine) dropAll(conn *connection) {
	for _, c := range conn.copies {
		m.drop(c)
	}
}

// copyAgain begins copies again, because the changes up to the present state are not known, or too many.
func (m *Machine) copyAgain(fx *Effects, stale func(*copying) bool) {
	for _, id := range m.all.ids {
		conn := m.conns[id]
		for _, n := range slices.Sorted(maps.Keys(conn.copies)) {
			if c := conn.copies[n]; !c.late && stale(c) {
				m.drop(c)
				m.keep(c)
				m.begin(c, false, fx)
			}
		}
	}
}
