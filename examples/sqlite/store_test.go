// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/evensongtest"
	"evensong/replicated"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// create writes the file of a program without replication.
func create(dir, script string) error {
	err := os.MkdirAll(dir, 0o700)
	db, _ := sql.Open("sqlite3", filepath.Join(dir, "ledger.db"))
	_, failure := db.Exec(script)
	return errors.Join(err, failure, db.Close())
}

func createOld(dir string) error {
	return create(dir, migrations[0]+"; INSERT INTO accounts VALUES (1, 'Ada', 7)")
}

func open(id string, number, balance int64) Operation {
	return Operation{ID: id, Open: &Account{Number: number, Balance: balance}}
}

func transfer(id string, from, to, amount int64) Operation {
	return Operation{ID: id, Transfer: &Transfer{From: from, To: to, Amount: amount}}
}

func newStore(t *testing.T, migrations []string) *store {
	s, err := openStore(t.TempDir(), migrations)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	_, err = s.Resume()
	must(t, err)
	return s
}

func (s *store) perform(t *testing.T, op Operation, want Result) {
	t.Helper()
	got, err := s.Apply(replicated.Moment{Version: s.Version()}, op)
	must(t, errors.Join(err, s.Commit(op.ID)))
	if got != want {
		t.Errorf("%s: got %q, want %q", op.ID, got, want)
	}
}

func (s *store) expect(t *testing.T, query, want string) {
	t.Helper()
	rows, err := s.query(t.Context(), Query{SQL: query})
	if err != nil || fmt.Sprint(rows) != want {
		t.Errorf("%s: got %v and %v, want %s", query, rows, err, want)
	}
}

// readAll returns the rows of one commit, without the mark.
func readAll(s *store) (any, error) {
	tx, err := s.readers.Begin()
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback() }()
	tables := map[any][][]any{}
	names, err := collect(tx.Query("SELECT name FROM sqlite_schema WHERE type = 'table' AND name != 'replication'"))
	for _, name := range names {
		if err == nil {
			tables[name[0]], err = collect(tx.Query(fmt.Sprint("SELECT * FROM ", name[0])))
		}
	}
	return fmt.Sprintf("%#v", tables), err
}

func fillDisk(s *store) error {
	s.exec("PRAGMA max_page_count = 1")
	return s.failure
}

func TestRules(t *testing.T) {
	evensongtest.CheckDiskMachine(t, evensongtest.DiskStore[*store]{
		Open: func(dir string) (*store, error) { return openStore(dir, migrations) },
		Read: readAll, CreateUnmarked: createOld, FillDisk: fillDisk,
	},
		open("a", 1, 10), open("b", 2, 0), open("c", 2, 5), transfer("d", 1, 2, 6), transfer("e", 1, 2, 6),
		transfer("d", 1, 2, 6), transfer("d", 2, 1, 6), transfer("f", 1, 3, 1),
		Operation{ID: "g", Transfer: &Transfer{2, 1, 3, strings.Repeat("large", 9000)}}, transfer("e", 1, 2, 6),
	)
}

func TestResults(t *testing.T) {
	s := newStore(t, migrations)
	for _, turn := range []struct {
		op   Operation
		want Result
	}{
		{open("a", 1, 10), done}, {open("b", 2, math.MaxInt64-1), done}, {open("a", 1, 10), done},
		{open("c", 1, 10), exists}, {open("d", 0, 1), invalid}, {open("e", 3, -1), invalid},
		{transfer("f", 1, 1, 1), invalid}, {transfer("g", 1, 2, 0), invalid}, {transfer("h", 1, 2, -1), invalid},
		{transfer("i", 3, 1, 1), noAccount}, {transfer("j", 1, 3, 1), noAccount},
		{transfer("k", 1, 2, 11), insufficient}, {transfer("l", 1, 2, 2), overflow}, {transfer("m", 1, 2, 1), done},
		{transfer("n", 2, 1, 20), done}, {transfer("n", 2, 1, 20), done},
		{transfer("k", 1, 2, 11), insufficient}, // the refusal stands, although the account has the funds
		{transfer("k", 1, 2, 1), reusedID}, {open("n", 3, 0), reusedID},
	} {
		s.perform(t, turn.op, turn.want)
	}
	s.expect(t, "SELECT balance FROM accounts ORDER BY id", "[[29] [9223372036854775787]]")
	s.expect(t, "SELECT request FROM transfers ORDER BY n DESC", "[[n] [m]]")
	_, err := s.Apply(replicated.Moment{}, Operation{ID: "of a later release"})
	if err == nil {
		t.Error("an unknown operation has a result")
	}
}

// SQLite rolls a transaction back by itself for some errors. A later statement would then commit without its mark.
func TestNothingFollowsAFailure(t *testing.T) {
	s := newStore(t, migrations)
	s.perform(t, open("a", 1, 10), done)
	s.exec("INSERT OR ROLLBACK INTO accounts VALUES (1, '', 0)")
	_, err := s.Apply(replicated.Moment{}, open("b", 2, 20))
	if err == nil || s.Commit("b") == nil {
		t.Error("Apply or Commit has succeeded")
	}
	_, err = s.Resume()
	must(t, err)
	s.perform(t, open("c", 3, 30), done)
	s.expect(t, "SELECT id FROM accounts", "[[1] [3]]")
}

func TestQueriesOnlyRead(t *testing.T) {
	s := newStore(t, migrations)
	s.perform(t, open("a", 1, 10), done)
	t.Chdir(t.TempDir())
	for _, text := range []string{
		"", "-- nothing", "DELETE FROM accounts RETURNING id", "WITH a AS (SELECT 1) DELETE FROM accounts", "BEGIN",
		"ATTACH 'new.db' AS new", "VACUUM INTO 'new.db'", "CREATE TEMP TABLE accounts (id)", "PRAGMA query_only = 0",
		"SELECT 1; SELECT 2", "SELECT 1); VACUUM INTO 'new.db'; SELECT (1", "SELECT 1)\x00",
		"SELECT load_extension('x')",
	} {
		_, err := s.query(t.Context(), Query{SQL: text})
		if err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
	files, err := os.ReadDir(".")
	if err != nil || len(files) > 0 {
		t.Errorf("the queries have created %v: %v", files, err)
	}
	s.expect(t, "WITH a AS (SELECT * FROM accounts) SELECT id, balance FROM a -- all", "[[1 10]]")
}

const endless = "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) "

func TestQueriesAreBounded(t *testing.T) {
	s := newStore(t, migrations)
	for want, texts := range map[string][]string{
		"exceeds 16 MiB": {endless + "SELECT n FROM r", "SELECT zeroblob(2e7)"},
		"out of memory": {
			"SELECT randomblob(9e8)",
			endless + "SELECT json_group_array(hex(zeroblob(9999))) FROM (SELECT n FROM r LIMIT 9999)",
		},
	} {
		for _, text := range texts {
			_, err := s.query(t.Context(), Query{SQL: text})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", text, err, want)
			}
		}
	}

	_, err := s.query(t.Context(), Query{SQL: endless +
		"SELECT n, hex(zeroblob(9999)) FROM (SELECT n FROM r LIMIT 7000) ORDER BY -n"})
	if strings.Contains(fmt.Sprint(err), "out of memory") {
		t.Error("a large sort takes the memory that the writer needs")
	}

	// Writes and snapshots continue while endless queries hold all readers.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended, readers := make(chan error, 9), s.readers.Stats().MaxOpenConnections
	for range readers {
		go func() {
			_, err := s.query(ctx, Query{SQL: endless + "SELECT count(*) FROM r, replication"})
			ended <- err
		}()
	}
	for s.readers.Stats().InUse < readers && len(ended) == 0 {
		time.Sleep(time.Millisecond)
	}
	s.perform(t, open("a", 1, 10), done)
	must(t, errors.Join(s.Sync(), s.Freeze()(io.Discard)))
	cancel()
	for range readers {
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("a query has ended with %v", err)
		}
	}
}

// A file that does not suit is refused with the cause, and stays as it is.
func TestUnfitFiles(t *testing.T) {
	accounts, unchecked := migrations[0]+";", "PRAGMA ignore_check_constraints = 1;"
	for script, want := range map[string]string{
		"CREATE TABLE accounts (id, at DEFAULT CURRENT_TIMESTAMP)":                    "CURRENT_TIMESTAMP",
		"CREATE TABLE _mark (id INTEGER PRIMARY KEY, mark TEXT)":                      "_mark",
		accounts + "CREATE TABLE replication (mark)":                                  "replication",
		accounts + "CREATE TRIGGER late AFTER UPDATE ON accounts BEGIN SELECT 1; END": "TRIGGER late",
		accounts + "CREATE UNIQUE INDEX owners ON accounts (owner)":                   "INDEX owners",
		"PRAGMA encoding = 'UTF-16le';" + accounts:                                    "UTF-16",
		accounts + unchecked + "INSERT INTO accounts VALUES (1, '', -1)":              "CHECK constraint",
	} {
		dir := t.TempDir()
		must(t, create(dir, script))
		before, _ := os.ReadFile(filepath.Join(dir, "ledger.db"))
		_, err := openStore(dir, migrations)
		after, _ := os.ReadFile(filepath.Join(dir, "ledger.db"))
		if err == nil || !strings.Contains(err.Error(), want) || !bytes.Equal(before, after) {
			t.Errorf("%s: got %v, want %q and an unchanged file", script, err, want)
		}
	}
}

func TestFailedMigrationIsNamed(t *testing.T) {
	s := newStore(t, []string{migrations[0], "CREATE UNIQUE INDEX one ON accounts (owner)"})
	s.exec("INSERT INTO accounts VALUES (1, 'Ada', 0), (2, 'Ada', 0)")
	_, err := s.Apply(replicated.Moment{Version: 2}, open("a", 3, 0))
	if err == nil || !strings.Contains(err.Error(), "migration 2 has failed") {
		t.Error(err)
	}
}

// The driver converts the values of some declared types, so a snapshot would give a member other data.
func TestUnfitMigrations(t *testing.T) {
	for migration, want := range map[string]string{
		"CREATE TABLE flags (id INTEGER PRIMARY KEY, is_set BOOLEAN)": "flags must be STRICT",
		"ALTER TABLE accounts ADD COLUMN opened DATETIME":             "DATETIME",
		"DROP TABLE missing": "no such table",
	} {
		_, err := openStore(t.TempDir(), []string{migrations[0], migration})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", migration, err, want)
		}
	}
}

// A snapshot carries what later migrations may add, and a wrong one changes nothing.
func TestSnapshot(t *testing.T) {
	source := newStore(t, []string{migrations[0], `CREATE TABLE t (n INTEGER PRIMARY KEY, value ANY) STRICT;
		INSERT INTO t (value) VALUES (NULL), (''), (x''), (x'00'), (0), (0.0), (-9223372036854775808);
		CREATE INDEX i ON t (value); CREATE VIEW v AS SELECT quote(value) FROM t ORDER BY n;
		CREATE TRIGGER r AFTER INSERT ON t BEGIN DELETE FROM t; END`})
	source.perform(t, open("new", 1, 10), done)
	var snapshot bytes.Buffer
	must(t, source.Freeze()(&snapshot))
	s, good := newStore(t, migrations), snapshot.String()
	s.perform(t, open("old", 2, 20), done)
	for _, bad := range []string{"", "no snapshot", good[:len(good)-1], good + "x"} {
		if s.Restore(strings.NewReader(bad)) == nil {
			t.Fatalf("%.20q is accepted", bad)
		}
		s.expect(t, "SELECT balance, mark FROM accounts, replication", "[[20 old]]")
	}
	for range 2 {
		must(t, s.Restore(strings.NewReader(good)))
		s.expect(t, "SELECT * FROM v", "[[NULL] [''] [X''] [X'00'] [0] [0.0] [-9223372036854775808]]")
		s.expect(t, "SELECT count(*) FROM sqlite_schema WHERE name IN ('i', 'r', 'transfers')", "[[2]]")
	}
}
