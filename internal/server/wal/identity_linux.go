// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Identity implements Identifier. No program can set the time of an inode's last change, so a restored file has another
// one.
func (f Folder) Identity(growing, constant string) string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	boot = bytes.TrimSpace(boot)
	if err != nil || len(boot) == 0 {
		return ""
	}
	var first, second unix.Stat_t
	if unix.Stat(f.path(growing), &first) != nil || unix.Stat(f.path(constant), &second) != nil {
		return ""
	}
	device := uint64(first.Dev) //nolint:unconvert // it has 32 bits on some processors
	mount := superblockOf(device)
	if mount == "" {
		mount = mountOf(f.path(growing))
	}
	if mount == "" {
		return ""
	}
	return fmt.Sprintf("boot %s, %s, inodes %d and %d, changed %d", boot, mount, first.Ino, second.Ino, second.Ctim.Nano())
}

// superblockOf identifies the time for which a block device stays mounted anywhere; empty: unknown. For that time,
// these file systems have a folder in sysfs, whose inode number is not used again. Unlike the ID of a mount, it stays
// the same for a restarted container, or for a service that systemd gives mounts of its own.
func superblockOf(device uint64) string {
	target, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return ""
	}
	for _, kind := range []string{"ext4", "xfs"} {
		var folder unix.Stat_t
		path := filepath.Join("/sys/fs", kind, filepath.Base(target))
		if unix.Stat(path, &folder) == nil {
			return fmt.Sprintf("%s %d", path, folder.Ino)
		}
	}
	return ""
}

// mountOf identifies the mount of a file; empty: unknown. Before Linux 6.8, a later mount can have the same ID.
func mountOf(path string) string {
	var s unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID_UNIQUE, &s)
	if err != nil || s.Mask&unix.STATX_MNT_ID_UNIQUE == 0 {
		return ""
	}
	return fmt.Sprintf("mount %d", s.Mnt_id)
}
