// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package durable

import (
	"errors"
	"os"
)

// Rename renames a file or a directory, and replaces a file with the new name.
func Rename(from, to string) error { return os.Rename(from, to) }

// SyncDir writes the names in a directory to disk.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
