// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	sqlite "github.com/mattn/go-sqlite3"

	"evensong/evensongtest"
	"evensong/replicated"
)

const endless = "WITH RECURSIVE r(n) AS (SELECT 9 UNION ALL SELECT n + 1 FROM r) "

var moment replicated.Moment

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openIn(dir string) (*Store, error) { return Open(filepath.Join(dir, "db")) }

// newStore returns a store that has committed the table t, with the rows 1 and 2.
func newStore(t *testing.T) *Store {
	s, err := openIn(t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	apply(t, s, "CREATE TABLE t (n UNIQUE); INSERT INTO t VALUES (1), (2)")
	must(t, s.Commit("first"))
	return s
}

func apply(t *testing.T, s *Store, text string, args ...any) Outcome {
	t.Helper()
	outcome, err := s.Apply(moment, Statement{SQL: text, Args: args})
	must(t, err)
	return outcome
}

func expect(t *testing.T, s *Store, query, want string) {
	t.Helper()
	rows, err := s.Query(t.Context(), Statement{SQL: query})
	must(t, err)
	if fmt.Sprint(rows) != want {
		t.Errorf("%s: got %v, want %s", query, rows, want)
	}
}

// dump returns the rows of all tables except the mark.
func dump(s *Store) (any, error) {
	tables := map[string]any{}
	s.files.RLock() // so that Restore does not come between two tables
	defer s.files.RUnlock()
	reader := &Store{path: s.path, writer: s.writer, readers: s.readers}
	names, err := reader.Query(context.Background(), Statement{
		SQL: "SELECT name FROM sqlite_schema WHERE type = 'table' AND name != '_mark'",
	})
	for _, name := range names {
		if err == nil {
			query := Statement{SQL: fmt.Sprint("SELECT rowid, * FROM ", name[0])}
			tables[name[0].(string)], err = reader.Query(context.Background(), query)
		}
	}
	return tables, err
}

func fillDisk(s *Store) error { return s.writer.exec("PRAGMA max_page_count = 1") }

func TestRules(t *testing.T) {
	evensongtest.CheckDiskMachine(t, evensongtest.DiskStore[*Store]{
		Open:           openIn,
		Read:           dump,
		CreateUnmarked: func(dir string) error { return create(dir, "CREATE TABLE old (n)") },
		FillDisk:       fillDisk,
	},
		Statement{SQL: "CREATE TABLE t (n UNIQUE, text); CREATE TABLE stamped (at DEFAULT CURRENT_TIMESTAMP)"},
		Statement{SQL: "INSERT INTO t VALUES (?, ?)", Args: []any{1, "one"}, ID: "a"},
		Statement{SQL: "INSERT INTO t VALUES (2, 'two'); INSERT INTO t VALUES (1, 'again')", ID: "b"},
		Statement{SQL: "INSERT INTO t VALUES (?, ?)", Args: []any{3, strings.Repeat("large", 9000)}},
		Statement{SQL: "INSERT OR ROLLBACK INTO t VALUES (1, 'again')", ID: "c"},
		Statement{SQL: "INSERT INTO t VALUES (?, ?)", Args: []any{1, "one"}, ID: "a"},
		Statement{SQL: "ALTER TABLE t ADD COLUMN more"},
		Statement{SQL: "INSERT INTO t (n) VALUES (random())"},
		Statement{SQL: "INSERT INTO stamped DEFAULT VALUES"},
		Statement{SQL: "COMMIT"},
		Statement{SQL: "DELETE FROM t WHERE n = 1"},
	)
}

// A refused statement changes nothing, and keeps the earlier statements of its transaction.
func TestRefusals(t *testing.T) {
	for text, want := range map[string]sqlite.ErrNo{
		"nonsense": sqlite.ErrError,
		"INSERT INTO t VALUES (4); INSERT INTO t VALUES (1)":                  sqlite.ErrConstraint,
		"INSERT OR FAIL INTO t VALUES (4), (1)":                               sqlite.ErrConstraint,
		"INSERT OR ROLLBACK INTO t VALUES (4), (1)":                           sqlite.ErrConstraint,
		"INSERT INTO t VALUES (?)":                                            sqlite.ErrRange,
		"INSERT INTO t VALUES (zeroblob(1 << 29))":                            sqlite.ErrTooBig,
		"INSERT INTO t VALUES (datetime('now'))":                              sqlite.ErrError,
		"INSERT INTO t VALUES (total_changes())":                              sqlite.ErrError,
		"CREATE TABLE u (n DEFAULT (random())); INSERT INTO u DEFAULT VALUES": sqlite.ErrError,
		"INSERT INTO t (rowid) VALUES (9223372036854775807)":                  sqlite.ErrInterrupt,
		endless + "INSERT INTO t SELECT n FROM r WHERE n < 20":                sqlite.ErrInterrupt,
		"INSERT INTO t SELECT * FROM pragma_page_count":                       sqlite.ErrAuth,
		"COMMIT":                    sqlite.ErrAuth,
		"RELEASE one":               sqlite.ErrAuth,
		"PRAGMA synchronous = OFF":  sqlite.ErrAuth,
		"ATTACH ':memory:' AS m":    sqlite.ErrAuth,
		"CREATE TEMP TABLE u (n)":   sqlite.ErrAuth,
		"CREATE TABLE temp.u (n)":   sqlite.ErrAuth,
		"DELETE FROM _MARK":         sqlite.ErrAuth,
		"DROP TABLE _requests":      sqlite.ErrAuth,
		"ALTER TABLE _mark ADD bad": sqlite.ErrAuth,
	} {
		s := newStore(t)
		apply(t, s, "INSERT INTO t VALUES (?)", 3.0)
		got := apply(t, s, text)
		if got != (Outcome{Refused: want}) {
			t.Errorf("%s: got %+v, want the code %d", text, got, want)
		}
		must(t, s.Commit("second"))
		expect(t, s, "SELECT n, typeof(n) FROM t", "[[1 integer] [2 integer] [3 integer]]")
	}
}

func TestBadArgument(t *testing.T) {
	s := newStore(t)
	for range 2 { // the second time, the driver has cached the statement
		apply(t, s, "nonsense")
		got := apply(t, s, "INSERT INTO t VALUES (?)", []any{})
		if got.Refused != sqlite.ErrRange {
			t.Errorf("got %+v", got)
		}
	}
}

// The steps of a statement must not depend on the caches of a member.
func TestStepsAreExact(t *testing.T) {
	s := newStore(t)
	var counts []int64
	for _, before := range []string{"SELECT 1", "SELECT 1", "CREATE TABLE u (n); nonsense"} {
		apply(t, s, before)
		apply(t, s, "UPDATE t SET n = n + ?", 10.0)
		counts = append(counts, int64(s.writer.meter.c.exact))
	}
	if counts[0] == 0 || counts[1] != counts[0] || counts[2] != counts[0] {
		t.Errorf("the same statement has taken %v steps", counts)
	}
}

func TestRetry(t *testing.T) {
	s := newStore(t)
	op := Statement{SQL: "UPDATE t SET n = n + 10", ID: "once"}
	for range 3 {
		got, err := s.Apply(moment, op)
		if err != nil || got.Rows != 2 {
			t.Fatal(got, err)
		}
		apply(t, s, "INSERT OR ROLLBACK INTO t VALUES (11)")
	}
	must(t, s.Commit("second"))
	expect(t, s, "SELECT n FROM t", "[[11] [12]]")
}

func TestQueriesOnlyRead(t *testing.T) {
	s := newStore(t)
	for _, text := range []string{"DELETE FROM t", "BEGIN", "PRAGMA wal_checkpoint", "ATTACH ':memory:' AS m"} {
		_, err := s.Query(t.Context(), Statement{SQL: text})
		if err == nil {
			t.Errorf("%s is permitted", text)
		}
	}
}

// An older reader keeps commits in the write-ahead log, so the snapshot needs a part of that file.
func TestFreezeBesideReader(t *testing.T) {
	s := newStore(t)
	reader, err := beginReading(s.path)
	must(t, err)
	apply(t, s, "INSERT INTO t VALUES (zeroblob(100000))")
	must(t, s.Commit("frozen"))
	write := s.Freeze()
	must(t, reader.close())
	for range 3 { // each commit starts a checkpoint
		apply(t, s, "DELETE FROM t; INSERT INTO t VALUES (zeroblob(3000000))")
		must(t, s.Commit("later"))
	}
	var snapshot bytes.Buffer
	must(t, write(&snapshot))
	other := newStore(t)
	must(t, other.Restore(&snapshot))
	expect(t, other, "SELECT length(n), mark FROM t, _mark", "[[1 frozen] [1 frozen] [100000 frozen]]")
}

// A snapshot must keep the rowids, or a member that starts from it would diverge. VACUUM INTO would not.
func TestSnapshotKeepsRowidsAndMark(t *testing.T) {
	s, other := newStore(t), newStore(t)
	apply(t, s, "CREATE TABLE u (n); INSERT INTO u VALUES (1), (2); DELETE FROM u WHERE n = 1")
	must(t, s.Commit("saved"))
	var snapshot bytes.Buffer
	must(t, s.Freeze()(&snapshot))
	must(t, other.Restore(&snapshot))
	expect(t, other, "SELECT u.rowid, mark FROM u, _mark", "[[2 saved]]")
}
