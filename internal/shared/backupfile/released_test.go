// SPDX-License-Identifier: Apache-2.0

package backupfile

import (
	"bytes"
	"testing"

	"evensong/internal/testing/testrelease"
)

// A backup is frozen: this source writes and reads it as release 0.8.0 does.
func TestBackupAsReleased(t *testing.T) {
	released := testrelease.Frozen(t, testrelease.WithLarge, "backup", encode(t, "mark", []byte("rows")))
	mark, rows, err := decode(bytes.NewReader(released))
	if err != nil || mark != "mark" || string(rows) != "rows" {
		t.Errorf("FROZEN: the backup at %q is %q: %v", mark, rows, err)
	}
}
