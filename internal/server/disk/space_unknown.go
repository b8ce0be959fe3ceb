// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !darwin && !freebsd && !windows

package disk

// diskSpace returns zero: the free space is unknown, and only a failed write shows a full disk.
func diskSpace(string) (free, size int64) { return 0, 0 }
