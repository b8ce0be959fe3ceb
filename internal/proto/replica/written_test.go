// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"evensong/internal/proto/update"
)

// TestOlderSnapshot: a daemon takes over the log of another one, which begins before the snapshot on the daemon's own
// disk. The disk must not lose the entries in between.
func TestOlderSnapshot(t *testing.T) {
	voters := List{Since: 1, Voters: []Voter{{Name: "a", ID: 1}}}
	log := func(version uint64, base, length update.Position) *Machine {
		m := &Machine{votes: true, version: version, epoch: 1, committed: 6, content: content{log: newLog(base), lists: []List{voters}}}
		if base > 0 {
			m.snapshot = newSnapshot(base, voters, Lineage{}, [][]byte{{byte(base)}})
		}
		for p := base; p < length; p++ {
			m.append([]byte{byte(kindUpdate), byte(p)})
		}
		return m
	}
	for _, begin := range []uint64{0, 4} {
		var disk DurableState
		change, mark := log(1, 6, 9).Since(Mark{})
		if err := disk.Apply(change); err != nil {
			t.Fatal(err)
		}
		other := log(2, update.Position(begin), 8)
		for range 3 {
			if change, mark = other.Since(mark); change != nil {
				if err := disk.Apply(change); err != nil {
					t.Fatal(err)
				}
			}
			if durable, _, _ := other.DurableState(); !disk.follows(durable) {
				t.Errorf("the log begins at %d: the disk has %+v, the memory %+v", begin, disk, durable)
			}
			other.append([]byte{byte(kindUpdate), 99})
		}
	}
}
