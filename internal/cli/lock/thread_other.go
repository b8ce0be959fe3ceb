// SPDX-License-Identifier: Apache-2.0

//go:build unix && !linux

package lock

import "syscall"

// endWithThread does nothing: only Linux can end a command with the program that has started it.
func endWithThread(*syscall.SysProcAttr) {}
