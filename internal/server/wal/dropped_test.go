// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

func droppedUpdates(t *testing.T, d Dir) (updates []string) {
	t.Helper()
	list, err := ReadDropped(d)
	must(t, err)
	for _, item := range list {
		for _, u := range item.Updates() {
			updates = append(updates, fmt.Sprintf("%d/%d %s", u.Epoch, u.Position, u.Update))
		}
	}
	return updates
}

// TestDropped cuts the power at each step of a write that drops a tail and an update. Both are always somewhere, and a
// repeated write does not list them twice.
func TestDropped(t *testing.T) {
	torn, s := history(t, false)
	files, _ := list(torn)
	name := files.segments[len(files.segments)-1].name()
	b := torn.now[name].now
	b[len(b)-1] = 'X'
	s.log, s.committed = append(s.log[:10], "\x00another"), 10
	c := s.since(10)
	c.Dropped = []replica.Dropped{{Epoch: 5, Position: 10, Update: []byte("entry 10")}}
	want := []string{"5/11 entry 1X", "5/10 entry 10"}

	r := rand.New(rand.NewPCG(1, 2))
	for steps := range 30 {
		d := torn.clone(r)
		l, _ := reopen(t, d)
		d.left = steps
		l.Write(c)
		d.restart(true)
		l, mem := reopen(t, d)
		got := droppedUpdates(t, d)
		if !slices.Equal(got, want) && (stateOf(mem).equal(s) || !slices.Equal(got, want[:1])) {
			t.Fatalf("TRACE: %d steps: got %q, want %q", steps, got, want)
		}
		must(t, l.Write(c))
		if got := droppedUpdates(t, d); !slices.Equal(got, want) {
			t.Fatalf("TRACE: %d steps and again: got %q, want %q", steps, got, want)
		}
	}
}

// TestDroppedIsBounded: the oldest updates go first, and damage costs only the update that it hits.
func TestDroppedIsBounded(t *testing.T) {
	d, s := history(t, true)
	l, _ := reopen(t, d)
	positions := func(want error) (list []uint64) {
		items, err := ReadDropped(d)
		if !errors.Is(err, want) || len(d.now[droppedFile].now) > droppedBytes {
			t.Fatalf("got %v and %d bytes", err, len(d.now[droppedFile].now))
		}
		for _, item := range items {
			list = append(list, uint64(item.Position))
		}
		return list
	}
	for p := range uint64(5) {
		c := s.since(len(s.log))
		c.Dropped = []replica.Dropped{{Epoch: 5, Position: update.Position(p), Update: make([]byte, droppedBytes/4)}}
		must(t, l.Write(c))
	}
	if got := positions(nil); !slices.Equal(got, []uint64{2, 3, 4}) {
		t.Errorf("got %v", got)
	}
	d.now[droppedFile].now[droppedBytes/3] ^= 1
	if got := positions(ErrDamaged); !slices.Equal(got, []uint64{2, 4}) {
		t.Errorf("got %v", got)
	}
}
