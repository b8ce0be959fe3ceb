// SPDX-License-Identifier: Apache-2.0

//go:build unix

package secret

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

func checkMode(path string, info fs.FileInfo) error {
	stat, mode := info.Sys().(*syscall.Stat_t), info.Mode().Perm()
	forbidden := fs.FileMode(0o077)
	if stat.Uid == 0 {
		forbidden = 0o037
	}
	if mode&forbidden == 0 {
		return nil
	}
	fix := "chmod 600 " + path
	switch {
	case int(stat.Uid) != os.Geteuid() && os.Geteuid() != 0:
		fix = share(path)
	case stat.Uid == 0 && stat.Gid != 0:
		fix = "chmod 640 " + path
	}
	return &ExposedError{path, mode, fix}
}

// howToOpen is the advice for a file that this process may not read.
func howToOpen(path string) string {
	if _, err := os.Stat(path); err != nil {
		return fmt.Sprintf("; let user %d enter the directories above the file", os.Geteuid())
	}
	return fmt.Sprintf("; to let user %d read it, run: %s", os.Geteuid(), share(path))
}

// share returns the command that opens a file to root and to the group of this process only.
func share(path string) string {
	return fmt.Sprintf("chown root:%d %s && chmod 640 %[2]s", os.Getegid(), path)
}
