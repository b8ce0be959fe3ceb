// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

// Many leases run out at once. A tick ends a bounded number, and lists their keys for copies, unless they are too many.
func TestLeasesEndTogether(t *testing.T) {
	const leases = 2*tickEntries + 10
	for _, x := range []struct {
		rules     uint64
		listed    int
		revisions int64
	}{{2, listedBytes, 5}, {3, listedBytes, leases}, {3, 10 * listedCost, leases}} {
		c := withStore(DefaultBytes)
		s := c.s
		st := s.Store()
		s.Apply(update.AppendRules(nil, x.rules))
		s.listedLimit = x.listed
		for id := int64(1); id <= leases; id++ {
			c.storeUpdate(&StoreUpdate{Do: StoreGrant, Lease: id, TTL: TickTime})
			ops := []Op{putOp(fmt.Sprint("a", id), 1), putOp(fmt.Sprint("b", id), 1)}
			ops[0].Lease = id
			ops[1].Lease = id
			c.storeOps(ops...)
		}
		c.storeUpdate(&StoreUpdate{Do: StoreGrant, Lease: leases + 1, TTL: TickTime}) // without keys, it ends last
		first := st.Revision()
		for s.Clock().Leases {
			keys := s.Len(update.StoreSpace, update.StoreMap)
			a := s.Apply(AppendTick(nil, 1, s.Clock().Now))
			gone := keys - s.Len(update.StoreSpace, update.StoreMap)
			isTooLong := gone*listedCost >= x.listed
			lacksChanges := !isTooLong && len(a.Changes) != gone
			if gone > tickEntries || isTooLong != (a.Unlisted != nil) || lacksChanges {
				t.Fatalf("%+v: a tick deletes %d keys, and lists %d and %v", x, gone, len(a.Changes), a.Unlisted)
			}
		}
		got := st.Revision() - first
		if got != x.revisions {
			t.Errorf("%+v: the leases end in %d revisions", x, got)
		}
		err := restored(t, s).CheckInvariants()
		if err != nil {
			t.Error(err)
		}
	}
}

// A renewal that cannot move the deadline leaves the tables as they are.
func TestRenewalWithinTick(t *testing.T) {
	c := withStore(DefaultBytes)
	c.storeUpdate(&StoreUpdate{Do: StoreGrant, Lease: 1, TTL: time.Minute})
	c.s.Snapshot()
	before := &c.s.store.keys.space.due.FirstKey()[0]
	c.storeUpdate(&StoreUpdate{Do: StoreRenew, Leases: []int64{1}})
	if before != &c.s.store.keys.space.due.FirstKey()[0] {
		t.Error("the renewal has copied the table of deadlines")
	}
}
