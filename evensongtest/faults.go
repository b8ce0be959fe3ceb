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
	over      bool                // a fault that repeats has ended
	replaced  uint64              // how often the machine has got an empty disk
	far       time.Duration       // added to the way of each datagram from or to this machine
	jitter    time.Duration       // the maximum random delay of each such datagram
	in, out   lane                // of the datagrams to and from this machine
	uplink    *lane               // shared by the machines of a site, for datagrams to other sites
	configure func(*node.Config)  // changes the configuration of the next processes; nil: none does
	observe   func(*node.Effects) // sees the effects of each input before the network does; nil: none does
}

// A lane is one direction of a machine's connection to the network. The zero lane delays nothing.
type lane struct {
	delay     time.Duration
	byteTime  time.Duration // how long one byte occupies the lane; zero: the bandwidth has no limit
	queue     time.Duration // a datagram that would wait longer is lost
	isPoliced bool          // queue is the depth of a token bucket, so datagrams pass at once or are lost
	freeAt    time.Duration // when the queue is empty
	offered   int           // bytes so far
	dropped   int           // bytes that have found the queue full
}

// pass returns how long the lane delays a datagram, and whether its queue has room for it.
func (l *lane) pass(now time.Duration, bytes int) (took time.Duration, ok bool) {
	l.offered += bytes
	wait := max(l.freeAt-now, 0)
	if wait > l.queue {
		l.dropped += bytes
		return 0, false
	}
	wait += time.Duration(bytes) * l.byteTime
	l.freeAt = now + wait
	if l.isPoliced {
		wait = 0
	}
	return wait + l.delay, true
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
