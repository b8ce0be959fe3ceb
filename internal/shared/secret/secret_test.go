// SPDX-License-Identifier: Apache-2.0

//go:build unix

package secret

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// TestModes reads each file directly, and through the two symbolic links of a Secret volume of Kubernetes.
func TestModes(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	file, link := filepath.Join(dir, "..2026", "key"), filepath.Join(dir, "key")
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("text"), 0o600),
		os.Symlink("..2026", filepath.Join(dir, "..data")), os.Symlink("..data/key", link)); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		uid, gid int
		mode     fs.FileMode
		fix      string // empty: the file is accepted
	}{
		{0, 0, 0o600, ""}, {0, 0, 0o640, ""}, {0, 4803, 0o440, ""}, {0, 4803, 0o640, ""}, {4803, 4803, 0o400, ""},
		{0, 0, 0o644, "chmod 600"}, {0, 4803, 0o444, "chmod 640"}, {0, 4803, 0o660, "chmod 640"},
		{0, 4803, 0o642, "chmod 640"}, {4803, 4803, 0o640, "chmod 600"}, {4803, 0, 0o440, "chmod 600"},
	} {
		if err := errors.Join(os.Chown(file, row.uid, row.gid), os.Chmod(file, row.mode)); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{file, link} {
			data, err := Read(path)
			exposed, refused := errors.AsType[*ExposedError](err)
			if row.fix == "" && string(data) != "text" || row.fix != "" && (!refused || exposed.Fix != row.fix+" "+path) {
				t.Errorf("%d:%d %04o: %q, %v; want advice %q", row.uid, row.gid, row.mode, data, err, row.fix)
			}
		}
	}
}

func TestLargeFileIsNotCut(t *testing.T) {
	path := testtext.TempFile(t, "tokens", make([]byte, maxSize+1))
	if _, err := Read(path); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Error(err)
	}
}
