// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// A stalledLink is a daemon whose client reads nothing more, so that each frame waits behind a large change.
type stalledLink struct {
	*oneDaemon
	op         update.Operation
	hasBarrier bool // a barrier waits
	endsSafely bool // the last frame is a barrier, so the client has it before any early KEPT
	early      int  // counts the early KEPTs that the daemon has offered
}

// newStalledLink has a client with a lease, an ephemeral entry in map m, and copies of that map and of a lock.
func newStalledLink(t *testing.T) *stalledLink {
	s := &stalledLink{oneDaemon: newDaemon(t)}
	s.op = update.Operation{Client: s.holder(time.Second, 7), Number: 1, Space: "main"}
	s.open(Open{Copy: 1, Object: "m"})
	s.open(Open{Copy: 2, Object: queueName, From: "a", End: "b", Blocker: true})
	s.renew()
	s.observe = func(fx *Effects) {
		for _, f := range fx.Frames {
			s.hasBarrier, s.endsSafely = s.hasBarrier || !f.IsPassable, !f.IsPassable
		}
		s.early += len(fx.EarlyKepts)
	}
	s.write(largeWrite)
	return s
}

var largeWrite = update.Write{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k", Value: make([]byte, 1<<20)}

func (s *stalledLink) open(o Open) {
	o.Kind, o.Space = uint8(update.Map), "main"
	s.input(time.Second, Input{Kind: InputOpen, Conn: 1, Open: &o})
}

func (s *stalledLink) apply(u []byte) {
	s.input(time.Second, Input{Kind: InputEntries, Entries: [][]byte{u}})
}

func (s *stalledLink) write(writes ...update.Write) {
	s.op.Number++
	s.apply(s.op.AppendTransact(nil, nil, writes))
}

func (s *stalledLink) renew() { s.keep(time.Second, 1, s.op.Client) }

// TestBarriers has one rule, BARRIER: a KEPT overtakes a large change, but no frame that may tell about a loss.
func TestBarriers(t *testing.T) {
	enter := func(key string) update.Write {
		return update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: queueName, Key: key}
	}
	for name, row := range map[string]struct {
		do        func(*stalledLink)
		isBarrier bool // the last frame of do is a barrier
		isEarly   bool // the daemon offers an early copy of the next KEPT, which is otherwise a barrier itself
	}{
		"a large change":     {func(*stalledLink) {}, false, true},
		"an earlier KEPT":    {(*stalledLink).renew, false, true},
		"an entry of a lock": {func(s *stalledLink) { s.write(enter("a")) }, true, true},
		"a blocker":          {func(s *stalledLink) { s.write(enter("z")) }, true, true},
		"a lock and a map":   {func(s *stalledLink) { s.write(enter("a"), largeWrite) }, true, true},
		"a part of a copy":   {func(s *stalledLink) { s.open(Open{Copy: 3, Object: "n"}) }, true, true},
		"a refusal":          {func(s *stalledLink) { s.open(Open{Copy: 3, Object: "n", Blocker: true}) }, true, true},
		"a late copy of a split": {func(s *stalledLink) {
			s.open(Open{Copy: 3, Object: update.SplitPrefix + "s", Epoch: 1000, Position: s.m.state.At() + 100})
		}, false, false},
		"an expired session": {func(s *stalledLink) { // the deletion of its entry is passable
			_, since, _, _ := s.m.state.Session(s.op.Client)
			if s.apply(update.AppendPart(nil, s.op.Client, since)); s.holds(s.op.Client) {
				s.t.Fatal("the session has not ended")
			}
		}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStalledLink(t)
			row.do(s)
			if s.hasBarrier != row.isBarrier || s.endsSafely != row.isBarrier {
				t.Errorf("BARRIER: a barrier waits: %t, as the last frame: %t; want %t",
					s.hasBarrier, s.endsSafely, row.isBarrier)
			}
			s.early = 0
			s.renew()
			if len(s.got) != 1 || (s.early > 0) != row.isEarly || s.endsSafely == row.isEarly {
				t.Errorf("BARRIER: %v has %d early copies, and is a barrier: %t; want an early copy: %t",
					s.got, s.early, s.endsSafely, row.isEarly)
			}
		})
	}
}

// An early KEPT names the position of the last KEPT that was a barrier, because the client has no later one yet.
func TestEarlyKeptNamesAnOldPosition(t *testing.T) {
	s := newStalledLink(t)
	var got frame.NativeKeptInfo
	s.observe = func(fx *Effects) {
		for _, k := range fx.EarlyKepts {
			got = k.NativeKeptInfo
		}
	}
	if s.renew(); got.Position == 0 || got.Position >= s.m.state.At() {
		t.Errorf("BARRIER: the early KEPT is %+v, but the large change has position %d", got, s.m.state.At())
	}
}
