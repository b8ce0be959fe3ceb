// SPDX-License-Identifier: Apache-2.0

package backupfile

import (
	"bytes"
	"io"
	"testing"

	"evensong/internal/testing/testrelease"
)

// A backup is frozen: this source writes and reads it as release 0.8.0 does.
func TestBackupAsReleased(t *testing.T) {
	var file bytes.Buffer
	err := Write(&file, "mark", func(w io.Writer) error {
		_, err := io.WriteString(w, "rows")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewReader(bytes.NewReader(testrelease.Frozen(t, testrelease.WithLarge, "backup", file.Bytes())))
	if err != nil {
		t.Fatal(err)
	}
	rows, err := io.ReadAll(r)
	if err != nil || r.Mark != "mark" || string(rows) != "rows" {
		t.Errorf("FROZEN: the backup at %q is %q: %v", r.Mark, rows, err)
	}
}
