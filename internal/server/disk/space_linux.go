// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// diskSpace returns the bytes that a user may still write to the disk of a directory, and its size; zero: unknown.
func diskSpace(dir string) (free, size int64) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	if err != nil {
		return 0, 0
	}
	return spaceOf(&s)
}

// spaceOf converts blocks to bytes. Bsize is only the preferred size of a write, which is far larger on virtiofs.
func spaceOf(s *unix.Statfs_t) (free, size int64) {
	block := int64(cmp.Or(s.Frsize, s.Bsize)) //nolint:unconvert // the fields have 32 bits on some systems
	return max(int64(s.Bavail), 0) * block, int64(s.Blocks) * block
}
