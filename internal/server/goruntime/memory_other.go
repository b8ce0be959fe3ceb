// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package goruntime

import "io/fs"

// cgroupRoot is nil: there are no control groups.
func cgroupRoot() fs.FS { return nil }

// machineMemory is zero: unknown.
func machineMemory() int64 { return 0 }
