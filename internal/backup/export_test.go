// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"io"
	"os"
	"path/filepath"
	"testing"
)

// An export removes the partial files of killed exports to its target, and no other file.
func TestPartialFiles(t *testing.T) {
	dir := t.TempDir()
	stays := map[string]bool{
		".f.partial-123": false, ".g.partial-123": true, ".f.20270101": true, ".f.partial-1.partial-2": true,
	}
	for name := range stays {
		err := os.WriteFile(filepath.Join(dir, name), nil, 0o600)
		if err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "f")
	err := WriteFile(path, func(io.Writer) error {
		return WriteFile(path, func(io.Writer) error { return nil })
	})
	if err != nil {
		t.Errorf("two exports at a time: %v", err)
	}
	for name, want := range stays {
		_, err := os.Stat(filepath.Join(dir, name))
		if (err == nil) != want {
			t.Errorf("%s should stay: %v; got %v", name, want, err)
		}
	}
}
