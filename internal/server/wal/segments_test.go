// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"testing"

	"evensong/internal/proto/replica"
)

// TestListCostsLittle: the list stays small, and neither an ordinary write nor a compaction touches it.
func TestListCostsLittle(t *testing.T) {
	const segments = 200
	d, s := newDisk(nil), &state{epoch: 5}
	l, _ := reopen(t, d)
	for range segments {
		l.Close()
		s.grow(t, l)
	}
	listed := d.now[segmentsFile]
	if len(listed.now) > pageBytes {
		t.Errorf("the list of %d segments has %d bytes", segments, len(listed.now))
	}
	before := d.left
	s.grow(t, l)
	if n := before - d.left; n != 2 {
		t.Errorf("a record takes %d operations, want one write and one sync", n)
	}

	must(t, l.Snapshot(s.epoch, s.snapshot(segments-1)))
	l.Compact(s.epoch, segments-1)
	s.grow(t, l)
	files, err := list(d)
	must(t, err)
	if len(files.segments) != 1 || d.now[segmentsFile] != listed {
		t.Errorf("the compaction has left %d segments, or replaced the list", len(files.segments))
	}
	if _, durable := reopen(t, d); durable.Health != replica.Sound || !stateOf(durable).equal(s) {
		t.Errorf("after the compaction: health %v with %v", durable.Health, stateOf(durable))
	}
}
