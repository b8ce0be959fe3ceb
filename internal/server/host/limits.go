// SPDX-License-Identifier: Apache-2.0

package host

import (
	"math"
	"time"

	"evensong/internal/server/streams"
)

// The bounds of the host, each with the behavior at the bound.
const (
	// readBufferBytes is the buffer for one read of a client.
	readBufferBytes = 256 << 10
	// shortReadBytes is the size of a read while the refused input of all clients exceeds shares.Unread.
	shortReadBytes = 16 << 10
	// lingerTime is how long the peer of a closing connection may take to read its last bytes and to close its side.
	// Then the host cuts the connection. It reads and discards lingerBytes of further input.
	lingerTime  = time.Second
	lingerBytes = 1 << 20
	// refusedLinger connections over the session limit may linger at a time. Further ones are closed at once, and may
	// lose their answer.
	refusedLinger = 256
	// leaveTime is the limit of an orderly exit, after which the host stops anyway. Then clients have farewellTime to
	// read their last bytes.
	leaveTime    = 2 * time.Second
	farewellTime = 500 * time.Millisecond
	// acceptPause is how long the host accepts no connections after it has run out of descriptors.
	acceptPause = 50 * time.Millisecond
	// memoryPause is the pause before the next write to a client after the kernel had no memory for one.
	memoryPause = 20 * time.Millisecond
	// DefaultMaxSessions applies if Config.MaxSessions is zero.
	DefaultMaxSessions = 20000
	// descriptorsTLS is the number of descriptors of a client with TLS: its connection, and the pair of sockets to the
	// loop.
	descriptorsTLS = 3
	// spareFiles descriptors are reserved for other purposes than sessions.
	spareFiles = 64
	// DefaultTokenTimeout applies if Config.TokenTimeout is zero.
	DefaultTokenTimeout = 250 * time.Millisecond
)

// rejectQuota is the whole answer to a client over the limit: the code -3 (client-protocol 2.5).
var rejectQuota = []byte{0xfd}

// guestLimit bounds the connections at the port for daemons that have not proved what they are.
func guestLimit() int { return int(max(min(fileLimit()/8, streams.DefaultGuests), 1)) }

// SessionLimit returns how many clients may connect. n is the configured number; zero leaves it to the system.
// onStreams reserves descriptors for the guests, and as many for the ring.
func SessionLimit(n int, tls, onStreams bool) int {
	if n != 0 { // Validate refuses a negative one
		return n
	}
	return min(DefaultMaxSessions, sessionFiles(tls, onStreams))
}

// sessionFiles returns the number of sessions that the descriptor limit allows.
func sessionFiles(tls, onStreams bool) int {
	files := int(min(fileLimit(), math.MaxInt32)) - spareFiles
	if onStreams {
		files -= 2 * guestLimit()
	}
	if tls && haveEpoll {
		files /= descriptorsTLS
	}
	return max(files, 1)
}
