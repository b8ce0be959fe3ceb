// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !darwin && !windows

package statedir

// identityOf is empty, so a daemon on this system does not notice that its files are copies.
func identityOf(string) string { return "" }
