// SPDX-License-Identifier: Apache-2.0

package scratch

import (
	"os"

	"golang.org/x/sys/windows"
)

// Create returns an empty file on the disk of a directory.
func Create(dir string) (*os.File, error) {
	return createNamed(dir, windows.O_FILE_FLAG_DELETE_ON_CLOSE)
}
