// SPDX-License-Identifier: Apache-2.0

package errno

import "syscall"

// native has the errors of Windows for each name. They are numbers, because the client may not import x/sys.
var native = map[syscall.Errno][]syscall.Errno{
	syscall.ENOSPC:        {39, 112},              // ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL
	syscall.EDQUOT:        {1295},                 // ERROR_DISK_QUOTA_EXCEEDED
	syscall.EIO:           {23, 1117, 1392, 1393}, // ERROR_CRC, ERROR_IO_DEVICE, ERROR_FILE_CORRUPT, ERROR_DISK_CORRUPT
	syscall.EAFNOSUPPORT:  {10047},                // from here on, the name has the prefix WSA
	syscall.EADDRINUSE:    {10048},
	syscall.EADDRNOTAVAIL: {10049},
	syscall.ENETUNREACH:   {10051},
	syscall.ENOBUFS:       {10055},
	syscall.ECONNREFUSED:  {10061},
	syscall.EHOSTUNREACH:  {10065},
}
