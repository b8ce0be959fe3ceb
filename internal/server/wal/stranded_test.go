// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// An operator can list the intact updates after a damaged record.
func TestUpdatesAfterDamage(t *testing.T) {
	dir := t.TempDir()
	l, _, err := Open(Folder(dir), 1)
	must(t, err)
	for i, encoded := range []string{"first", "second", "third", "fourth"} {
		entries := slices.Values([][]byte{[]byte("\x00" + encoded)})
		must(t, l.Write(&replica.Change{Epoch: 2, From: update.Position(i), Entries: entries}))
	}
	l.Close()
	path := filepath.Join(dir, segment{first: 1}.name())
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, bytes.Replace(b, []byte("second"), []byte("SECOND"), 1), 0o600)
	}
	must(t, err)
	list, err := ReadDropped(Folder(dir))
	if err != nil || len(list) != 2 || string(list[0].Bytes) != "third" || list[1].Position != 3 {
		t.Errorf("got %+v, %v; want the third and the fourth update", list, err)
	}
}
