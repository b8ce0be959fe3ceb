// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package wal

import (
	"errors"
	"os"
)

func rename(from, to string) error { return os.Rename(from, to) }

func syncNames(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
