// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
)

// A few large values would fill the queue of a client, or the queues of all clients. The node would then close
// connections that have locks. So this package sends such a value only into room that the node has reported:
//
//   - The change of a large update needs room at once. Without it, the copies of that connection begin again.
//   - A part with a large value waits for room. If the queues can never take it, that copy ends with an error.
//     It also waits for the frames that were in the client's queue before it, so that a KEPT waits behind one such
//     part at most. It does not wait for later frames, because a stream of changes can keep the queue long forever.

// roomTime is the time after which parts that wait ask for room again.
const roomTime = 10 * time.Millisecond

// shortQueue is how many bytes of earlier frames may still wait when a part with a large value enters a client's queue.
const shortQueue = 1 << 20

// Room is the free space for large values in the clients' queues. Only one input with a Room is under way at a time.
type Room struct {
	Most    int               // for the largest value, in empty queues
	All     int               // in all queues together
	Session int               // in an empty queue
	Waiting map[ConnID]int    // the bytes in each queue that is not empty
	Written map[ConnID]uint64 // the bytes that each of these queues has written so far
}

func (r *Room) fits(id ConnID, bytes int) bool {
	return r != nil && bytes <= r.All && r.Waiting[id]+bytes <= r.Session
}

// take reserves room for a part of one connection, and reports whether there was any. The receiver may be nil.
func (r *Room) take(c *connection, bytes int) bool {
	if r == nil {
		return false
	}
	id := c.id[0]
	if r.Waiting[id] > shortQueue {
		written, ok := r.Written[id]
		if !ok { // the queue was empty before this input
			return false
		}
		if c.largePartAt == 0 {
			c.largePartAt = written + uint64(r.Waiting[id]-shortQueue)
		}
		if written < c.largePartAt {
			return false
		}
	}
	if !r.fits(id, bytes) {
		return false
	}
	c.largePartAt = 0
	r.All -= bytes
	r.Waiting[id] += bytes
	return true
}

// makeRoom suspends the connections that have no room for the changes of a large update.
func (m *Machine) makeRoom(list []data.Change) {
	var audiences []*audience
	costs := map[*audience]int{}
	for i := range list {
		w := m.watchOf(&list[i])
		if w == nil {
			continue
		}
		m.audiences = w.audiences.containing(m.audiences[:0], list[i].Key)
		for _, a := range m.audiences {
			if costs[a] == 0 {
				audiences = append(audiences, a)
			}
			costs[a] += len(list[i].Key) + len(list[i].Value)
		}
	}
	for _, a := range audiences {
		if costs[a] <= partBytes {
			continue
		}
		for _, id := range slices.Clone(a.conns.ids) {
			if m.room.fits(id, costs[a]) {
				m.room.Waiting[id] += costs[a]
			} else {
				m.suspend(m.conns[id])
			}
		}
		if len(a.conns.ids) > 0 { // they share the frame
			m.room.All -= costs[a]
		}
	}
}

// useRoom ends an input. With a Room, it lets the waiting copies try their parts again, and sends a few.
func (m *Machine) useRoom(now time.Duration, fx *Effects) {
	if m.room != nil {
		sent := 0
		for n := m.crowded.len; n > 0 && sent < partsInRow; n-- {
			c := m.crowded.first
			credit := c.credit
			m.unschedule(c)
			m.sendPart(c, 0, true, fx)
			sent += credit - c.credit
		}
	}
	switch {
	case m.crowded.len == 0:
		m.roomAt = 0
	case m.room != nil || m.roomAt == 0:
		m.roomAt = now + roomTime
	}
	m.room = nil
}

// awaitRoom lets a copy wait for the room that it lacks, or ends it if its next value fits into no queue.
func (m *Machine) awaitRoom(c *copying) {
	if m.room == nil || c.lacks <= m.room.Most {
		m.schedule(c)
		return
	}
	const mebibyte = float64(1 << 20)
	m.reject(c.conn, frame.ErrRejectQuota, frame.NativeOpen, c.id, fmt.Sprintf("the key %.100q has %.1f MiB, but "+
		"this daemon queues at most %.1f MiB of one value; open a prefix without that key, or %s",
		c.next, float64(c.lacks)/mebibyte,
		float64(m.room.Most)/mebibyte, advice.RaiseQueues.For(m.gateway.reader)))
	m.drop(c)
}
