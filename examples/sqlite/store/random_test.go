// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"evensong/internal/testing/testseed"
)

// In these statements, @ is a table and # is a number.
var samples = strings.Split(`
CREATE TABLE IF NOT EXISTS @ (id INTEGER PRIMARY KEY AUTOINCREMENT, n REFERENCES @ ON DELETE CASCADE)
CREATE TABLE IF NOT EXISTS @ (id INTEGER PRIMARY KEY, n REFERENCES @ DEFERRABLE INITIALLY DEFERRED)
CREATE TABLE @ (id UNIQUE ON CONFLICT ROLLBACK, n REFERENCES @ (id) ON UPDATE CASCADE)
CREATE TABLE @ AS SELECT id, n FROM @
CREATE UNIQUE INDEX IF NOT EXISTS i# ON @ (date(n))
CREATE TRIGGER g# AFTER DELETE ON @ BEGIN INSERT INTO @ (id) VALUES (NULL); END
DROP TABLE IF EXISTS @
DROP INDEX IF EXISTS i#
DROP TRIGGER g#
ALTER TABLE @ RENAME TO @
ALTER TABLE @ ADD COLUMN c# DEFAULT # CHECK (c# > id)
INSERT INTO @ (id) VALUES (#)
INSERT INTO @ (id, n) VALUES (NULL, #)
REPLACE INTO @ (id, n) VALUES (#, #), (#, NULL)
UPDATE @ SET id = id + #
DELETE FROM @ WHERE id = #
UPDATE sqlite_sequence SET seq = `+largest+` - # + 1`, "\n")

func randomText(r *rand.Rand) string {
	var text strings.Builder
	for range 1 + r.IntN(3) {
		for _, c := range samples[r.IntN(len(samples))] + ";" {
			switch c {
			case '@':
				fmt.Fprint(&text, "t", r.IntN(3))
			case '#':
				fmt.Fprint(&text, 1+r.IntN(3))
			default:
				text.WriteRune(c)
			}
		}
	}
	return text.String()
}

// No operation fails a method, and no outcome depends on a member's transactions, caches or transfers.
func TestMembersAgree(t *testing.T) {
	for seed := range testseed.Of(t, 3, 200) {
		r := rand.New(rand.NewPCG(seed, 0))
		steady, restless := newStore(t), newStore(t)
		for i := range 500 {
			op := Statement{SQL: randomText(r), ID: fmt.Sprint(i)}
			want, err := steady.Apply(moment, op)
			must(t, err)
			got, err := restless.Apply(moment, op)
			if got != want || err != nil {
				t.Fatalf("%s: got %+v and %v, want %+v", op.SQL, got, err, want)
			}
			must(t, restless.Commit("each"))
			if r.IntN(10) == 0 {
				must(t, steady.Commit("some"))
			}
			if r.IntN(50) == 0 {
				var snapshot bytes.Buffer
				must(t, restless.Freeze()(&snapshot))
				must(t, restless.Restore(&snapshot))
			}
		}
		must(t, steady.Commit("last"))
		want, err := dump(steady)
		must(t, err)
		got, err := dump(restless)
		if !reflect.DeepEqual(got, want) || err != nil {
			t.Fatalf("got %v and %v, want %v", got, err, want)
		}
	}
}
