// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"errors"
	"fmt"
	"slices"
)

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	copies, late, scheduled := 0, 0, 0
	for id, conn := range m.conns {
		if _, listed := slices.BinarySearch(m.all.ids, id); !listed || conn.gone || len(conn.out) > 0 {
			return fmt.Errorf("connection %d is not listed, has ended, or has frames that were not sent", id)
		}
		for _, c := range conn.copies {
			if c.late == m.isWatched(c) {
				return fmt.Errorf("copy %d of connection %d must either wait for the state or get changes", c.id, id)
			}
			copies++
			if c.late {
				late++
			}
			if c.scheduled {
				scheduled++
			}
		}
	}
	switch {
	case len(m.all.ids) != len(m.conns):
		return fmt.Errorf("%d connections are listed, %d open", len(m.all.ids), len(m.conns))
	case copies != m.copies || late != m.late.len || scheduled != m.scheduled.len+m.crowded.len:
		return fmt.Errorf("the connections have %d copies, %d late and %d scheduled; counted are %d, %d and %d",
			copies, late, scheduled, m.copies, m.late.len, m.scheduled.len+m.crowded.len)
	case m.gateway.reads.indexing.len() > 0 && m.gateway.reads.id == 0:
		return errors.New("reads wait for no read index")
	case m.status.Commits && (!m.hasEpoch() || m.awaitsRaise()):
		return errors.New("clients may send updates before the state has its epoch")
	case m.state == nil:
		return m.leases.checkInvariants()
	}
	return errors.Join(m.leases.checkInvariants(), m.watchers.checkInvariants(), m.state.CheckInvariants())
}

// isWatched reports whether a copy gets the changes of its object.
func (m *Machine) isWatched(c *copying) bool {
	w := m.watches[c.object]
	if w == nil {
		return false
	}
	a := w.audiences.find(c.audience())
	return a != nil && slices.Contains(a.conns.ids, c.conn.id[0])
}

// checkInvariants counts the watchers and their batches again.
func (ws *watchers) checkInvariants() error {
	count := 0
	bytes := 0
	heldBytes := 0
	feeds := map[*feed]int{}
	holders := map[*Batch]int{}
	for _, b := range ws.batches.recent {
		holders[b]++
	}
	for _, s := range ws.streams {
		for _, b := range s.held {
			holders[b]++
		}
		for _, w := range s.watchers {
			isIdle := w.idleAt < len(w.feed.idle) && w.feed.idle[w.idleAt] == w
			missesEvents := isIdle && w.next <= w.feed.last
			isForgotten := w.isBehind && !w.isQueued
			if isIdle == w.isBehind || missesEvents || isForgotten {
				return fmt.Errorf("watcher %d waits neither for a change nor for its stream", w.id)
			}
			feeds[w.feed]++
			count++
		}
	}
	for f, n := range feeds {
		if n != f.count {
			return fmt.Errorf("a feed has %d watchers, but counts %d", n, f.count)
		}
		bytes += f.id.cost() + n*watcherCost
	}
	for b, n := range holders {
		if n != b.holders {
			return fmt.Errorf("a batch has %d holders, but counts %d", n, b.holders)
		}
		heldBytes += b.cost
	}
	if count != ws.count || bytes != ws.bytes || heldBytes != ws.batches.heldBytes {
		return fmt.Errorf("%d watchers have %d bytes, and their batches %d; counted are %d, %d and %d",
			count, bytes, heldBytes, ws.count, ws.bytes, ws.batches.heldBytes)
	}
	return nil
}
