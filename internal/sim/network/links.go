// SPDX-License-Identifier: Apache-2.0

package network

import "time"

const (
	// LocalTime is the shortest time between two machines. The longest is twice as long.
	LocalTime = 40 * time.Microsecond
	// SocketBytes of datagrams wait for a paused daemon. It loses the others, as with a kernel.
	SocketBytes = 208 << 10
	// diskTime is how long a write to a healthy disk takes.
	diskTime = 200 * time.Microsecond
)

// Faults are the lasting faults of a machine. The zero value has none.
type Faults struct {
	Drops   func(from, to *Machine) bool // whether a packet from or to this machine is lost; nil: none is
	Far     time.Duration                // added to the way of each packet from or to this machine
	Jitter  time.Duration                // the maximum random delay of each such packet
	In, Out Lane                         // of the packets to and from this machine
	Uplink  *Lane                        // shared by the machines of a site, for packets to other sites

	DiskFaults
}

// DiskFaults are the faults of a machine's disk. Only package rig has those after FullDisk.
type DiskFaults struct {
	SlowDisk time.Duration // added to each write
	FullDisk bool

	DiskByteTime   time.Duration // added to a sync for each byte
	NearlyFullDisk bool          // writes succeed, but the daemon measures little free space
	HungDisk       bool          // a sync waits for the end of the fault
	FailingDisk    bool          // a sync fails with EIO
}

// WriteTime returns how long a write to disk takes.
func (f *Faults) WriteTime() time.Duration { return diskTime + f.SlowDisk }

// A Lane is one direction of a machine's connection to the network. The zero Lane delays nothing.
type Lane struct {
	Delay     time.Duration
	ByteTime  time.Duration // how long one byte occupies the lane; zero: the bandwidth has no limit
	Queue     time.Duration // a packet that would wait longer is lost
	IsPoliced bool          // Queue is the depth of a token bucket, so packets pass at once or are lost
	FreeAt    time.Duration // when the queue is empty
	Offered   int           // bytes so far
	Dropped   int           // bytes that have found the queue full
}

// Pass returns how long the lane delays a packet, and whether its queue has room for it.
func (l *Lane) Pass(now time.Duration, bytes int) (took time.Duration, ok bool) {
	l.Offered += bytes
	wait := max(l.FreeAt-now, 0)
	if wait > l.Queue {
		l.Dropped += bytes
		return 0, false
	}
	wait += time.Duration(bytes) * l.ByteTime
	l.FreeAt = now + wait
	if l.IsPoliced {
		wait = 0
	}
	return wait + l.Delay, true
}

// A Link is the path from one machine to another.
type Link struct {
	Delay     time.Duration // added to the time of a local network
	HeldUntil time.Duration // the end of a stall
	last      time.Duration // when the last packet arrives
}

// Link returns the path to another machine.
func (m *Machine) Link(to *Machine) *Link {
	for len(m.links) <= to.Index {
		m.links = append(m.links, &Link{Delay: m.Net.Delay})
	}
	return m.links[to.Index]
}

// Send returns how long a packet takes that leaves now, and whether it arrives. A link keeps the order of its packets.
func (m *Machine) Send(to *Machine, bytes int) (took time.Duration, arrives bool) {
	if m.Part != to.Part || (m.Drops != nil && m.Drops(m, to)) || (to.Drops != nil && to.Drops(m, to)) {
		return 0, false
	}
	now := m.Net.Now()
	up, leaves := m.Out.Pass(now, bytes)
	down, enters := to.In.Pass(now, bytes)
	if !leaves || !enters {
		return 0, false
	}
	if m.Uplink != to.Uplink {
		const headerBytes = 28 // of IP and UDP
		wait, passes := m.Uplink.Pass(now, bytes+headerBytes)
		if !passes {
			return 0, false
		}
		up += wait
	}
	l := m.Link(to)
	local := LocalTime + time.Duration(m.Rand.Int64N(int64(LocalTime)))
	took = max(l.HeldUntil-now, 0) + local + l.Delay + up + down + m.Far + to.Far
	if jitter := max(m.Jitter, to.Jitter); jitter > 0 {
		took += time.Duration(m.Rand.Int64N(int64(jitter)))
	}
	l.last = max(l.last+1, now+took)
	return l.last - now, true
}
