// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/proto/update"
)

func TestImportAboveLimit(t *testing.T) {
	c := newStoreCluster(t)
	c.s.Apply(update.AppendLimit(nil, 1<<20))
	// load imports keys of 100 kB into each of some spaces.
	load := func(o ImportOptions, keys int, letter string, spaces ...string) error {
		file := `{"format":"evensong data 2"}` + "\n"
		for _, space := range spaces {
			file += fmt.Sprintf(`{"space":%q}`+"\n", space)
			for i := range keys {
				file += fmt.Sprintf(`{"map":"m","key":"%d","text":%q}`+"\n", i, strings.Repeat(letter, 100_000))
			}
		}
		o.Edited = true
		return Import(t.Context(), c, strings.NewReader(file), o, io.Discard)
	}
	for _, err := range []error{load(ImportOptions{}, 11, "a", "one"), load(ImportOptions{}, 6, "a", "one", "two")} {
		if status(err) != cli.ExitRefused || !strings.Contains(err.Error(), "raise DataLimit") || c.changes > 0 {
			t.Fatalf("%v, after %d changes", err, c.changes)
		}
	}
	// Entries that stay, or that take the place of others, need no room.
	for i, o := range []ImportOptions{{}, {Keep: true}, {Replace: true}} {
		err := load(o, 10, fmt.Sprint(i), "one")
		if err != nil {
			t.Errorf("%+v: %v", o, err)
		}
	}
	// Beside a closed store, each of these spaces would fit alone.
	c = newStoreCluster(t)
	c.s.Apply(update.AppendLimit(nil, 1<<20))
	c.s.Apply(update.Port{Name: "a", URL: "https://a", Guarded: true}.Append(nil))
	err := load(ImportOptions{}, 3, "a", "one", "two")
	if status(err) != cli.ExitRefused || c.changes > 0 {
		t.Errorf("%v, after %d changes", err, c.changes)
	}
}
