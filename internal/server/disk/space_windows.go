// SPDX-License-Identifier: Apache-2.0

package disk

import "golang.org/x/sys/windows"

// diskSpace returns the bytes that the user may still write to the volume of a directory, and its size; zero: unknown.
func diskSpace(dir string) (free, size int64) {
	var available, total uint64
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil || windows.GetDiskFreeSpaceEx(path, &available, &total, nil) != nil {
		return 0, 0
	}
	return int64(available), int64(total)
}
