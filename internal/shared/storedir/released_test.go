// SPDX-License-Identifier: Apache-2.0

package storedir

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"evensong/internal/testing/testrelease"
)

// The file beside a store is frozen: this source names, writes and reads it as the releases do.
func TestNotesAsReleased(t *testing.T) {
	notes := Notes{
		Space: "shop", Machine: "stock", ID: 1, History: 2, Generation: 3, Differs: []uint32{4},
		Forked: "mark", Diverged: "results", Damaged: "restore",
	}
	checkReleased(t, testrelease.WithTCP, notes)
	notes.Conflict, notes.Unconfirmed = 5, true
	notes.SetRestore(&Restore{Token: 6, Mark: "new", Replaced: "old"})
	checkReleased(t, testrelease.WithLarge, notes)
}

func checkReleased(t *testing.T, commit string, want Notes) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	path := Path(dir, want.Space, want.Machine)
	must(want.Save(dir))
	written, err := os.ReadFile(path)
	must(err)
	must(os.WriteFile(path, testrelease.Frozen(t, commit, filepath.Base(path), written), 0o600))
	got, err := Load(dir, want.Space, want.Machine)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("FROZEN: %v:\n got %+v\nwant %+v", err, got, want)
	}
}
