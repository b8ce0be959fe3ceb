// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// dropCache removes a file from the page cache. If that fails, reads come from the cache.
func dropCache(f *os.File) { unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

// allocate makes a file of size bytes from one that has fewer, and takes the space for them.
func allocate(f *os.File, has, size int64) error {
	err := unix.Fallocate(int(f.Fd()), 0, 0, size)
	if errors.Is(err, errors.ErrUnsupported) {
		return fillFile(f, has, size)
	}
	return err
}
