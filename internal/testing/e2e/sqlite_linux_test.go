// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
)

// sqlWrites has the outcomes of the writes of TestSQLiteKills.
type sqlWrites struct {
	*sqlCluster
	acknowledged sync.Map     // of the numbers of writes
	sent         atomic.Int64 // the last number
	floor        atomic.Int64 // each later read must count at least so many writes
}

// write sends a write, and then reads at any member. With an ID, it repeats the write until it succeeds. Without one,
// it never repeats it, so that the store cannot hide an operation that the library applies twice.
func (h *sqlWrites) write(ctx context.Context, hasID bool) {
	n, id := int(h.sent.Add(1)), ""
	if hasID {
		id = fmt.Sprint(n)
	}
	const insert = "INSERT INTO writes VALUES (NULL, ?, length(?))"
	padding := strings.Repeat("x", 2048) // fills the log
	err := h.exec(rand.N(3), id, insert, n, padding)
	for err != nil && hasID && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		err = h.exec(rand.N(3), id, insert, n, padding)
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
	total, own := rows[0][0], rows[0][1]
	if total < floor || (err == nil && own != 1) {
		h.t.Errorf("%s has %d writes after a read of %d, and write %d %d times",
			h.Daemons[member].Name, total, floor, n, own)
	}
	for old := h.floor.Load(); int64(total) > old && !h.floor.CompareAndSwap(old, int64(total)); {
		old = h.floor.Load()
	}
}

// TestSQLiteKills kills and wipes the members of a disk machine under writes. No write is lost or repeated, and no read
// is stale. The log is small, so that it is trimmed all the time.
func TestSQLiteKills(t *testing.T) {
	t.Parallel()
	h := &sqlWrites{sqlCluster: newSQLCluster(t, 256<<10)}
	h.startAndWait()
	h.must(h.exec(0, "", "CREATE TABLE writes (place INTEGER PRIMARY KEY, n, bytes); CREATE INDEX i ON writes (n)"))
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
	}{{1, ""}, {2, ""}, {3, ""}, {1, "store"}, {1, "."}, {3, "store"}, {3, "."}}
	for i := 0; i < number(t, "EVENSONG_E2E_CYCLES", len(kinds)) && !t.Failed(); i++ {
		time.Sleep(rand.N(time.Second))
		kind, order := kinds[i%len(kinds)], rand.Perm(3)
		t.Logf("fault %d: killing %v, wiping %q", i+1, order[:kind.killed], kind.wiped)
		h.kill(order[:kind.killed]...)
		if kind.wiped != "" {
			h.must(os.RemoveAll(h.path(order[0], kind.wiped)))
		}
		time.Sleep(rand.N(time.Second))
		h.startAndWait()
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
	if acknowledged == 0 {
		t.Error("no write was acknowledged")
	}
	t.Logf("%d transfers; of %d writes, %d were acknowledged and %d are stored",
		h.transfers(), h.sent.Load(), acknowledged, len(stored))
}

// TestSQLiteLarge adopts a database, writes to it, and kills all members. Their memory does not grow with the database,
// and their restart needs no transfer.
func TestSQLiteLarge(t *testing.T) {
	t.Parallel()
	const rowBytes, callers, memoryBar, restartBar = 16 << 10, 16, 256 << 20, 5 * time.Second
	c := newSQLCluster(t, 0)
	rows := number(t, "EVENSONG_E2E_STORE_MB", 16) * (1 << 20 / rowBytes)
	writes := min(rows/2, 500<<20/rowBytes)
	checkPeaks := func(phase string) {
		for _, d := range c.Daemons {
			status, err := d.Status()
			c.must(err)
			t.Logf("%s: %s has a peak RSS of %d MiB", phase, d.Name, status["VmHWM"]>>20)
			if status["VmHWM"] > memoryBar {
				t.Errorf("the bar is %d MiB", memoryBar>>20)
			}
		}
	}
	c.must(os.MkdirAll(c.path(0, "store"), 0o700))
	c.must(testcluster.Run(fmt.Sprintf(`PRAGMA journal_mode = OFF;
		CREATE TABLE t (id INTEGER PRIMARY KEY, writes, value);
		WITH RECURSIVE r(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r LIMIT %d)
		INSERT INTO t SELECT n, 0, zeroblob(%d) FROM r`, rows, rowBytes),
		"python3", "-c", "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.stdin.read())",
		c.path(0, "store/db.sqlite")))
	c.start()
	c.until(func() error { return c.call(0, "POST /adopt/a", nil, nil) })
	c.startAndWait()

	var work sync.WaitGroup
	for caller := range callers {
		work.Go(func() {
			const update = "UPDATE t SET writes = writes + 1, value = ? WHERE id = ?"
			for i := caller; i < writes && !t.Failed(); i += callers {
				err := c.exec(i%3, "", update, strings.Repeat("x", rowBytes), i*7919%rows)
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	work.Wait()
	checkPeaks("after the transfers and writes")

	c.kill(0, 1, 2)
	before := c.transfers()
	c.startAndWait()
	checkPeaks("after the restart")
	c.kill(0, 1, 2) // an ended process reports its CPU time
	var used time.Duration
	for _, d := range c.Daemons {
		used += d.Cmd.ProcessState.UserTime() + d.Cmd.ProcessState.SystemTime()
	}
	t.Logf("the restart takes %v of CPU time in all, and %d transfers", used, c.transfers()-before)
	if used > restartBar || c.transfers() > before {
		t.Errorf("the bar is %v and no transfer", restartBar)
	}
	c.startAndWait()
	if got := c.agreed("SELECT sum(writes) FROM t")[0][0]; got != writes {
		t.Errorf("the stores have %d writes, want %d", got, writes)
	}
}
