// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	sqlite "github.com/mattn/go-sqlite3"
)

// This file has the rules that give a Statement the same effect at all members.

const recursive = 33 // SQLITE_RECURSIVE, which the driver lacks

// A kind is the set of the authorizer's actions for one statement.
type kind uint64

const (
	reading kind = 1<<sqlite.SQLITE_SELECT | 1<<sqlite.SQLITE_READ | 1<<sqlite.SQLITE_FUNCTION | 1<<recursive
	writing kind = 1<<sqlite.SQLITE_INSERT | 1<<sqlite.SQLITE_UPDATE | 1<<sqlite.SQLITE_DELETE
	// forbidden actions would leave the transaction or the file, or change only this connection.
	forbidden kind = 1<<sqlite.SQLITE_TRANSACTION | 1<<sqlite.SQLITE_SAVEPOINT | 1<<sqlite.SQLITE_PRAGMA |
		1<<sqlite.SQLITE_ATTACH | 1<<sqlite.SQLITE_ANALYZE | 1<<sqlite.SQLITE_CREATE_VTABLE
)

func (k kind) has(action int) bool { return k&(1<<action) != 0 }
func (k kind) changesSchema() bool { return k&^(reading|writing) != 0 }

// isFinite reports whether the size of the tables bounds the work, as for CREATE INDEX. Such a statement cannot be
// divided, so it needs no meter. CREATE TABLE can have any query.
func (k kind) isFinite() bool { return k.changesSchema() && !k.has(sqlite.SQLITE_CREATE_TABLE) }

// authorize notes the kind of a user's statement, and denies what could differ between the members.
func (w *writer) authorize(action int, first, second, database string) int {
	if !w.isUser {
		return sqlite.SQLITE_OK
	}
	w.kind |= 1 << action
	isAltering, isDenied := w.kind.has(sqlite.SQLITE_ALTER_TABLE), forbidden.has(action)
	switch {
	case isOwn(first), isOwn(second), action == sqlite.SQLITE_INSERT && database == "temp":
		isDenied = true
	case action == sqlite.SQLITE_PRAGMA: // ADD COLUMN checks the old rows with it
		isDenied = !isAltering || first != "quick_check"
	case action == sqlite.SQLITE_FUNCTION: // ADD CHECK would call SQLite's own function, and not the replacement
		isDenied = isAltering && (slices.Contains(varying, second) || slices.Contains(calendar, second))
	case first == "sqlite_master" && second == "rootpage": // it depends on how the member has divided its transactions
		isDenied = action == sqlite.SQLITE_READ && !w.kind.isFinite()
	case strings.HasPrefix(first, "sqlite_stat"): // each member would load the changed statistics at another time
		isDenied = action == sqlite.SQLITE_DROP_TABLE || (writing.has(action) && !w.kind.isFinite())
	}
	if isDenied {
		return sqlite.SQLITE_DENY
	}
	return sqlite.SQLITE_OK
}

func isOwn(table string) bool { return table == "_mark" || table == "_requests" }

var (
	// varying are the functions whose values can differ between the members. Pass times and random numbers as Args.
	varying = strings.Fields(`random randomblob current_date current_time current_timestamp changes total_changes
		last_insert_rowid sqlite_version sqlite_source_id sqlite_compileoption_get sqlite_compileoption_used
		fts3_tokenizer`)
	// calendar are the functions that read the clock or the time zone if they have no time, or a local argument.
	calendar = strings.Fields("date time datetime julianday unixepoch strftime timediff")
	local    = regexp.MustCompile(`(?i)^(now|localtime|utc)(\x00|$)`)
	subsec   = regexp.MustCompile(`(?i)^subsec`) // as a time, it means "now"
)

// replaceFunctions makes the varying functions fail. authorize would miss those in the DEFAULT of a column.
func (w *writer) replaceFunctions() (err error) {
	for _, name := range varying {
		refuse := func(...any) (any, error) { return nil, errors.New(name + "() can differ between the members") }
		err = cmp.Or(err, w.driver.RegisterFunc(name, refuse, false))
	}
	for _, name := range calendar { // they are deterministic, so indexes and generated columns can have them
		call := func(args ...any) (any, error) { return w.callCalendar(name, args) }
		err = cmp.Or(err, w.driver.RegisterFunc(name, call, true))
	}
	// The driver has read the schema with the original functions.
	return cmp.Or(err, w.exec("PRAGMA writable_schema = RESET"))
}

// callCalendar calls the original function, unless that would read the clock or the time zone.
func (w *writer) callCalendar(name string, args []any) (any, error) {
	first := 0 // the index of the time
	if name == "strftime" {
		first = 1
	}
	isVarying := len(args) <= first
	for i, arg := range args {
		text, _ := arg.(string)
		blob, isBlob := arg.([]byte)
		if isBlob && blob == nil { // the driver's NULL
			args[i] = nil
		}
		text += string(blob)
		isTime := i == first || name == "timediff"
		isVarying = isVarying || local.MatchString(text) || (isTime && subsec.MatchString(text))
	}
	if isVarying {
		return nil, errors.New(name + "() can differ between the members if it uses the clock or the time zone")
	}
	row, err := w.originals.row("SELECT "+name+"(?"+strings.Repeat(", ?", len(args)-1)+")", args...)
	if err != nil {
		return nil, err
	}
	return row[0], nil
}

// A check is a query that finds a problem, and describes it.
type check struct {
	code  sqlite.ErrNo
	query string
}

var (
	// Such a key could make the store's own statements fail.
	noKeyToOwn = check{sqlite.ErrAuth, `SELECT format('%s must have no foreign key to %s', s.name, k."table")
		FROM sqlite_schema s, pragma_foreign_key_list(s.name) k WHERE lower(k."table") IN ('_mark', '_requests')`}
	// SQLite counts the violations in a transaction. Old ones would make that count depend on earlier operations.
	noOrphan = check{sqlite.ErrConstraint, `SELECT format('a row of %s violates its foreign key to %s', "table", parent)
		FROM pragma_foreign_key_check`}
	noVirtualTable = check{sqlite.ErrError, `SELECT format('drop the virtual table %s', name)
		FROM sqlite_schema WHERE type = 'table' AND rootpage = 0`}
	noOwnName = check{sqlite.ErrAuth, `SELECT format('rename or drop %s; the store needs the name %s', name, tbl_name)
		FROM sqlite_schema WHERE sql NOT IN ('` + markTable + `', '` + requestTable + `')
		AND (lower(name) IN ('_mark', '_requests') OR lower(tbl_name) IN ('_mark', '_requests'))`}
	noDamage = check{sqlite.ErrCorrupt, `SELECT * FROM pragma_integrity_check WHERE integrity_check != 'ok'`}

	// schemaChecks run at each opening. So they also follow each change of the schema, or no member could open it.
	schemaChecks = []check{noOwnName, noKeyToOwn, noVirtualTable}
)

func (c *conn) require(checks ...check) error {
	for _, check := range checks {
		row, err := c.row(check.query)
		if err != nil {
			return err
		}
		if row != nil {
			return failure{check.code, row[0].(string)}
		}
	}
	return nil
}

// checkForeign refuses another program's file if it breaks a rule that the store enforces for each Statement. It reads
// the whole file.
func (w *writer) checkForeign() error {
	err := w.require(noDamage, noOrphan)
	if err != nil {
		return err
	}
	const queries = `SELECT t.name, format('SELECT 1 FROM "%w" WHERE %s = 9223372036854775807', t.name, (
		SELECT column1 FROM (VALUES ('rowid'), ('oid'), ('_rowid_'))
		WHERE column1 NOT IN (SELECT lower(name) FROM pragma_table_xinfo(t.name))))
		FROM pragma_table_list t WHERE schema = 'main' AND type = 'table' AND NOT wr`
	return w.each(w.own, queries, nil, func(table []any) error {
		row, err := w.row(table[1].(string))
		if row != nil {
			return fmt.Errorf("%s has the largest rowid, after which SQLite chooses random ones", table[0])
		}
		return err
	})
}
