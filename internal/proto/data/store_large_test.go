// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"runtime"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// largeKey returns one of many keys of 30 bytes. Consecutive numbers give scattered keys.
func largeKey(prefix string, i int) string {
	return fmt.Sprintf("/registry/%-10s/%09x", prefix, uint32(i)*2654435761)
}

// storeOf returns a client of a store with rules 4.
func storeOf(limit uint64) *session {
	s := begun(1000, 4)
	s.Apply(update.AppendLimit(nil, limit))
	s.Apply(update.Port{Name: "a", URL: "http://a"}.Append(nil))
	return enterStore(s, 1)
}

// fill puts keys with values of a size, 100 at a time.
func (c *session) fill(tb testing.TB, prefix string, keys, size int) {
	tb.Helper()
	op := putOp("", size)
	var ops []Op
	for i := range keys {
		op.Key = []byte(largeKey(prefix, i))
		ops = append(ops, op)
		if len(ops) < 100 && i < keys-1 {
			continue
		}
		if err := c.storeOps(ops...).Result.Err; err != nil {
			tb.Fatal(err)
		}
		ops = ops[:0]
	}
}

func prefixKeys(prefix string) Keys {
	from := fmt.Sprintf("/registry/%-10s/", prefix)
	return Keys{Key: []byte(from), End: []byte(from + "\xff")}
}

// A view, and the put that follows it, copy a few nodes. A list of all leaves would take 300 kB here.
func TestViewSharesNodes(t *testing.T) {
	c := storeOf(DefaultBytes)
	c.fill(t, "pods", 5000, 4200)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	const rounds = 20
	for i := range rounds {
		c.s.StoreView()
		c.storeOps(putOp(largeKey("pods", i), 100))
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / rounds; each > 80<<10 {
		t.Errorf("a view and a put allocate %d bytes", each)
	}
}

// The history takes deleted values over without a copy, from a whole range and from few keys.
func TestDeleteSharesValues(t *testing.T) {
	for _, row := range []struct{ keys, size int }{{20_000, 3000}, {200, 50_000}} {
		c := storeOf(DefaultBytes)
		c.fill(t, "events", row.keys, row.size)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.storeOps(Op{Kind: OpDelete, Keys: prefixKeys("events")})
		runtime.ReadMemStats(&after)
		if each := int(after.TotalAlloc-before.TotalAlloc) / row.keys; each > row.size/2 {
			t.Errorf("%+v: the delete allocates %d bytes for each key", row, each)
		}
	}
}

// With rules 4, small updates free the history of a large delete in bounded steps.
func TestTrimIsBounded(t *testing.T) {
	const keys = 20_000
	c := storeOf(4 << 20)
	st := c.s.Store()
	c.fill(t, "events", keys, 20)
	c.storeOps(Op{Kind: OpDelete, Keys: prefixKeys("events")})
	puts := 0
	for ; c.s.ExcessHistory() > 0 && puts <= keys; puts++ {
		records := st.byTime.Len()
		c.storeOps(putOp("k", 1))
		if gone := records - st.byTime.Len(); gone > 10 {
			t.Fatalf("STEP: put %d has removed %d records", puts, gone)
		}
	}
	if puts > keys {
		t.Errorf("the history exceeds its budget after %d puts", puts)
	}
}

// The bounded steps keep up with each kind of update. Only short ones that record long values use the data's room.
func TestTrimKeepsUp(t *testing.T) {
	testlong.Test(t, "large data")
	const limit = 16 << 20
	var tiny []Op
	for i := range 5000 {
		tiny = append(tiny, putOp(fmt.Sprint(i), 0))
	}
	again := putOp("k", 0)
	again.KeepValue = true
	for name, x := range map[string]struct {
		ops  []Op
		most int
	}{
		"tiny keys":   {tiny, 5000 * mostRecordCost},
		"long values": {[]Op{putOp("k", 1<<20)}, 2 << 20},
		"kept values": {[]Op{again}, limit + 2<<20},
	} {
		c := storeOf(limit)
		c.storeOps(putOp("k", 1<<20))
		for range 8 { // many small records come first
			c.storeOps(tiny...)
		}
		for i := range 30 {
			c.storeOps(x.ops...)
			if c.s.ExcessHistory() > x.most {
				t.Fatalf("%s: EXCESS: after %d updates, the history has %d bytes too many",
					name, i, c.s.ExcessHistory())
			}
		}
	}
}

// A large delete, and the loading of a snapshot, report their parts.
func TestProgress(t *testing.T) {
	const parts = 5
	c := storeOf(DefaultBytes)
	c.fill(t, "events", parts*partEntries, 1)
	reports := 0
	s, err := Restore(c.s.Snapshot(), func() { reports++ })
	if err != nil || reports < 3*parts { // keys, and both tables of the history
		t.Fatalf("%d reports while loading: %v", reports, err)
	}
	c.s = s
	reports = 0
	c.storeOps(Op{Kind: OpDelete, Keys: AllKeys})
	if reports < parts {
		t.Errorf("%d reports during the delete", reports)
	}
}
