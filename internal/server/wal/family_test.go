// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"math/rand/v2"
	"testing"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// The family of an epoch outlasts the lineage. It counts for no other epoch, and its damage loses no data.
func TestFamily(t *testing.T) {
	const family = 2
	d, s := history(t, true)
	write := func(family update.Epoch, whole bool) {
		l, _ := reopen(t, d)
		c := s.since(len(s.log))
		if whole {
			c = s.since(0)
		}
		c.Family, c.Whole = family, whole
		must(t, l.Write(c))
		must(t, l.Stop())
	}
	want := func(when string, family update.Epoch) {
		t.Helper()
		_, durable := reopen(t, d)
		if durable.Family != family || durable.Health != replica.Sound {
			t.Fatalf("%s: the log is %v, and has the family %d; want %d", when, durable.Health, durable.Family, family)
		}
	}
	write(family, false)
	d.put(snapshotID{s.epoch, historyBase}.lineageName(), nil)
	want("without a lineage", family)

	for _, harmed := range harms(d.now[familyFile].now) {
		d.put(familyFile, harmed)
		want("after damage", 0)
	}
	write(family, false)
	want("after the next write", family)

	s.epoch++
	for steps := range 40 {
		crashed := d.clone(rand.New(rand.NewPCG(1, uint64(steps))))
		l, _ := reopen(t, crashed)
		crashed.left = steps
		c := s.since(0)
		c.Family, c.Whole = family, true
		_ = l.Write(c) // it fails unless the steps suffice
		_, durable := reopen(t, crashed.clone(nil))
		if durable.Epoch != s.epoch && durable.Family != family {
			t.Fatalf("a crash after %d steps leaves the old epoch without its family", steps)
		}
	}
	write(0, true)
	want("with other data", 0)
}
