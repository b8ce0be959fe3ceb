// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"os"
	"testing"
	"time"
)

// TestRenameWaits: a rename outlasts another program that has one of the files open for a moment, but not for ever.
func TestRenameWaits(t *testing.T) {
	for _, held := range []string{"from", "to"} {
		dir := Folder(t.TempDir())
		must(t, os.WriteFile(dir.path("from"), []byte("new"), 0o600))
		must(t, os.WriteFile(dir.path("to"), []byte("old"), 0o600))
		f, err := os.Open(dir.path(held))
		must(t, err)
		if dir.Rename("from", "to") == nil {
			t.Fatalf("the system renames while %q is open", held)
		}
		time.AfterFunc(renameWait/20, func() { f.Close() })
		must(t, dir.Rename("from", "to"))
		if b, err := dir.Read("to"); string(b) != "new" {
			t.Errorf("the file has %q, %v", b, err)
		}
	}
}
