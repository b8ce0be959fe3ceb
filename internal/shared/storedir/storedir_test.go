// SPDX-License-Identifier: Apache-2.0

package storedir

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestNotes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	first, err := Load(dir, "space", "db")
	if err != nil {
		t.Fatal(err)
	}
	other, err := Load(dir, "space", "other")
	if err != nil || other.ID == first.ID {
		t.Fatalf("two machines have the IDs %d and %d: %v", first.ID, other.ID, err)
	}

	// This is the stored form.
	path := filepath.Join(dir, filepath.Base(Path("", "space", "db")))
	stored := `{"Space": "space", "Machine": "db", "ID": 18446744073709551615, "History": 5, "Generation": 6,
		"Differs": [7], "Forked": "mark", "Diverged": "why", "Damaged": "how", "Conflict": 8, "Term": 9,
		"Unconfirmed": true}`
	want := Notes{"space", "db", 1<<64 - 1, 8, 9, 5, 6, []uint32{7}, "mark", true, "why", "how", nil}
	err = os.WriteFile(path, []byte(stored), 0o600)
	for range 2 {
		got, failure := Load(dir, "space", "db")
		if err != nil || failure != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v: %v, %v", got, err, failure)
		}
		err = got.Save(dir)
	}

	err = os.WriteFile(path, []byte(stored[:40]), 0o600)
	if err == nil {
		_, err = Load(dir, "space", "db")
	}
	if err == nil || !strings.Contains(err.Error(), path+" is damaged") {
		t.Errorf("a truncated file gives %v", err)
	}
}
