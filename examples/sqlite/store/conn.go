// SPDX-License-Identifier: Apache-2.0

package store

/*
// The driver links SQLite, but does not offer these functions.
int sqlite3_prepare_v2(void *db, const char *text, int bytes, void **statement, const char **tail);
int sqlite3_bind_parameter_count(void *statement);
int sqlite3_bind_null(void *statement, int i);
int sqlite3_bind_int64(void *statement, int i, long long value);
int sqlite3_bind_double(void *statement, int i, double value);
int sqlite3_bind_text(void *statement, int i, const char *value, int bytes, void (*release)(void *));
int sqlite3_bind_blob(void *statement, int i, const void *value, int bytes, void (*release)(void *));
int sqlite3_step(void *statement);
int sqlite3_data_count(void *statement);
int sqlite3_column_type(void *statement, int i);
long long sqlite3_column_int64(void *statement, int i);
double sqlite3_column_double(void *statement, int i);
const unsigned char *sqlite3_column_text(void *statement, int i);
const void *sqlite3_column_blob(void *statement, int i);
int sqlite3_column_bytes(void *statement, int i);
int sqlite3_reset(void *statement);
int sqlite3_clear_bindings(void *statement);
int sqlite3_finalize(void *statement);
const char *sqlite3_errmsg(void *db);
enum { ROW = 100, DONE = 101, IS_INTEGER = 1, IS_FLOAT = 2, IS_TEXT = 3, IS_BLOB = 4 };

typedef struct { void *statement; int code, used; } prepared;

static prepared prepare(void *db, _GoString_ text) {
	prepared p = {0};
	const char *start = _GoStringPtr(text), *tail = start;
	p.code = sqlite3_prepare_v2(db, start, _GoStringLen(text), &p.statement, &tail);
	p.used = tail - start;
	return p;
}

static int bindBytes(void *statement, int i, _GoString_ value, int isText) {
	void (*copy)(void *) = (void (*)(void *))-1; // SQLITE_TRANSIENT
	int bytes = _GoStringLen(value);
	const char *start = bytes ? _GoStringPtr(value) : "";
	if (isText) return sqlite3_bind_text(statement, i, start, bytes, copy);
	return sqlite3_bind_blob(statement, i, start, bytes, copy);
}

static void reset(void *statement) {
	sqlite3_reset(statement);
	sqlite3_clear_bindings(statement);
}
*/
import "C"

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"unsafe"

	sqlite "github.com/mattn/go-sqlite3"
)

const (
	maxRowBytes    = 16 << 20 // a larger row or value is refused
	maxCached      = 64       // statements of each connection; a further one empties the cache
	maxCachedBytes = 4 << 10  // a longer text is prepared each time
)

// A conn is a connection that runs statements through SQLite's C API. The driver only opens it, and registers
// callbacks. Its own queries would convert values by the declared type of their column, and skip all statements but the
// last.
type conn struct {
	driver *sqlite.SQLiteConn
	db     unsafe.Pointer
	meter  meter
	own    cache // the store's statements, which a user's text must not find, because it would bypass the authorizer
	users  cache
}

func connect(path string) (*conn, error) {
	opened, err := new(sqlite.SQLiteDriver).Open(path)
	if err != nil {
		return nil, err
	}
	c := &conn{driver: opened.(*sqlite.SQLiteConn), own: cache{}, users: cache{}}
	c.db = reflect.ValueOf(c.driver).Elem().FieldByName("db").UnsafePointer()
	c.meter = newMeter(c.db)
	// With these settings, a power failure leaves a prefix of the commits. Without the second, macOS does not flush
	// the disk's cache. Each connection needs them, because the last one to close makes a checkpoint.
	err = c.exec("PRAGMA synchronous = NORMAL", "PRAGMA checkpoint_fullfsync = ON", "PRAGMA fullfsync = ON")
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

func (c *conn) close() error {
	c.own.clear()
	c.users.clear()
	defer c.meter.free()
	return c.driver.Close()
}

// check turns a code into an error that matches an [sqlite.ErrNo].
func (c *conn) check(code C.int) error {
	if code == 0 || code == C.DONE {
		return nil
	}
	return failure{sqlite.ErrNo(code & 0xff), C.GoString(C.sqlite3_errmsg(c.db))}
}

// A failure is an error with SQLite's code.
type failure struct {
	code sqlite.ErrNo
	text string
}

func (f failure) Error() string { return f.text }
func (f failure) Unwrap() error { return f.code }

// A stmt is one prepared statement.
type stmt struct {
	c      *conn
	handle unsafe.Pointer
	params int
}

// A cache has prepared statements by their text.
type cache map[string]*stmt

func (m cache) clear() {
	for text, s := range m {
		s.close()
		delete(m, text)
	}
}

// take removes a statement from the cache, or returns nil.
func (m cache) take(text string) *stmt {
	if len(text) > maxCachedBytes {
		return nil
	}
	s := m[text]
	delete(m, text)
	return s
}

// keep takes over a statement, which must be the only one in its text.
func (m cache) keep(text string, s *stmt) {
	if len(text) > maxCachedBytes {
		s.close()
		return
	}
	if len(m) == maxCached {
		m.clear()
	}
	m[text] = s
}

// terminate returns a text for next. With its final zero, SQLite need not copy the rest for each statement.
func terminate(text string) (string, error) {
	if strings.Contains(text, "\x00") {
		return "", failure{sqlite.ErrError, "the SQL has a zero byte"}
	}
	return text + "\x00", nil
}

// next prepares the first statement of a terminated text. It returns nil if there are only comments and semicolons.
func (c *conn) next(text string) (_ *stmt, rest string, err error) {
	p := C.prepare(c.db, text)
	if p.statement == nil {
		return nil, "", c.check(p.code)
	}
	return &stmt{c, p.statement, int(C.sqlite3_bind_parameter_count(p.statement))}, text[p.used:], nil
}

// only prepares a text that must have exactly one statement.
func (c *conn) only(text string) (*stmt, error) {
	text, err := terminate(text)
	if err != nil {
		return nil, err
	}
	s, rest, err := c.next(text)
	if err != nil {
		return nil, err
	}
	if s != nil {
		second, _, err := c.next(rest)
		if second == nil && err == nil {
			return s, nil
		}
		second.close()
		s.close()
	}
	return nil, failure{sqlite.ErrError, "a query must have exactly one statement"}
}

// each runs one statement, and passes its rows to visit.
func (c *conn) each(m cache, text string, args []any, visit func([]any) error) (err error) {
	s := m.take(text)
	if s == nil {
		s, err = c.only(text)
	}
	if err != nil {
		return err
	}
	defer m.keep(text, s)
	return s.run(args, visit)
}

// exec runs statements of the store.
func (c *conn) exec(texts ...string) error {
	for _, text := range texts {
		err := c.each(c.own, text, nil, nil)
		if err != nil {
			return err
		}
	}
	return nil
}

// row returns the first row of a statement of the store, or nil.
func (c *conn) row(text string, args ...any) (first []any, err error) {
	err = c.each(c.own, text, args, func(row []any) error {
		first = row
		return io.EOF
	})
	if first != nil {
		return first, nil
	}
	return nil, err
}

func (s *stmt) close() {
	if s != nil {
		C.sqlite3_finalize(s.handle)
	}
}

// run runs the statement to its end, or until visit fails. visit may be nil.
func (s *stmt) run(args []any, visit func([]any) error) (err error) {
	defer C.reset(s.handle)
	if len(args) != s.params {
		return failure{sqlite.ErrRange, fmt.Sprintf("the statement needs %d arguments, and has %d", s.params, len(args))}
	}
	for i := 0; i < len(args) && err == nil; i++ {
		err = s.bind(C.int(i+1), args[i])
	}
	for err == nil {
		code := C.sqlite3_step(s.handle)
		if code != C.ROW {
			return s.c.check(code)
		}
		if visit != nil {
			err = visit(s.values())
		}
	}
	return err
}

func (s *stmt) bind(i C.int, arg any) error {
	switch v := arg.(type) {
	case nil:
		return s.c.check(C.sqlite3_bind_null(s.handle, i))
	case int64:
		return s.c.check(C.sqlite3_bind_int64(s.handle, i, C.longlong(v)))
	case float64:
		return s.c.check(C.sqlite3_bind_double(s.handle, i, C.double(v)))
	case string:
		return s.c.check(C.bindBytes(s.handle, i, v, 1))
	case []byte:
		return s.c.check(C.bindBytes(s.handle, i, string(v), 0))
	}
	return failure{sqlite.ErrRange, fmt.Sprintf("argument %d is no string, number, boolean or null", i)}
}

// values returns the current row. Each value is nil, an int64, a float64, a string or a []byte.
func (s *stmt) values() []any {
	row := make([]any, C.sqlite3_data_count(s.handle))
	for i := range C.int(len(row)) {
		switch C.sqlite3_column_type(s.handle, i) {
		case C.IS_INTEGER:
			row[i] = int64(C.sqlite3_column_int64(s.handle, i))
		case C.IS_FLOAT:
			row[i] = float64(C.sqlite3_column_double(s.handle, i))
		case C.IS_TEXT:
			text := unsafe.Pointer(C.sqlite3_column_text(s.handle, i))
			row[i] = C.GoStringN((*C.char)(text), C.sqlite3_column_bytes(s.handle, i))
		case C.IS_BLOB:
			blob := C.sqlite3_column_blob(s.handle, i)
			row[i] = C.GoBytes(blob, C.sqlite3_column_bytes(s.handle, i))
		}
	}
	return row
}
