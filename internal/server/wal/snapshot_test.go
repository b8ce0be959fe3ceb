// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// A snapshot that the log never begins with must not stay. It would take space, and no write could repair its damage.
func TestUnusedSnapshots(t *testing.T) {
	s := &state{epoch: 1, committed: 4, log: []string{"\x00a", "\x00b", "\x00c", "\x00d"}}
	for name, last := range map[string]func(l *Log) error{
		"a later snapshot": func(l *Log) error {
			l.Compact(1, 4)
			return l.Write(s.since(4))
		},
		"a whole change": func(l *Log) error { return l.Write(s.whole(1)) },
	} {
		d := newDisk(rand.New(rand.NewPCG(1, 1)))
		l, _, err := Open(d, 7)
		if err != nil || l.Write(s.whole(0)) != nil || l.Snapshot(1, s.snapshot(2)) != nil {
			t.Fatal("cannot write the log: ", err)
		}
		d.left = 7 // enough for the lineage
		if l.Snapshot(1, s.snapshot(3)) == nil {
			t.Fatal("the snapshot has not failed")
		}
		d.left = math.MaxInt
		if l.Snapshot(1, s.snapshot(4)) != nil || last(l) != nil {
			t.Fatal("cannot continue the log")
		}
		names, _ := d.Names()
		names = slices.DeleteFunc(names, func(name string) bool {
			needed := name == l.start.name() || name == l.start.lineageName() || name == boundsFile || name == segmentsFile
			return needed || strings.HasPrefix(name, "log-") || strings.HasSuffix(name, unfinished)
		})
		if len(names) > 0 {
			t.Errorf("after %s, the disk still has %v", name, names)
		}
	}
}
