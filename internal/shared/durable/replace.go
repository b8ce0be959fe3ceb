// SPDX-License-Identifier: Apache-2.0

package durable

import (
	"cmp"
	"os"
)

// Replace writes and syncs the file next, and renames it to path. At every moment, path has either its old content or
// all of the new one. Call SyncDir afterwards if the new content must survive a power failure.
func Replace(path, next string, mode os.FileMode, write func(*os.File) error) error {
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	err = cmp.Or(write(f), f.Sync(), f.Close())
	if err == nil {
		err = Rename(next, path)
	}
	if err != nil {
		_ = os.Remove(next) // it may fill the disk
	}
	return err
}
