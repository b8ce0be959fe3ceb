// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

const zfsMagic = 0x2fc12fc1

// stableFileSystems keep the inode of a file across mounts. FAT, FUSE and network file systems may number files anew.
var stableFileSystems = []uint32{
	unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, zfsMagic,
	unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC,
}

// identityOf returns the inode and the time of birth of a file. It is empty if the file system does not keep both.
func identityOf(path string) string {
	const both = unix.STATX_INO | unix.STATX_BTIME
	var system unix.Statfs_t
	if unix.Statfs(path, &system) != nil || !slices.Contains(stableFileSystems, uint32(system.Type)) {
		return ""
	}
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, both, &s) != nil || s.Mask&both != both {
		return ""
	}
	return fmt.Sprintf("%d:%d.%09d", s.Ino, s.Btime.Sec, s.Btime.Nsec)
}
