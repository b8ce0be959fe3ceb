// SPDX-License-Identifier: Apache-2.0

//go:build bars

package disk

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evensong/examples/sqlite/store"
)

// A database is a cluster of the SQLite example.
type database struct{ *cluster }

func newDatabase(t *testing.T, flags ...string) database {
	return database{newCluster(t, "sqlite", "SQL", flags...)}
}

func (d database) startAndWait() {
	d.t.Helper()
	d.start()
	d.awaitReady("POST /query", store.Statement{SQL: "SELECT 1"})
}

func (d database) exec(member int, id, text string, args ...any) error {
	return d.call(member, "POST /exec", store.Statement{ID: id, SQL: text, Args: args}, nil)
}

func (d database) query(member int, text string) (rows [][]int, err error) {
	err = d.call(member, "POST /query", store.Statement{SQL: text}, &rows)
	return rows, err
}

// agreed returns the rows of a query, which must be equal at all members.
func (d database) agreed(text string) (first [][]int) {
	d.t.Helper()
	for i := range names {
		var rows [][]int
		until(d.t, func() (err error) {
			rows, err = d.query(i, text)
			return err
		})
		if i == 0 {
			first = rows
		}
		if !slices.EqualFunc(rows, first, slices.Equal) {
			d.t.Fatalf("%s: a and %s have different rows", text, names[i])
		}
	}
	return first
}

// rowBytes is the size of a row in a large database, and of an operation that replaces it.
const rowBytes = 16 << 10

var rowValue = strings.Repeat("x", rowBytes)

// adopt begins the cluster with an existing database at a, which the other members copy.
func (d database) adopt(rows int) {
	must(d.t, os.MkdirAll(d.path("sql-a/store"), 0o700))
	db, err := sql.Open("sqlite3", d.path("sql-a/store/db.sqlite")+"?_journal_mode=OFF")
	must(d.t, err)
	_, err = db.Exec(`CREATE TABLE t (id INTEGER PRIMARY KEY, writes, value);
		WITH RECURSIVE r(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r LIMIT ?)
		INSERT INTO t SELECT n, 0, zeroblob(?) FROM r`, rows, rowBytes)
	must(d.t, errors.Join(err, db.Close()))
	d.start()
	until(d.t, func() error { return d.call(0, "POST /adopt/a", nil, nil) })
	d.startAndWait()
}

// overwrite performs write i, whose row follows from i.
func (d database) overwrite(member, i, rows int) error {
	return d.exec(member, "", "UPDATE t SET writes = writes + 1, value = ? WHERE id = ?", rowValue, i*7919%rows)
}

func (d database) checkWrites(want int) {
	d.t.Helper()
	got := d.agreed("SELECT sum(writes) FROM t")[0][0]
	if got != want {
		d.t.Errorf("the stores have %d writes, want %d", got, want)
	}
}

// TestLarge measures the memory for a large database, and its restart.
func TestLarge(t *testing.T) {
	for _, gib := range []int{1, 4} {
		t.Run(fmt.Sprint(gib, "GiB"), func(t *testing.T) {
			const writes = 500 * mib / rowBytes
			rows := gib << 30 / rowBytes
			d := newDatabase(t)
			d.adopt(rows)
			d.checkPeaks("after the first transfers", 256*mib)
			must(t, share(16, writes, func(i int) error { return d.overwrite(i%3, i, rows) }))
			d.checkPeaks("after 500 MiB of operations", 256*mib)

			d.kill(0, 1, 2)
			before := d.transfers()
			d.startAndWait()
			used, transfers := cpuTime(t, d.running[:]), d.transfers()-before
			t.Logf("restart after all were killed: %v of CPU time in all, %d transfers", used, transfers)
			if used > 5*time.Second || transfers > 0 {
				t.Error("the bar is 5 s and no transfer")
			}
			d.checkPeaks("after the restart", 256*mib)
			d.checkWrites(writes)
		})
	}
}

// TestTransfer wipes a member under writes. The log is small, because a transfer on loopback takes only seconds.
func TestTransfer(t *testing.T) {
	const rows, logBytes = 1 << 30 / rowBytes, 4 * mib
	d := newDatabase(t, "-log-bytes", fmt.Sprint(logBytes))
	d.adopt(rows)
	d.kill(2)
	must(t, os.RemoveAll(d.path("sql-c")))
	before := d.transfers()
	var written atomic.Int64
	var isOver atomic.Bool
	errOver := errors.New("the transfer is over")
	ended := make(chan error, 1)
	go func() {
		ended <- share(16, 1<<30, func(i int) error {
			if isOver.Load() {
				return errOver
			}
			written.Add(1)
			return d.overwrite(i%2, i, rows)
		})
	}()
	awaitLine := func(line string, count int) (int64, time.Time) {
		until(t, func() error {
			if strings.Count(d.running[2].Output(), line) < count {
				return errors.New("the log of c lacks: " + line)
			}
			return nil
		})
		return written.Load(), time.Now()
	}
	d.start()
	first, begin := awaitLine("a store begins to receive a snapshot", 2)
	last, end := awaitLine("a store has received a snapshot", 2)
	isOver.Store(true)
	err := <-ended
	if !errors.Is(err, errOver) {
		t.Fatal(err)
	}
	d.startAndWait()
	logs, transfers := float64(last-first)*rowBytes/logBytes, d.transfers()-before
	t.Logf("%d transfer of %v, during which %.1f times LogBytes was written; none of %d writes has failed",
		transfers, end.Sub(begin).Round(time.Millisecond), logs, written.Load())
	if transfers != 1 || logs < 4 {
		t.Error("the bar is one transfer beside 4 times LogBytes")
	}
	d.checkWrites(int(written.Load()))
}
