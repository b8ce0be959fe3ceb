// SPDX-License-Identifier: Apache-2.0

//go:build bars

// These tests measure state machines on the program's disk with real processes, and fail if a figure misses its bar.
// They need Linux, cgo, 13 GiB of disk space and some minutes each, so a build tag keeps them out of other runs.
// bench/README.md has the commands.
package disk
