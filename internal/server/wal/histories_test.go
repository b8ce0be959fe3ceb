// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// anyLog is a Log of this source or of a release.
type anyLog interface {
	Write(*replica.Change) error
	Snapshot(update.Epoch, *replica.Snapshot) error
	Compact(update.Epoch, update.Position)
	Discard() error
	Stop() error
	Close()
}

// opener is Open of this source or of a release.
type opener func(*testing.T, Dir) (anyLog, replica.Health, *state)

func openHere(t *testing.T, d Dir) (anyLog, replica.Health, *state) {
	l, durable := reopen(t, d)
	return l, healthOf(durable), stateOf(durable)
}

// stubborn is a disk that can refuse to remove segments, and that can report an error for a completed Rename.
type stubborn struct {
	*disk
	keepsSegments bool
}

func (d *stubborn) Remove(name string) error {
	if d.keepsSegments && strings.HasPrefix(name, "log-") {
		return errIO
	}
	return d.disk.Remove(name)
}

func (d *stubborn) Rename(from, to string) error {
	err := d.disk.Rename(from, to)
	if err == nil && d.faults > 0 && d.r.IntN(d.faults) == 0 {
		return errIO
	}
	return err
}

// trial is a random history of one directory.
type trial struct {
	writer
	t        *testing.T
	seed     uint64
	disk     *stubborn
	possible []state // the last acknowledged state, and later attempts
	harmed   bool    // files were discarded or lost since the last acknowledged write
	isAcked  bool    // no write of this process awaits its retry
}

func newTrial(t *testing.T, seed uint64) *trial {
	r := rand.New(rand.NewPCG(seed, 9))
	return &trial{writer: writer{r: r}, t: t, seed: seed, disk: &stubborn{newDisk(r), r.IntN(3) == 0}, possible: []state{{}}}
}

func (h *trial) isPossible(got *state) bool {
	return slices.ContainsFunc(h.possible, func(s state) bool { return s.equal(got) })
}

// open opens a directory from which the test has removed nothing.
func (h *trial) open(open opener, d Dir) (anyLog, replica.Health, *state) {
	l, health, got := open(h.t, d)
	if health == replica.Damaged && !h.harmed {
		h.t.Fatalf("seed %d: ALARM: healthy files count as damaged: %v", h.seed, h.disk.sorted())
	}
	if health != replica.Damaged && !h.isPossible(got) {
		h.t.Fatalf("seed %d: LOST: %v have %v", h.seed, h.disk.sorted(), got)
	}
	return l, health, got
}

// run runs one process until it stops, is killed or loses its power. With faults, its operations can fail, and it can
// end within a write.
func (h *trial) run(open opener, faults bool) {
	r, d := h.r, h.disk
	l, health, got := h.open(open, d)
	whole := health == replica.Damaged
	if !whole {
		h.now, h.same = *got, len(got.log)
	}
	h.isAcked = true
	if faults && r.IntN(2) == 0 {
		d.left = r.IntN(40)
	}
	for n := 1 + r.IntN(8); n > 0 && d.left >= 0; n-- {
		if faults {
			d.faults = []int{0, 0, 3, 8, 16}[r.IntN(5)]
		}
		switch r.IntN(40) {
		case 0:
			_ = l.Discard() // only a whole change can follow, also after an error
			whole, h.harmed = true, true
		case 1, 2, 3, 4, 5, 6:
			whole = true
		case 7, 8, 9, 10, 11, 12, 13, 14:
			l.Close() // as if the segment were full
		}
		h.write(l, whole)
		whole = whole && !h.isAcked
	}
	if r.IntN(3) == 0 {
		_ = l.Stop() // after an error, the next start is as after a crash
	}
	d.faults = 0
	d.restart(r.IntN(2) == 0)
}

func (h *trial) write(l anyLog, whole bool) {
	if h.isAcked || h.now.epoch == 0 || h.r.IntN(4) == 0 {
		h.update()
	} else {
		h.replaceUnwritten()
	}
	var c *replica.Change
	if whole {
		c = h.now.whole(h.r.IntN(2) * h.r.IntN(int(h.now.committed)+1))
	} else {
		c = h.change(l)
	}
	h.isAcked = l.Write(c) == nil
	if h.isAcked {
		h.possible = nil
		h.same = len(h.now.log)
		h.harmed = false
	}
	h.possible = append(h.possible, h.now)
}

// replaceUnwritten gives the retry of a write other entries in the same positions. Later records then fit both writes.
func (h *trial) replaceUnwritten() {
	h.now.log = slices.Clone(h.now.log)
	for i := max(h.same, int(h.now.committed)); i < len(h.now.log); i++ {
		h.updates++
		h.now.log[i] = fmt.Sprintf("\x00retry %d", h.updates)
	}
}

func (h *trial) segments() []segment {
	files, err := list(h.disk)
	must(h.t, err)
	return files.segments
}

// without returns a copy of the directory that lacks a segment.
func (h *trial) without(s segment) *disk {
	d := h.disk.clone(nil)
	d.put(s.name(), nil)
	return d
}

// removeEach checks the directory as it is, and without each of its segments. It returns the number of segments.
func (h *trial) removeEach() int {
	h.open(openHere, h.disk.clone(nil))
	segments := h.segments()
	for _, s := range segments {
		_, health, got := openHere(h.t, h.without(s))
		if health != replica.Damaged && !h.isPossible(got) {
			h.t.Fatalf("seed %d: UNNOTICED: %v without %s have health %v", h.seed, h.disk.sorted(), s.name(), health)
		}
	}
	return len(segments)
}

// TestLostSegments removes each segment after each process of a random history. The log is then either damaged or
// right. With all its segments, it is never damaged.
func TestLostSegments(t *testing.T) {
	histories, removals := 0, 0
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 66, 200), 20000) {
		h := newTrial(t, seed)
		for range 2 + h.r.IntN(6) {
			h.run(openHere, true)
			removals += h.removeEach()
		}
		histories++
	}
	t.Logf("%d histories, %d removals", histories, removals)
}
