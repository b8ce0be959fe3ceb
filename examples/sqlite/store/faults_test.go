// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	sqlite "github.com/mattn/go-sqlite3"
)

const largest = "9223372036854775807"

// foreign returns a directory with a file that another program has made.
func foreign(t *testing.T, script string) string {
	dir := t.TempDir()
	must(t, create(dir, script))
	return dir
}

func create(dir, script string) error {
	c, err := new(sqlite.SQLiteDriver).Open(filepath.Join(dir, "db"))
	if err != nil {
		return err
	}
	_, err = c.(*sqlite.SQLiteConn).Exec(script, nil)
	return errors.Join(err, c.Close())
}

func adopt(t *testing.T, script string) *Store {
	s, err := openIn(foreign(t, script))
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

// A turn is an operation and its code.
type turn struct {
	text string
	want sqlite.ErrNo
}

// play performs operations in one transaction, and in one each, because the members divide them as they like.
func play(t *testing.T, file string, turns []turn, query, want string) {
	t.Helper()
	for _, commitsEach := range []bool{false, true} {
		s := adopt(t, file)
		for i, turn := range turns {
			got, err := s.Apply(moment, Statement{SQL: turn.text, ID: fmt.Sprint(i)})
			if err != nil || got.Refused != turn.want {
				t.Fatalf("%.200s: got the code %d and %v, want %d", turn.text, got.Refused, err, turn.want)
			}
			if commitsEach {
				must(t, s.Commit("each"))
			}
		}
		must(t, s.Commit("all"))
		expect(t, s, query, want)
	}
}

func TestQueryHasOneStatement(t *testing.T) {
	s := newStore(t)
	for range 2 { // the second time, the statements are in the cache
		for _, text := range []string{"SELECT n FROM t; -- note", "; /* note */ SELECT n FROM t;;\n"} {
			expect(t, s, text, "[[1] [2]]")
		}
		for _, text := range []string{
			"SELECT 1; SELECT 2", "SELECT 1; nonsense", "", "-- note", "SELECT 1\x00, 2", "SELECT ?",
		} {
			rows, err := s.Query(t.Context(), Statement{SQL: text})
			if err == nil {
				t.Errorf("%q has the rows %v", text, rows)
			}
		}
	}
	_, err := s.Query(t.Context(), Statement{SQL: "SELECT 1", Args: []any{1}})
	if err == nil {
		t.Error("an unused argument is accepted")
	}
}

func TestOwnValues(t *testing.T) {
	s := newStore(t)
	apply(t, s, `CREATE TABLE v (a DATE, b TIMESTAMP, c DATETIME, d BOOLEAN, e, f, g, h, i);
		INSERT INTO v VALUES ('soon', 20240131, '2024-01-31 10:00:00+02:00', 7, x'00ff', 1.5, NULL, ?, -1e999)`, "a\x00b")
	must(t, s.Commit("second"))
	expect(t, s, "SELECT * FROM v", "[[soon 20240131 2024-01-31 10:00:00+02:00 7 [0 255] 1.5 <nil> a\x00b -9e999]]")
	expect(t, s, "SELECT value FROM json_each('[4, 5]')", "[[4] [5]]")
}

func TestQueryIsBounded(t *testing.T) {
	s := newStore(t)
	_, err := s.Query(t.Context(), Statement{SQL: endless + "SELECT zeroblob(1 << 20) FROM r LIMIT 100"})
	if err == nil {
		t.Error("a result of 100 MiB is accepted")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err = s.Query(ctx, Statement{SQL: endless + "SELECT count(*) FROM r"})
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	for range maxReaders {
		expect(t, s, endless+"SELECT count(*) FROM (SELECT n FROM r LIMIT 1000)", "[[1000]]")
	}
}

func TestFunctionsInSchema(t *testing.T) {
	play(t, `CREATE TABLE o (at, month AS (strftime('%m', at))); CREATE INDEX by_day ON o (date(at));
		INSERT INTO o VALUES ('2024-01-31 10:00'); CREATE TABLE u (n); INSERT INTO u VALUES (1)`, []turn{
		{"ALTER TABLE u ADD COLUMN age", 0},
		{"INSERT INTO o VALUES (datetime(0, 'unixepoch', '+1 day')), (NULL), (''), (2460000.5)", 0},
		{"DELETE FROM o WHERE date(at) = '2024-01-31'", 0},
		{"INSERT INTO o VALUES ('NOW')", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (date())", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (strftime('%s'))", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (unixepoch('subsec'))", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (date(CAST('now' AS BLOB)))", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (date('now' || char(0)))", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (timediff('2024-01-01', 'now'))", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (time(0, 'localtime'))", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (time(0, 'utc'))", sqlite.ErrError},
		{"INSERT INTO u (n) VALUES (unixepoch('2024-01-01', 'subsec'))", 0},
		{"CREATE INDEX bad ON u (random())", sqlite.ErrError},
		{"ALTER TABLE u ADD CHECK (random() != 0)", sqlite.ErrError},
		{"ALTER TABLE u ADD CHECK (date('now') > '2000')", sqlite.ErrError},
	}, "SELECT date(at), month FROM o INDEXED BY by_day WHERE date(at) > ''", "[[1970-01-02 01] [2023-02-25 02]]")
}

func TestExhaustedSequence(t *testing.T) {
	const table = "CREATE TABLE a (id INTEGER PRIMARY KEY AUTOINCREMENT, n UNIQUE);"
	play(t, table, []turn{
		{"INSERT INTO a VALUES (NULL, 1)", 0},
		{"INSERT INTO a VALUES (" + largest + ", 2), (NULL, 3)", sqlite.ErrInterrupt},
		{"INSERT OR IGNORE INTO a VALUES (" + largest + ", 1), (NULL, 3)", sqlite.ErrFull},
		{"UPDATE sqlite_sequence SET seq = " + largest, 0},
		{"INSERT INTO a VALUES (NULL, 4)", sqlite.ErrFull},
		{"INSERT INTO a VALUES (5, 5)", 0},
	}, "SELECT n FROM a", "[[1] [5]]")

	// A lack of space has the same code, and must stay a fault of this member.
	s := adopt(t, table)
	must(t, fillDisk(s))
	outcome, err := s.Apply(moment, Statement{SQL: "INSERT INTO a VALUES (NULL, zeroblob(100000))"})
	if err == nil {
		t.Errorf("a full disk has the outcome %+v", outcome)
	}
}

func TestForeignKeys(t *testing.T) {
	play(t, "", []turn{
		{`CREATE TABLE p (id INTEGER PRIMARY KEY); CREATE TABLE c (p REFERENCES p ON DELETE CASCADE);
			CREATE TABLE d (p REFERENCES p DEFERRABLE INITIALLY DEFERRED)`, 0},
		{"INSERT INTO c VALUES (1)", sqlite.ErrConstraint},
		{"INSERT INTO d VALUES (1)", sqlite.ErrConstraint},
		{"INSERT INTO d VALUES (1); INSERT INTO p VALUES (1), (2); INSERT INTO c VALUES (1), (2)", 0},
		{"DELETE FROM p WHERE id = 1", sqlite.ErrConstraint},
		{"DROP TABLE IF EXISTS q", 0},
		{"DROP TABLE p", sqlite.ErrConstraint},
		// SQLite's usual way to change a table must not cascade.
		{"CREATE TABLE q (id INTEGER PRIMARY KEY, n); INSERT INTO q SELECT id, 0 FROM p; DROP TABLE p; " +
			"ALTER TABLE q RENAME TO p", 0},
		{"DELETE FROM p WHERE id = 2", 0},
		{"CREATE TABLE q (id INTEGER PRIMARY KEY); CREATE TABLE r (q REFERENCES q ON DELETE CASCADE)", 0},
		{"INSERT INTO q VALUES (1); INSERT INTO r VALUES (1)", 0},
		{"DROP TABLE IF EXISTS q", sqlite.ErrConstraint},
		{"INSERT INTO c VALUES (9)", sqlite.ErrConstraint},
		{"CREATE TABLE m (n REFERENCES _MARK (mark))", sqlite.ErrAuth},
		{"ALTER TABLE c ADD COLUMN n REFERENCES _requests", sqlite.ErrAuth},
	}, "SELECT c.p, d.p FROM c, d", "[[1 1]]")
}

func TestSchemaChanges(t *testing.T) {
	const file = "CREATE TABLE u (name TEXT) STRICT; INSERT INTO u VALUES ('ada'); CREATE INDEX i ON u (name); ANALYZE"
	play(t, file, []turn{
		{"ALTER TABLE u ADD COLUMN age INTEGER DEFAULT 1 CHECK (age >= 0)", 0},
		{"ALTER TABLE u ADD COLUMN bad INTEGER DEFAULT -1 CHECK (bad >= 0)", sqlite.ErrError},
		{"ALTER TABLE u ADD COLUMN day TEXT CHECK (day IS date(day))", 0},
		{"ALTER TABLE u ADD COLUMN twice INTEGER AS (2 * age) NOT NULL", 0},
		{"ALTER TABLE u ALTER COLUMN age SET NOT NULL; ALTER TABLE u ADD CONSTRAINT young CHECK (age < 200)", 0},
		{"ALTER TABLE u RENAME COLUMN name TO nick; ALTER TABLE u DROP COLUMN day; ALTER TABLE u RENAME TO v", 0},
		{"CREATE VIEW w AS SELECT * FROM v; CREATE TRIGGER g AFTER INSERT ON v BEGIN SELECT 1; END", 0},
		{"REINDEX v; DROP INDEX i; DROP TRIGGER g; CREATE TABLE x AS SELECT * FROM w; DROP VIEW w; DROP TABLE v", 0},
		{"SELECT * FROM pragma_quick_check", sqlite.ErrAuth},
		{"CREATE TABLE y AS SELECT rootpage FROM sqlite_schema", sqlite.ErrAuth},
		{"INSERT INTO sqlite_stat1 VALUES ('x', NULL, '9')", sqlite.ErrAuth},
		{"CREATE TRIGGER _MARK AFTER INSERT ON x BEGIN SELECT 1; END", sqlite.ErrAuth},
		{"DROP TABLE sqlite_stat1", sqlite.ErrAuth},
		{"SELECT " + strings.Repeat("(", 100000) + "1" + strings.Repeat(")", 100000), sqlite.ErrError},
	}, "SELECT * FROM x", "[[ada 1 2]]")
}

// The expression has so many steps that a small table does what millions of rows do.
func TestLargeSchemaChanges(t *testing.T) {
	long := "n" + strings.Repeat(" | n", 900)
	s := adopt(t, "CREATE TABLE b (n); "+endless+"INSERT INTO b SELECT n FROM r LIMIT 60000")
	for _, turn := range []turn{
		{"CREATE TABLE c AS SELECT " + long + " AS n FROM b", sqlite.ErrInterrupt},
		{"ALTER TABLE b ADD COLUMN m CHECK (" + long + ")", 0},
		{"CREATE INDEX i ON b (" + long + ")", 0},
	} {
		got := apply(t, s, turn.text)
		if got.Refused != turn.want {
			t.Errorf("%.30s: got the code %d, want %d", turn.text, got.Refused, turn.want)
		}
	}
}

// A file with which the members would stop or diverge is refused, and stays as it is.
func TestUnfitFiles(t *testing.T) {
	const edit = "; PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = "
	for script, want := range map[string]string{
		"CREATE TABLE _mark (a)":                "_mark",
		"CREATE TABLE _Requests (a)":            "_Requests",
		"CREATE TABLE a (n REFERENCES _mark)":   "_mark",
		"CREATE VIRTUAL TABLE v USING fts4 (a)": "virtual table v",
		"CREATE TABLE p (n PRIMARY KEY); CREATE TABLE c (n REFERENCES p); INSERT INTO c VALUES (1)": "foreign key",
		`CREATE TABLE "a""b" (rowid); INSERT INTO "a""b" (oid) VALUES (` + largest + ")":            "largest rowid",
		"CREATE TABLE a (n); INSERT INTO a VALUES (1); CREATE INDEX i ON a (n + 1)" + edit +
			"'CREATE INDEX i ON a (n + 2)' WHERE name = 'i'": "index i",
		"CREATE TABLE a (n)" + edit + "'CREATE TABLE a (n, m AS (random()))'": "non-deterministic",
	} {
		dir := foreign(t, script)
		for range 2 {
			s, err := openIn(dir)
			if err == nil {
				must(t, s.Close())
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", script, err, want)
			}
		}
	}
}

// An end calls a function in place of the end of a snapshot.
type end func() error

func (e end) Read([]byte) (int, error) { return 0, e() }

func TestRestoreChecks(t *testing.T) {
	source, s := newStore(t), newStore(t)
	// Restore must accept all that a store can become.
	apply(t, source, `DELETE FROM t; INSERT INTO t VALUES ('{'); CREATE TABLE c (n REFERENCES c (n));
		CREATE TABLE j (n); INSERT INTO j VALUES ('{'); ALTER TABLE j ADD COLUMN g TEXT AS (json(n))`)
	must(t, source.Commit("source"))
	var buffer bytes.Buffer
	must(t, source.Freeze()(&buffer))
	good := buffer.Bytes()
	framed := func(main []byte) []byte {
		b, _ := binary.Append(nil, binary.BigEndian, sizes{Main: int64(len(main))})
		return append(b, main...)
	}
	main := good[len(framed(nil)):]
	damaged := slices.Clone(main)
	clear(damaged[len(main)-4096:])
	isUnchanged := func() { expect(t, s, "SELECT n, mark FROM t, _mark", "[[1 first] [2 first]]") }
	for name, r := range map[string]io.Reader{
		"nothing":        bytes.NewReader(nil),
		"text":           strings.NewReader(strings.Repeat("text", 5000)),
		"negative sizes": bytes.NewReader(bytes.Repeat([]byte{0xff}, 16)),
		"empty file":     bytes.NewReader(framed(nil)),
		"no database":    bytes.NewReader(framed(make([]byte, 8192))),
		"short file":     bytes.NewReader(framed(main[:len(main)-4096])),
		"damaged page":   bytes.NewReader(framed(damaged)),
		"early end":      bytes.NewReader(good[:len(good)-1]),
		"further bytes":  bytes.NewReader(append(slices.Clone(good), 0)),
		"late error":     io.MultiReader(bytes.NewReader(good), iotest.ErrReader(io.ErrUnexpectedEOF)),
	} {
		if s.Restore(r) == nil {
			t.Fatalf("%s is accepted", name)
		}
		isUnchanged()
	}
	must(t, s.Restore(io.MultiReader(&buffer, end(func() error {
		isUnchanged()
		return io.EOF
	}))))
	expect(t, s, "SELECT n, mark FROM t, _mark", "[[{ source]]")
}
