// SPDX-License-Identifier: Apache-2.0

//go:build darwin || freebsd

package disk

import "golang.org/x/sys/unix"

// diskSpace returns the bytes that a user may still write to the disk of a directory, and its size; zero: unknown.
func diskSpace(dir string) (free, size int64) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return 0, 0
	}
	return max(int64(s.Bavail), 0) * int64(s.Bsize), int64(s.Blocks) * int64(s.Bsize)
}
