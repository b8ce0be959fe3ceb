// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package scratch

import "os"

// Create returns an empty file on the disk of a directory. The file loses its name before it gets any content.
func Create(dir string) (*os.File, error) {
	f, err := createNamed(dir, 0)
	if err != nil {
		return nil, err
	}
	err = os.Remove(f.Name())
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
