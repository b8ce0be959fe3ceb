// SPDX-License-Identifier: Apache-2.0

package durable

import (
	"cmp"
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// renameWait is how long a rename waits for another program to close a file. Virus scanners open each new file.
const renameWait = time.Second

// The package syscall lacks these parts of the Windows API.
const (
	replaceExisting     = 0x1
	writeThrough        = 0x8
	errSharingViolation = syscall.Errno(32)
)

var moveFileEx = syscall.NewLazyDLL("kernel32.dll").NewProc("MoveFileExW")

// Rename returns when the new name is on disk. os.Rename does not wait for that.
func Rename(from, to string) error {
	source, errFrom := syscall.UTF16PtrFromString(from)
	target, errTo := syscall.UTF16PtrFromString(to)
	err := cmp.Or(errFrom, errTo)
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	for began := time.Now(); ; time.Sleep(renameWait / 100) {
		moved, _, err := moveFileEx.Call(
			uintptr(unsafe.Pointer(source)), uintptr(unsafe.Pointer(target)), replaceExisting|writeThrough)
		if moved != 0 {
			return nil
		}
		if !isInUse(err) || time.Since(began) > renameWait {
			return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
		}
	}
}

// isInUse reports whether a rename may have failed because a file is open. An open target gives "access denied".
func isInUse(err error) bool {
	return errors.Is(err, errSharingViolation) || errors.Is(err, syscall.ERROR_ACCESS_DENIED)
}

// SyncDir flushes a directory if its file system can. Windows promises no such call, so a refusal is no error. The
// files that must survive get their names by Rename.
func SyncDir(dir string) error {
	d, err := os.OpenFile(dir, os.O_WRONLY|syscall.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err == nil {
		_, _ = d.Sync(), d.Close()
	}
	return nil
}
