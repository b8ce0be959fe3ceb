// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package disk

import "os"

// dropCache does nothing: reads may come from the cache of the system.
func dropCache(*os.File) {}

// allocate makes a file of size bytes from one that has fewer, and takes the space for them.
func allocate(f *os.File, has, size int64) error { return fillFile(f, has, size) }
