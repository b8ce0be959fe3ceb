// SPDX-License-Identifier: Apache-2.0

// Package goruntime measures Go's runtime, and tunes it for a daemon. All its settings apply to the whole process, so
// the caller decides which ones fit: a daemon inside a user's program leaves the memory settings alone.
//
//	memory.go     the memory that the process may use, and the soft limit
//	collector.go  how often the garbage collector runs, and how much memory is live
//	procs.go      raises GOMAXPROCS while daemons run, and restores it
//	scheduler.go  measures waits for the scheduler, and adapts GOMAXPROCS to them
//	usage_*.go    the CPU time of the process
package goruntime
