// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// identityOf returns the inode and the time of birth of a file. It is empty on other file systems than APFS.
func identityOf(path string) string {
	var system unix.Statfs_t
	var s unix.Stat_t
	if unix.Statfs(path, &system) != nil || unix.ByteSliceToString(system.Fstypename[:]) != "apfs" ||
		unix.Stat(path, &s) != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d.%09d", s.Ino, s.Btim.Sec, s.Btim.Nsec)
}
