// SPDX-License-Identifier: Apache-2.0

// Package scratch makes temporary files that the system deletes when they are closed, also after a kill.
package scratch

import (
	"crypto/rand"
	"os"
	"path/filepath"
)

// createNamed creates a new file with further flags. Only its owner can open it.
func createNamed(dir string, flags int) (*os.File, error) {
	return os.OpenFile(filepath.Join(dir, ".evensong-"+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL|flags, 0o600)
}
