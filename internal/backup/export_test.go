// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// An export removes the partial files of killed exports to its target, and no other file.
func TestPartialFiles(t *testing.T) {
	dir := t.TempDir()
	stays := map[string]bool{
		".f.partial-123": false, ".g.partial-123": true, ".f.20270101": true, ".f.partial-1.partial-2": true,
	}
	for name := range stays {
		path, then := filepath.Join(dir, name), time.Now().Add(-2*abandonedAfter)
		err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, then, then))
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

// An export keeps a link without a target, and explains a file that it cannot replace.
func TestUnusableTargets(t *testing.T) {
	dir := t.TempDir()
	link, occupied := filepath.Join(dir, "link"), filepath.Join(dir, "occupied")
	if err := errors.Join(os.Symlink("missing", link), os.Mkdir(occupied, 0o700)); err != nil {
		t.Skip(err)
	}
	for path, want := range map[string]string{link: "which does not exist", occupied: "if the file is mounted"} {
		err := WriteFile(path, func(io.Writer) error { return nil })
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v; want %q", path, err, want)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) != 2 {
		t.Errorf("the directory has %v", left)
	}
}
