// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"errors"
	"log/slog"
	"math"
	"slices"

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
	markTable    = "CREATE TABLE _mark (id INTEGER PRIMARY KEY, mark TEXT)"
	requestTable = "CREATE TABLE _requests (n INTEGER PRIMARY KEY, id TEXT UNIQUE, rows INTEGER, refused INTEGER)"
)

// refusals are the codes that depend only on the Statement and the data. Any other code is a fault of this member,
// except as explainFull says.
var refusals = []sqlite.ErrNo{
	sqlite.ErrError, sqlite.ErrConstraint, sqlite.ErrMismatch, sqlite.ErrAuth, sqlite.ErrRange, sqlite.ErrTooBig,
	sqlite.ErrInterrupt,
}

// A writer is the only connection that changes the database.
type writer struct {
	*conn
	originals *conn // an empty database with SQLite's own functions
	isUser    bool  // the connection runs a statement of a user
	kind      kind  // of that statement
	batch     []step
}

// openWriter changes nothing in the file.
func openWriter(path string) (*writer, error) {
	c, err := connect(path)
	if err != nil {
		return nil, err
	}
	originals, err := connect(":memory:")
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	w := &writer{conn: c, originals: originals}
	w.driver.SetLimit(sqlite.SQLITE_LIMIT_LENGTH, maxRowBytes)
	w.driver.RegisterAuthorizer(w.authorize)
	w.enableForeignKeys()
	err = cmp.Or(w.replaceFunctions(), w.require(schemaChecks...))
	if err != nil {
		return nil, errors.Join(err, w.close())
	}
	return w, nil
}

// setUp makes an empty file, or that of another program, a store.
func (w *writer) setUp() error {
	isStore, err := w.isStore()
	if err == nil && !isStore {
		err = w.checkForeign()
	}
	if err == nil { // the log grows during a transfer or a long query, and shrinks to this size afterwards
		err = w.exec("PRAGMA journal_mode = WAL", "PRAGMA journal_size_limit = 67108864")
	}
	if err == nil && !isStore {
		err = w.exec("BEGIN", markTable, requestTable, "COMMIT")
	}
	return err
}

func (w *writer) isStore() (bool, error) {
	row, err := w.row("SELECT 1 FROM sqlite_schema WHERE name IN ('_mark', '_requests') LIMIT 1 OFFSET 1")
	return row != nil, err
}

func (w *writer) close() error { return errors.Join(w.conn.close(), w.originals.close()) }

func (w *writer) inTransaction() bool { return !w.driver.AutoCommit() }

func (w *writer) begin() error {
	if w.inTransaction() {
		return nil
	}
	return w.exec("BEGIN IMMEDIATE")
}

func (w *writer) rollBack() error {
	w.users.clear()
	if !w.inTransaction() {
		return nil
	}
	return w.exec("ROLLBACK")
}

func (w *writer) commit(mark string) error {
	w.batch = nil
	err := w.begin()
	if err == nil {
		_, err = w.row("REPLACE INTO _mark VALUES (1, ?)", mark)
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
		if err != nil {
			return Outcome{}, err
		}
		if row != nil {
			return Outcome{row[0].(int64), sqlite.ErrNo(row[1].(int64))}, nil
		}
	}
	outcome, err := w.run(op)
	if errors.Is(err, sqlite.ErrFull) {
		outcome, err = Outcome{Refused: sqlite.ErrFull}, w.explainFull(op, err)
	}
	if err == nil && !w.inTransaction() {
		err = w.redo()
	}
	if err != nil {
		return Outcome{}, err
	}
	w.batch = append(w.batch, step{op, outcome})
	return outcome, w.remember(op.ID, outcome)
}

// explainFull returns nil if an exhausted AUTOINCREMENT has caused SQLITE_FULL, and otherwise the error. SQLite has
// the same code and text for a full disk. So explainFull repeats the transaction in memory, and drops it.
func (w *writer) explainFull(op Statement, full error) error {
	if w.kind.changesSchema() || w.rollBack() != nil {
		return full
	}
	sequence, _ := w.row("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence'")
	if sequence == nil {
		return full
	}
	err := w.exec("PRAGMA cache_spill = OFF", "PRAGMA temp_store = MEMORY", "PRAGMA max_page_count = 4294967294")
	if err == nil {
		err = w.redo()
	}
	if err == nil {
		_, err = w.run(op)
		if errors.Is(err, sqlite.ErrFull) {
			slog.Info("statement refused", "error", "an AUTOINCREMENT column has no further value")
			full = nil
		}
	}
	return cmp.Or(full, w.rollBack(), w.exec("PRAGMA cache_spill = ON", "PRAGMA temp_store = DEFAULT"))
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
	_, err := w.row("INSERT INTO _requests VALUES (NULL, ?, ?, ?)", id, o.Rows, int64(o.Refused))
	if err != nil {
		return err
	}
	_, err = w.row("DELETE FROM _requests WHERE n = (SELECT max(n) FROM _requests) - ?", int64(keptRequests))
	return err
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
	w.meter.reset()
	before := w.changes()
	err = w.perform(op.SQL, sqlValues(op.Args))
	code, _ := errors.AsType[sqlite.ErrNo](err)
	isRefusal := slices.Contains(refusals, code)
	switch {
	case err == nil:
		return Outcome{Rows: w.changes() - before}, w.exec("RELEASE one")
	case w.meter.isExceeded() && (isRefusal || code == sqlite.ErrFull):
		code, err = sqlite.ErrInterrupt, errors.New("it takes too many steps, or uses the largest rowid")
	case !isRefusal:
		return Outcome{}, err
	}
	slog.Info("statement refused", "error", err)
	w.users.clear()
	if !w.inTransaction() {
		return Outcome{Refused: code}, nil
	}
	return Outcome{Refused: code}, w.exec("ROLLBACK TO one", "RELEASE one")
}

// perform runs the statements of a text, and then checks all that must hold between two operations.
func (w *writer) perform(text string, args []any) error {
	text, err := terminate(text)
	var all kind
	for err == nil && text != "" {
		text, args, err = w.performFirst(text, args)
		all |= w.kind
		if err == nil && w.meter.isExceeded() {
			err = sqlite.ErrInterrupt
		}
	}
	if all.has(sqlite.SQLITE_DROP_TABLE) {
		w.enableForeignKeys()
		if err == nil {
			err = w.require(noOrphan)
		}
	}
	switch {
	case err != nil:
		return err
	case len(args) > 0:
		return failure{sqlite.ErrRange, "there are more arguments than parameters"}
	case w.hasDeferredViolation(): // it must not wait for Commit, whose error stops the copy
		return failure{sqlite.ErrConstraint, "a deferred foreign key is violated"}
	case all.changesSchema():
		return w.require(schemaChecks...)
	}
	return nil
}

// performFirst runs the first statement of a terminated text, and returns the remaining text and arguments.
func (w *writer) performFirst(text string, args []any) (rest string, _ []any, err error) {
	w.isUser, w.kind = true, 0
	defer func() { w.isUser = false }()
	s := w.users.take(text)
	if s == nil {
		s, rest, err = w.next(text)
	}
	if s == nil {
		return "", args, err
	}
	if w.kind.has(sqlite.SQLITE_DROP_TABLE) {
		// SQLite would first delete all rows, with cascades. That would ruin the usual way to change a table, in which
		// a copy takes its place.
		w.disableForeignKeys()
	}
	n := min(s.params, len(args))
	if w.kind.isFinite() {
		err = s.run(args[:n], nil)
	} else {
		err = w.meter.run(s, args[:n])
	}
	switch {
	case w.kind.changesSchema(): // with another schema, a cached statement would have another kind, or further steps
		w.users.clear()
		s.close()
	case len(rest) > 1:
		s.close()
	default:
		w.users.keep(text, s)
		rest = ""
	}
	return rest, args[n:], err
}

// sqlValues turns booleans and the whole numbers of JSON into integers.
func sqlValues(args []any) []any {
	values := slices.Clone(args)
	for i, arg := range args {
		switch v := arg.(type) {
		case int:
			values[i] = int64(v)
		case bool:
			values[i] = int64(0)
			if v {
				values[i] = int64(1)
			}
		case float64:
			if v == math.Trunc(v) && math.Abs(v) <= 1<<53 {
				values[i] = int64(v)
			}
		}
	}
	return values
}
