// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

// runService does nothing: the service managers of this system start ordinary processes.
func runService([]string) (code int, ok bool) { return 0, false }
