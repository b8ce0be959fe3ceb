// SPDX-License-Identifier: Apache-2.0

// Package scratch makes temporary files that the system deletes when they are closed, also after a kill.
package scratch

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"runtime"
)

// CreateLarge returns an empty file for gigabytes, in TMPDIR. Without that variable it prefers /var/tmp, because many
// systems keep /tmp in memory.
func CreateLarge() (*os.File, error) {
	if runtime.GOOS != "windows" && os.Getenv("TMPDIR") == "" {
		f, err := Create("/var/tmp")
		if err == nil {
			return f, nil
		}
	}
	return Create(os.TempDir())
}

// createNamed creates a new file with further flags. Only its owner can open it.
func createNamed(dir string, flags int) (*os.File, error) {
	return os.OpenFile(filepath.Join(dir, ".evensong-"+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL|flags, 0o600)
}
