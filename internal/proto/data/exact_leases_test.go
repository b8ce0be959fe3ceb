// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// stageMany adds the batches of an import with n entries, and returns its commit. Their times are in no order. times
// is "own" for a time to live of each entry, or "granted" for a lease of the store.
func (c *session) stageMany(n int, times string) ExactStep {
	begin := ExactStep{Do: ExactBegin, ID: 1, Size: 400 * int64(n), Revision: 100}
	c.exact(begin)
	commit := ExactStep{Do: ExactCommit, ID: 1}
	var entries []ExactEntry
	add := func(e ExactEntry, isLast bool) {
		entries = append(entries, e)
		if len(entries) == 10_000 || isLast {
			c.exact(ExactStep{Do: ExactAdd, ID: 1, Batches: commit.Batches, Entries: batchOf(entries...)})
			commit.Batches++
			entries = entries[:0]
		}
	}
	ttl := func(i int) time.Duration { return time.Hour + time.Duration(i*7919%n)*time.Millisecond }
	for i := 0; i < n && times == "granted"; i++ {
		add(ExactEntry{Granted: 2 * time.Hour, StoredKey: StoredKey{KeyValue{Lease: int64(1+i) << 32}, ttl(i)}}, false)
	}
	for i := range n {
		e := exactEntry(update.Map, update.StoreMap, fmt.Sprintf("key%07d", i), "value")
		switch times {
		case "own":
			e.TTL = ttl(i)
		case "granted":
			e.Lease = int64(1+i*7919%n) << 32
		}
		add(e, i == n-1)
	}
	return commit
}

// The commit does no work for single leases. Such work would allocate leaves for their rows.
func TestExactCommitFindsLeasesPrepared(t *testing.T) {
	const n = 10_000
	for _, times := range []string{"own", "granted"} {
		c := enterStore(begun(1000, Rules), 1)
		for range 2 {
			commit := c.stageMany(n, times)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			outcome := c.exact(commit).Answer.Outcome
			runtime.ReadMemStats(&after)
			allocations := after.Mallocs - before.Mallocs
			if outcome != update.Done || allocations > n/10 {
				t.Errorf("%s: the commit is %v, with %d allocations", times, outcome, allocations)
			}
		}
	}
}

// mixedFile returns leases, and keys with all kinds of times. Some IDs are those that the other keys would get.
func mixedFile(r *rand.Rand, lastLease btree.LeaseID) (entries []ExactEntry) {
	ttl := func() time.Duration { return time.Duration(1+r.IntN(3000)) * time.Millisecond }
	id := int64(lastLease)
	for range r.IntN(600) {
		id += 1 + r.Int64N(3)
		entries = append(entries, ExactEntry{Granted: time.Minute, StoredKey: StoredKey{KeyValue{Lease: id}, ttl()}})
	}
	leases := len(entries)
	for _, object := range []string{update.StoreMap, "m"} {
		for i := range r.IntN(600) {
			e := exactEntry(update.Map, object, fmt.Sprintf("%04d", i), "")
			switch kind := r.IntN(3); {
			case kind == 0:
				e.TTL = ttl()
			case kind == 1 && object == update.StoreMap && leases > 0:
				e.Lease = entries[r.IntN(leases)].Lease
			}
			entries = append(entries, e)
		}
	}
	return entries
}

// Imports with prepared leases make the same states as those of 0.3.0, which has made the digest.
func TestExactLeasesAsReleased(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	c := enterStore(begun(1000, 3), 1)
	digest := sha256.New()
	for i := range 20 {
		c.Space = "other"
		c.transact(nil, expiring("m", "k", time.Second))
		c.Space = update.StoreSpace
		c.transact(nil, putEphemeral("lock:l", "k"))
		c.transact(nil, update.Write{Do: update.WriteBreak, Kind: update.Map, Object: "lock:l", Key: "k"})
		c.stage(mixedFile(r, c.s.lastLease)...)
		advanceClock(c.s, TickTime)
		if i%2 == 0 {
			c.s = restored(t, c.s)
		}
		outcome := c.exact(commitStep).Answer.Outcome
		err := c.s.CheckInvariants()
		digest.Write(snapshotOf(c.s))
		advanceClock(c.s, 2*time.Second)
		digest.Write(snapshotOf(c.s))
		err = cmp.Or(err, c.s.CheckInvariants())
		if outcome != update.Done || err != nil {
			t.Fatalf("import %d: DATA-22: the commit is %v: %v", i, outcome, err)
		}
	}
	const want = "f507fe895b0c99f6"
	got := fmt.Sprintf("%.8x", digest.Sum(nil))
	if got != want {
		t.Errorf("DATA-22: the states have the digest %s, want %s", got, want)
	}
}
