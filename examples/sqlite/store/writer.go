// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"database/sql/driver"
	"errors"
	"io"
	"log/slog"
	"math"
	"os"
	"slices"
	"strings"

	sqlite "github.com/mattn/go-sqlite3"
)

// Statement is an operation: one or more SQL statements, which take effect together or not at all. A change of the
// schema is a Statement too, and never a step at startup.
type Statement struct {
	SQL string
	// Args are strings, numbers, booleans or nil. JSON rounds integers above 2^53, so pass those as strings.
	Args []any `json:",omitempty"`
	// ID makes a retry safe. A Statement with one of the last 100,000 IDs only returns the earlier Outcome.
	ID string `json:",omitempty"`
}

// Outcome is the result of a Statement. The members compare it, so it has a code and not SQLite's error text.
type Outcome struct {
	Rows    int64        // inserted, changed or deleted
	Refused sqlite.ErrNo `json:",omitempty"` // if not zero, the Statement has had no effect
}

const (
	keptRequests = 100_000
	maxRowBytes  = 16 << 20 // a larger row or value is refused
	schema       = `CREATE TABLE IF NOT EXISTS _mark (id INTEGER PRIMARY KEY, mark TEXT);
		CREATE TABLE IF NOT EXISTS _requests (n INTEGER PRIMARY KEY, id TEXT UNIQUE, rows INTEGER, refused INTEGER)`
)

// refusals are the codes that depend only on the Statement and the data. Any other code, such as that of a full disk,
// is a fault of this member.
var refusals = []sqlite.ErrNo{
	sqlite.ErrError, sqlite.ErrConstraint, sqlite.ErrMismatch, sqlite.ErrAuth, sqlite.ErrRange, sqlite.ErrTooBig,
	sqlite.ErrInterrupt,
}

// varying are the functions whose values can differ between the members. Pass times and random numbers as Args.
var varying = strings.Fields(`random randomblob date time datetime julianday unixepoch strftime timediff current_date
	current_time current_timestamp changes total_changes last_insert_rowid sqlite_version sqlite_source_id
	sqlite_compileoption_get sqlite_compileoption_used fts3_tokenizer`)

// A writer is the only connection that changes the database.
type writer struct {
	conn   *sqlite.SQLiteConn // nil: closed
	meter  *meter
	own    map[string]driver.Stmt // not in the driver's cache, where a Statement could use them without authorize
	isUser bool                   // the connection runs a Statement
	batch  []step
}

func openWriter(path string) (*writer, error) {
	// With these settings, a power failure leaves a prefix of the commits.
	c, err := new(sqlite.SQLiteDriver).Open(path + "?_journal_mode=WAL&_synchronous=NORMAL&_stmt_cache_size=64")
	if err != nil {
		return nil, err
	}
	conn := c.(*sqlite.SQLiteConn)
	w := &writer{conn: conn, meter: newMeter(conn), own: map[string]driver.Stmt{}}
	conn.SetLimit(sqlite.SQLITE_LIMIT_LENGTH, maxRowBytes)
	conn.RegisterAuthorizer(w.authorize)
	// The log grows during a transfer or a long query, and shrinks to this size afterwards.
	_, err = conn.Exec("PRAGMA journal_size_limit = 67108864;"+schema, nil)
	for _, name := range varying { // authorize would miss those in the DEFAULT of a column
		refuse := func(...any) (int, error) { return 0, errors.New(name + "() can differ between the members") }
		err = cmp.Or(err, conn.RegisterFunc(name, refuse, false))
	}
	if err != nil {
		return nil, errors.Join(err, w.close())
	}
	return w, nil
}

func (w *writer) close() (err error) {
	if w.conn == nil {
		return os.ErrClosed
	}
	for _, s := range w.own {
		err = cmp.Or(err, s.Close())
	}
	err = cmp.Or(err, w.conn.Close())
	w.meter.free()
	w.conn = nil
	return err
}

// authorize keeps a Statement inside its transaction and its file, and away from the store's tables.
func (w *writer) authorize(action int, first, second, database string) int {
	denied := []int{
		sqlite.SQLITE_TRANSACTION, sqlite.SQLITE_SAVEPOINT, sqlite.SQLITE_PRAGMA, sqlite.SQLITE_ATTACH,
		sqlite.SQLITE_ANALYZE, sqlite.SQLITE_CREATE_VTABLE,
	}
	isTemporary := action == sqlite.SQLITE_INSERT && database == "temp"
	isOwn := slices.Contains([]string{first, second}, "_mark") || slices.Contains([]string{first, second}, "_requests")
	if w.isUser && (slices.Contains(denied, action) || isTemporary || isOwn) {
		return sqlite.SQLITE_DENY
	}
	return sqlite.SQLITE_OK
}

// prepare returns one of the store's own statements.
func (w *writer) prepare(text string) (_ *sqlite.SQLiteStmt, err error) {
	if w.conn == nil {
		return nil, os.ErrClosed
	}
	s := w.own[text]
	if s == nil {
		s, err = w.conn.Prepare(text)
		if err != nil {
			return nil, err
		}
		w.own[text] = s
	}
	return s.(*sqlite.SQLiteStmt), nil
}

func (w *writer) exec(text string, args ...driver.Value) error {
	s, err := w.prepare(text)
	if err == nil {
		_, err = s.Exec(args)
	}
	return err
}

// row returns the first row of a query, or io.EOF.
func (w *writer) row(text string, args ...driver.Value) ([]driver.Value, error) {
	s, err := w.prepare(text)
	if err != nil {
		return nil, err
	}
	rows, err := s.Query(args)
	if err != nil {
		return nil, err
	}
	row := make([]driver.Value, len(rows.Columns()))
	return row, cmp.Or(rows.Next(row), rows.Close())
}

func (w *writer) inTransaction() bool { return w.conn != nil && !w.conn.AutoCommit() }

func (w *writer) begin() error {
	if w.inTransaction() {
		return nil
	}
	return w.exec("BEGIN IMMEDIATE")
}

func (w *writer) rollBack() error {
	w.batch = nil
	if !w.inTransaction() {
		return nil
	}
	return w.exec("ROLLBACK")
}

func (w *writer) commit(mark string) error {
	w.batch = nil
	err := w.begin()
	if err == nil {
		err = w.exec("REPLACE INTO _mark VALUES (1, ?)", mark)
	}
	if err != nil {
		return err
	}
	return w.exec("COMMIT")
}

// A step is a Statement of the open transaction.
type step struct {
	Statement
	Outcome
}

func (w *writer) apply(op Statement) (Outcome, error) {
	if op.ID != "" {
		row, err := w.row("SELECT rows, refused FROM _requests WHERE id = ?", op.ID)
		if err == nil {
			return Outcome{row[0].(int64), sqlite.ErrNo(row[1].(int64))}, nil
		}
		if !errors.Is(err, io.EOF) {
			return Outcome{}, err
		}
	}
	outcome, err := w.run(op)
	if err == nil && !w.inTransaction() {
		err = w.redo()
	}
	if err != nil {
		return Outcome{}, err
	}
	w.batch = append(w.batch, step{op, outcome})
	return outcome, w.remember(op.ID, outcome)
}

// redo repeats the transaction after SQLite has dropped it, as it does for OR ROLLBACK and for an interrupt.
func (w *writer) redo() error {
	err := w.begin()
	for _, s := range w.batch {
		again := s.Outcome
		if err == nil && s.Refused == 0 {
			again, err = w.run(s.Statement)
		}
		if err == nil && again != s.Outcome {
			err = errors.New("a repeated statement has another outcome")
		}
		if err == nil {
			err = w.remember(s.ID, s.Outcome)
		}
	}
	return err
}

func (w *writer) remember(id string, o Outcome) error {
	if id == "" {
		return nil
	}
	err := w.exec("INSERT INTO _requests VALUES (NULL, ?, ?, ?)", id, o.Rows, int64(o.Refused))
	if err != nil {
		return err
	}
	return w.exec("DELETE FROM _requests WHERE n = (SELECT max(n) FROM _requests) - ?", int64(keptRequests))
}

// run performs a Statement, or undoes it if it is refused.
func (w *writer) run(op Statement) (Outcome, error) {
	err := w.begin()
	if err == nil {
		err = w.exec("SAVEPOINT one")
	}
	if err != nil {
		return Outcome{}, err
	}
	args := make([]driver.Value, len(op.Args))
	for i, arg := range op.Args {
		args[i] = sqlValue(arg)
	}
	w.isUser = true
	w.meter.start()
	_, err = w.conn.Exec(op.SQL, args)
	rows, isWithinLimits := w.meter.stop()
	w.isUser = false
	code := sqlite.ErrRange // the driver's own errors are about the Args
	e, isSQLite := errors.AsType[sqlite.Error](err)
	switch {
	case isSQLite && !slices.Contains(refusals, e.Code):
		return Outcome{}, err
	case !isWithinLimits:
		code, err = sqlite.ErrInterrupt, errors.New("it takes too many steps, or uses the largest rowid")
	case err == nil:
		return Outcome{Rows: rows}, w.exec("RELEASE one")
	case isSQLite:
		code = e.Code
	}
	slog.Info("statement refused", "error", err)
	if !w.inTransaction() {
		return Outcome{Refused: code}, nil
	}
	return Outcome{Refused: code}, cmp.Or(w.exec("ROLLBACK TO one"), w.exec("RELEASE one"))
}

// sqlValue turns a whole number of JSON into an integer.
func sqlValue(arg any) any {
	f, isNumber := arg.(float64)
	if isNumber && f == math.Trunc(f) && math.Abs(f) <= 1<<53 {
		return int64(f)
	}
	return arg
}
