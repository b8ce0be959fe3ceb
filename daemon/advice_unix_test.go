// SPDX-License-Identifier: Apache-2.0

//go:build unix

package daemon

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUnsafeRuntimeDirNamesField(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	dir := filepath.Join(os.TempDir(), "evensong-link")
	check(os.Symlink(os.TempDir(), dir))
	_, err := Start(t.Context(), Config{Name: "a", AdminSocket: true, RuntimeDir: dir})
	wantError(t, err, "other users can change", "Config.RuntimeDir")
}
