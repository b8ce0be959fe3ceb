// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"syscall"
	"time"

	"evensong/internal/proto/node"
)

// faults describes the faults of a machine. Only the tests of this package set them.
type faults struct {
	drops     func(from, to *daemon) bool // whether a datagram from or to this machine is lost; nil: none is
	slowDisk  time.Duration               // added to each write
	fullDisk  bool
	over      bool               // a fault that repeats has ended
	replaced  uint64             // how often the machine has got an empty disk
	far       time.Duration      // added to the way of each datagram from or to this machine
	configure func(*node.Config) // changes the configuration of the next processes; nil: none does
}

// loses reports whether a datagram between two machines is lost.
func loses(from, to *daemon) bool {
	return from.faults.drops != nil && from.faults.drops(from, to) || to.faults.drops != nil && to.faults.drops(from, to)
}

// writeTime returns how long a write to disk takes.
func (f *faults) writeTime() time.Duration { return diskTime + f.slowDisk }

// writeError returns the error of a write to disk.
func (f *faults) writeError() error {
	if f.fullDisk {
		return syscall.ENOSPC
	}
	return nil
}
