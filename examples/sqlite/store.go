// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"context"
	"database/sql"
	"encoding/gob"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	_ "github.com/mattn/go-sqlite3"

	"evensong/replicated"
)

// A store is an SQLite file that implements [replicated.DiskMachine].
type store struct {
	path        string
	migrations  []string
	db, readers *sql.DB
	tx          *sql.Tx // nil between transactions
	failure     error   // SQLite may have rolled tx back, so no further statement runs until Resume
}

const ownTables = `CREATE TABLE replication (id INTEGER PRIMARY KEY, mark TEXT, migrations INT) STRICT;
	CREATE TABLE requests (id TEXT PRIMARY KEY, hash TEXT, result TEXT, retries INT) STRICT, WITHOUT ROWID`

// openStore opens or creates the database in a directory.
func openStore(dir string, migrations []string) (*store, error) {
	s := &store{path: filepath.Join(dir, "ledger.db"), migrations: migrations}
	// Open fails only for an unknown driver.
	s.db, _ = sql.Open("sqlite3", "file:"+s.path+"?_synchronous=NORMAL&_stmt_cache_size=16")
	s.readers, _ = sql.Open("sqlite3", "file:"+s.path+"?mode=ro")
	s.readers.SetMaxOpenConns(4) // further queries wait
	// The operator may just have copied the file. Sync it first, because closing it later would drop SQLite's locks.
	err := cmp.Or(os.MkdirAll(dir, 0o700), syncFile(s.path, os.O_CREATE), s.setUp())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", s.path, err), s.Close())
	}
	return s, nil
}

// setUp adds the store's own tables to a new file, or to one with exactly the schema of migration 1.
func (s *store) setUp() error {
	want, errMigrations := tryMigrations(s.migrations)
	schema, err := describe(s.db, "")
	err = cmp.Or(errMigrations, err)
	script, mark, report := s.migrations[0], "", "ok"
	switch {
	case err != nil || strings.Contains(schema, "CREATE TABLE replication (id INTEGER PRIMARY KEY, mark TEXT"):
		return err
	case schema == want:
		script, mark, err = "", replicated.Unmarked, s.db.QueryRow("PRAGMA integrity_check(1)").Scan(&report)
	case schema != "":
		return fmt.Errorf("the file has the schema\n%s\nbut migration 1 has\n%s", schema, want)
	}
	if err != nil || report != "ok" {
		return cmp.Or(err, errors.New(report))
	}
	_, err = s.db.Exec("BEGIN;"+script+";"+ownTables+"; INSERT INTO replication VALUES (1, ?, 1); COMMIT", mark)
	return err
}

// tryMigrations runs them in memory, and returns the schema after the first one.
func tryMigrations(migrations []string) (string, error) {
	model, _ := sql.Open("sqlite3", ":memory:")
	defer model.Close()
	first, err := describe(model, migrations[0])
	_, errLater := model.Exec(ownTables + ";" + strings.Join(migrations[1:], ";"))
	const lax = "SELECT name FROM pragma_table_list WHERE type != 'view' AND NOT strict AND name NOT GLOB 'sqlite_*'"
	if model.QueryRow(lax).Scan(&first) == nil { // the driver would alter values of types such as BOOLEAN
		return "", fmt.Errorf("the table %s must be STRICT", first)
	}
	return first, cmp.Or(err, errLater)
}

// describe runs a script, and returns the encoding and the schema with single spaces. An empty file has neither.
func describe(db *sql.DB, script string) (text string, err error) {
	_, err = db.Exec(script)
	err = cmp.Or(err, db.QueryRow(`SELECT coalesce(encoding || ': ' || group_concat(sql, '; ' ORDER BY name), '')
		FROM pragma_encoding, sqlite_schema`).Scan(&text))
	return strings.Join(strings.Fields(text), " "), err
}

// begin begins a transaction if none is open, and reports whether it can continue.
func (s *store) begin() bool {
	if s.tx == nil && s.failure == nil {
		s.tx, s.failure = s.db.Begin()
	}
	return s.failure == nil
}

// exec runs a statement in the transaction. Check failure after the last one.
func (s *store) exec(statement string, args ...any) {
	if s.begin() {
		_, s.failure = s.tx.Exec(statement, args...)
	}
}

// find is like exec for a statement that returns the row with a key, if it exists.
func (s *store) find(statement string, key any, columns ...any) bool {
	if !s.begin() {
		return false
	}
	err := s.tx.QueryRow(statement, key).Scan(columns...)
	if !errors.Is(err, sql.ErrNoRows) {
		s.failure = err
	}
	return err == nil
}

func (s *store) rollBack() {
	if s.tx != nil {
		_ = s.tx.Rollback() // it fails if SQLite has already rolled back
	}
	s.tx, s.failure = nil, nil
}

func (s *store) Resume() (mark string, err error) {
	s.rollBack()
	_, err = s.db.Exec("PRAGMA journal_mode = WAL")
	err = cmp.Or(err, s.db.QueryRow("SELECT mark FROM replication").Scan(&mark))
	return mark, err
}

// Commit also lets the write-ahead log shrink after a restore or a long query.
func (s *store) Commit(mark string) error {
	s.exec("PRAGMA journal_size_limit = 67108864; UPDATE replication SET mark = ?", mark)
	if s.failure == nil {
		s.tx, s.failure = nil, s.tx.Commit()
	}
	return s.failure
}

// Sync syncs the write-ahead log. SQLite itself syncs the directory, and the main file before it reuses that log.
func (s *store) Sync() error { return syncFile(s.path+"-wal", 0) }

func syncFile(path string, flag int) error {
	f, err := os.OpenFile(path, os.O_WRONLY|flag, 0o600)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

func (s *store) Close() error {
	s.rollBack()
	return errors.Join(s.readers.Close(), s.db.Close())
}

// A snapshot is a stream of these statements in gob, which rebuild the database.
type statement struct {
	SQL  string
	Args []any
}

// Freeze keeps a read transaction open until the snapshot is written. Meanwhile the write-ahead log grows.
func (s *store) Freeze() func(io.Writer) error {
	tx, err := s.db.Begin()
	if err != nil {
		return func(io.Writer) error { return err }
	}
	const tablesFirst = "SELECT type, name, sql FROM sqlite_schema WHERE sql IS NOT NULL ORDER BY type != 'table'"
	schema, err := collect(tx.Query(tablesFirst))
	return func(w io.Writer) error {
		defer func() { _ = tx.Rollback() }() // it has only read
		buffer := bufio.NewWriterSize(w, 256<<10)
		encoder := gob.NewEncoder(buffer)
		for _, object := range schema {
			err = cmp.Or(err, encoder.Encode(statement{SQL: object[2].(string)}))
			if err == nil && object[0] == "table" {
				err = dump(tx, object[1].(string), encoder)
			}
		}
		return cmp.Or(err, buffer.Flush())
	}
}

func dump(tx *sql.Tx, table string, encoder *gob.Encoder) error {
	rows, err := tx.Query(fmt.Sprintf("SELECT * FROM %q", table))
	return each(rows, err, func(row []any) error {
		insert := fmt.Sprintf("INSERT INTO %q VALUES (?%s)", table, strings.Repeat(", ?", len(row)-1))
		return encoder.Encode(statement{insert, row})
	})
}

// Restore replaces all tables in one transaction, so queries see either the old or the new state.
func (s *store) Restore(r io.Reader) error {
	defer s.rollBack()
	old, err := collect(s.db.Query("SELECT type, name FROM sqlite_schema WHERE type IN ('table', 'view')"))
	for _, object := range old {
		s.exec(fmt.Sprintf("DROP %s %q", object...))
	}
	for decoder := gob.NewDecoder(r); err == nil && s.failure == nil; {
		var next statement
		err = decoder.Decode(&next)
		for i, value := range next.Args {
			if blob, isBlob := value.([]byte); isBlob && blob == nil { // gob's empty blob, which would become NULL
				next.Args[i] = []byte{}
			}
		}
		s.exec(next.SQL, next.Args...)
	}
	var mark string
	if err != io.EOF || !s.find("SELECT mark FROM replication WHERE id = ?", 1, &mark) { //nolint:errorlint // unwrapped
		return fmt.Errorf("read the snapshot: %w", cmp.Or(s.failure, err))
	}
	return s.Commit(mark)
}

// A Query is one SELECT with the values of its parameters.
type Query struct {
	SQL  string
	Args []jsontext.Value
}

// query reads the last commit. Call Latest first to make that linearizable.
func (s *store) query(ctx context.Context, q Query) (_ [][]any, err error) {
	text := strings.TrimRight(q.SQL, "; \t\r\n")
	if text == "" || strings.ContainsAny(text, ";\x00") {
		return nil, errors.New("SQL must be one SELECT; pass a text with a semicolon in Args")
	}
	args := make([]any, len(q.Args))
	for i, value := range q.Args {
		if value.Kind() == '0' && !strings.ContainsAny(string(value), ".eE") { // a float64 would round an integer
			args[i], err = strconv.ParseInt(string(value), 10, 64)
		} else {
			err = json.Unmarshal(value, &args[i])
		}
		if err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	// The writer shares this limit. So leave temp_store as it is, or a large sort would take the writer's memory.
	const limit = "PRAGMA hard_heap_limit = 134217728;"
	// Even a read-only connection runs ATTACH, PRAGMA and VACUUM INTO, but none of them can be a subquery.
	return collect(s.readers.QueryContext(ctx, limit+"SELECT * FROM (\n"+text+"\n)", args...))
}

// collect returns all rows of a result.
func collect(rows *sql.Rows, err error) (table [][]any, _ error) {
	size := 0
	err = each(rows, err, func(row []any) error {
		table = append(table, row)
		for _, value := range row {
			text, _ := value.(string)
			blob, _ := value.([]byte)
			size += 64 + len(text) + len(blob) // about the memory of a value
		}
		if size > 16<<20 {
			return errors.New("the result exceeds 16 MiB; ask for fewer rows")
		}
		return nil
	})
	return table, err
}

// each passes the rows of a result to a function, unless the query has failed.
func each(rows *sql.Rows, err error, use func(row []any) error) error {
	if err != nil {
		return err
	}
	columns, err := rows.Columns()
	for err == nil && rows.Next() {
		row, pointers := make([]any, len(columns)), make([]any, len(columns))
		for i := range row {
			pointers[i] = &row[i]
		}
		err = cmp.Or(rows.Scan(pointers...), use(row))
	}
	return cmp.Or(err, rows.Err(), rows.Close())
}
