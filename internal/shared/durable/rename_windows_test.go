// SPDX-License-Identifier: Apache-2.0

package durable

import (
	"errors"
	"os"
	"testing"
	"time"
)

// TestRenameWaits: a rename outlasts another program that has one of the files open for a moment, but not for ever.
func TestRenameWaits(t *testing.T) {
	for _, held := range []string{"from", "to"} {
		t.Chdir(t.TempDir())
		err := errors.Join(os.WriteFile("from", []byte("new"), 0o600), os.WriteFile("to", []byte("old"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		f, err := os.Open(held)
		if err != nil {
			t.Fatal(err)
		}
		if Rename("from", "to") == nil {
			t.Fatalf("the system renames while %q is open", held)
		}
		time.AfterFunc(renameWait/20, func() { _ = f.Close() })
		err = errors.Join(Rename("from", "to"), SyncDir("."))
		b, _ := os.ReadFile("to")
		if err != nil || string(b) != "new" {
			t.Errorf("the file has %q, %v", b, err)
		}
	}
}
