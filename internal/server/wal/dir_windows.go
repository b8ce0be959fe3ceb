// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"cmp"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// renameWait is how long a rename waits for another program to close a file. Virus scanners open each new file.
const renameWait = time.Second

// rename returns when the new name is on disk. os.Rename does not wait for that.
func rename(from, to string) error {
	source, errFrom := windows.UTF16PtrFromString(from)
	target, errTo := windows.UTF16PtrFromString(to)
	if err := cmp.Or(errFrom, errTo); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	for began := time.Now(); ; time.Sleep(renameWait / 100) {
		err := windows.MoveFileEx(source, target, windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
		if err == nil {
			return nil
		}
		if !isInUse(err) || time.Since(began) > renameWait {
			return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
		}
	}
}

// isInUse reports whether a rename may have failed because a file is open. An open target gives "access denied".
func isInUse(err error) bool {
	return errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
}

// syncNames flushes a directory if its file system can. Windows promises no such call, so a refusal is no error. The
// files that must survive get their names by rename.
func syncNames(dir string) error {
	if d, err := os.OpenFile(dir, os.O_WRONLY|windows.O_FILE_FLAG_BACKUP_SEMANTICS, 0); err == nil {
		d.Sync()
		d.Close()
	}
	return nil
}
