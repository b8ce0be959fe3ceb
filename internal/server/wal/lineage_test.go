// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"reflect"
	"testing"

	"evensong/internal/proto/lineage"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// A long lineage outlasts a restart. Without its second file, which 0.6.0 ignores, the last 128 terms remain.
func TestLongLineage(t *testing.T) {
	const terms = 200
	d, s := newDisk(nil), &state{epoch: 5}
	l, _ := reopen(t, d)
	all := replica.Lineage{Family: s.epoch}
	for p := range update.Position(terms) {
		all.Origins = append(all.Origins, lineage.Origin{Position: p, Hash: 9})
		s.grow(t, l)
	}
	compact := func(at update.Position) (name string) {
		s.grow(t, l)
		snapshot := s.snapshot(int(at))
		snapshot.Lineage = all
		must(t, l.Snapshot(s.epoch, snapshot))
		l.Compact(s.epoch, at)
		s.grow(t, l)
		return snapshotID{s.epoch, at}.termsName()
	}
	first, second := compact(terms), compact(terms+1)
	if d.now[first] != nil {
		t.Error("the terms of an earlier snapshot stay")
	}
	for _, want := range []replica.Lineage{all, all.Last(128)} {
		_, durable := reopen(t, d)
		got := replica.New(replica.Config{}, durable).Snapshot().Lineage
		if !reflect.DeepEqual(got, want) || durable.Health != replica.Sound {
			t.Errorf("a %v log has %d terms, want %d", durable.Health, len(got.Origins), len(want.Origins))
		}
		d.put(second, []byte("damaged"))
	}
}
