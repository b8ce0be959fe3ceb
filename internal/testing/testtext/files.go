// SPDX-License-Identifier: Apache-2.0

package testtext

import (
	"os"
	"path/filepath"
	"testing"
)

// ReadFile returns the content of a file, or fails t.
func ReadFile(t testing.TB, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// WriteFile writes a file, or fails t. Only its owner can read a new file, so it may hold a key or a password.
func WriteFile[T ~string | ~[]byte](t testing.TB, path string, content T) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TempFile writes a file like [WriteFile] into a new temporary folder, and returns its path.
func TempFile[T ~string | ~[]byte](t testing.TB, name string, content T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	WriteFile(t, path, content)
	return path
}
