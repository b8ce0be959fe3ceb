// SPDX-License-Identifier: Apache-2.0

//go:build bars

package disk

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var faults = flag.Int("faults", 100, "kills and wipes of TestKills")

// A history has the outcomes of the writes of TestKills.
type history struct {
	database
	acknowledged sync.Map     // of the numbers of writes
	sent         atomic.Int64 // the last number
	floor        atomic.Int64 // each later read must count at least so many writes
	reads        atomic.Int64
}

// write sends a write, and then reads at any member. With an ID, it repeats the write until it succeeds. Without one,
// it never repeats it, so that the store cannot hide an operation that the library applies twice.
func (h *history) write(ctx context.Context, hasID bool) {
	n, id := int(h.sent.Add(1)), ""
	if hasID {
		id = fmt.Sprint(n)
	}
	const insert = "INSERT INTO writes VALUES (NULL, ?, length(?))" // the argument fills the log
	err := h.exec(rand.N(3), id, insert, n, rowValue[:2048])
	for err != nil && hasID && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		err = h.exec(rand.N(3), id, insert, n, rowValue[:2048])
	}
	if err == nil {
		h.acknowledged.Store(n, true)
	}
	floor, member := int(h.floor.Load()), rand.N(3)
	rows, failure := h.query(member, fmt.Sprintf(
		"SELECT (SELECT coalesce(max(place), 0) FROM writes), count(*) FROM writes WHERE n = %d", n))
	if failure != nil {
		return
	}
	h.reads.Add(1)
	total, own := rows[0][0], rows[0][1]
	if total < floor || (err == nil && own != 1) {
		h.t.Errorf("%s has %d writes after a read of %d, and write %d %d times", names[member], total, floor, n, own)
	}
	for old := h.floor.Load(); int64(total) > old && !h.floor.CompareAndSwap(old, int64(total)); {
		old = h.floor.Load()
	}
}

// TestKills kills and wipes members under writes. The log is small, so that it is trimmed all the time.
func TestKills(t *testing.T) {
	h := &history{database: newDatabase(t, "-log-bytes", fmt.Sprint(256<<10))}
	h.startAndWait()
	must(t, h.exec(0, "", "CREATE TABLE writes (place INTEGER PRIMARY KEY, n, bytes); CREATE INDEX i ON writes (n)"))
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for i := range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				h.write(ctx, i%2 == 0)
				time.Sleep(rand.N(40 * time.Millisecond))
			}
		})
	}
	kinds := []struct {
		killed int
		wiped  string // at the first killed member
	}{{1, ""}, {2, ""}, {3, ""}, {1, "/store"}, {1, "/"}, {3, "/store"}, {3, "/"}}
	for i := 0; i < *faults && !t.Failed(); i++ {
		time.Sleep(rand.N(time.Second))
		kind, order := kinds[i%len(kinds)], rand.Perm(3)
		h.kill(order[:kind.killed]...)
		if kind.wiped != "" {
			must(t, os.RemoveAll(h.path("sql-"+names[order[0]]+kind.wiped)))
		}
		time.Sleep(rand.N(time.Second))
		begin := time.Now()
		h.startAndWait()
		t.Logf("fault %d: killed %v, wiped %q; ready after %v", i+1, order[:kind.killed], kind.wiped,
			time.Since(begin).Round(time.Millisecond))
	}
	stop()
	writers.Wait()

	stored, acknowledged := map[int]bool{}, 0
	for _, row := range h.agreed("SELECT n FROM writes ORDER BY place") {
		if stored[row[0]] {
			t.Errorf("write %d is repeated", row[0])
		}
		stored[row[0]] = true
	}
	for n := range h.acknowledged.Range {
		acknowledged++
		if !stored[n.(int)] {
			t.Errorf("write %d is lost", n)
		}
	}
	t.Logf("%d faults, %d transfers, %d reads; of %d writes, %d were acknowledged and %d are stored",
		*faults, h.transfers(), h.reads.Load(), h.sent.Load(), acknowledged, len(stored))
}
