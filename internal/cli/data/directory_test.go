// SPDX-License-Identifier: Apache-2.0

package data

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImportOfDirectory(t *testing.T) {
	dir := t.TempDir()
	if !strings.Contains(DirectoryError(dir).Error(), "export --all --dir") {
		t.Error(DirectoryError(dir))
	}
	db := filepath.Join(dir, "member", "snap", "db")
	err := errors.Join(os.MkdirAll(filepath.Dir(db), 0o700), os.WriteFile(db, nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, filepath.Join(dir, "member"), filepath.Dir(db)} {
		if !strings.HasSuffix(DirectoryError(path).Error(), "import "+db) {
			t.Error(DirectoryError(path))
		}
	}
}
