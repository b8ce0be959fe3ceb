// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"fmt"
	"os"

	"golang.org/x/sys/windows"
)

// identityOf returns the index of a file, which counts the reuses of its inode. It is empty on other file systems than
// NTFS. The time of birth is always zero, because a renamed file can inherit the time of the file that it replaces.
func identityOf(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	handle := windows.Handle(f.Fd())
	var system [windows.MAX_PATH + 1]uint16
	var info windows.ByHandleFileInformation
	err = windows.GetVolumeInformationByHandle(handle, nil, 0, nil, nil, nil, &system[0], uint32(len(system)))
	if err != nil || windows.UTF16ToString(system[:]) != "NTFS" ||
		windows.GetFileInformationByHandle(handle, &info) != nil {
		return ""
	}
	return fmt.Sprintf("%d:0", uint64(info.FileIndexHigh)<<32|uint64(info.FileIndexLow))
}
