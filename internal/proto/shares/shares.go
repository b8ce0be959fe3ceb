// SPDX-License-Identifier: Apache-2.0

// Package shares is the table of all bounds that follow the memory of a daemon. docs/protocol/memory.md has the same
// rows, and says what happens at each bound.
//
// The shares add up to more than the memory, because no daemon fills them all at once. The levels guard their sum.
package shares

import "math"

const (
	mib = 1 << 20

	// Usual is the memory from which the shares of native clients are at their largest. It also stands for a memory of
	// unknown size.
	Usual = 2 << 30
)

// A Share is a fraction of the memory of a daemon, within bounds.
type Share struct {
	parts, whole int64
	least, most  int64 // in bytes; zero: no such bound
}

// The shares of native clients. The least sizes hold a few large messages or values.
var (
	// Queues is for the deliveries that wait for all clients.
	Queues = Share{1, 4, mib, 512 * mib}
	// Input is for the messages that wait for the token.
	Input = Share{1, 32, mib, 64 * mib}
	// Unread is for the input that the shell has read, and the node has not taken.
	Unread = Share{1, 32, mib, 64 * mib}
	// Streams is for the datagrams that wait for the streams to other daemons.
	Streams = Share{1, 32, mib, 64 * mib}
	// Unfinished is for the messages that have arrived in part.
	Unfinished = Share{1, 8, mib, 256 * mib}
	// Copies is for the records of the copies that programs keep.
	Copies = Share{1, 8, 16 * mib, 0}
	// Changes is for the frames that one batch of updates makes for those copies.
	Changes = Share{1, 32, 4 * mib, 64 * mib}
	// Update is the largest update that a daemon accepts. Its logs and queues hold several of them at a time.
	Update = Share{1, 48, 2 * mib, 0}
	// Export is for the replaced entries that an export keeps above the level Shortage.
	Export = Share{1, 32, 4 * mib, 0}
)

// The shares of the clients of etcd's port and of HTTP. Package budget reserves all but Watchers and Spans. Their least
// sizes are the shares of 192 MiB.
var (
	// Overhead is for connections, calls and streams.
	Overhead = Share{3, 16, 36 * mib, 0}
	// Requests is for requests, at their decoded size.
	Requests = Share{3, 64, 9 * mib, 0}
	// Small is for short answers and events.
	Small = Share{3, 64, 9 * mib, 0}
	// Large is for long answers and events, together with Overhead.
	Large = Share{21, 64, 63 * mib, 0}
	// Answers is the part of Large for answers. It exceeds Data, so a client can list a full store.
	Answers = Share{17, 64, 51 * mib, 0}
	// Watchers is for the records of all watchers.
	Watchers = Share{1, 32, mib, 64 * mib}
	// Spans is for the events of large revisions that one connection has not read.
	Spans = Share{1, 16, 0, 0}
)

// The shares of the replicated data.
var (
	// Data is the size of the data that a daemon can work with. The daemon also has old versions of them, and garbage.
	Data = Share{1, 4, 0, 0}
	// Embedded replaces Data in the default limit of a daemon inside a program, which also has its copies of the data.
	Embedded = Share{1, 8, 0, 0}
	// Backlog is for the updates that wait while a daemon copies the data.
	Backlog = Share{1, 4, 0, 0}
	// Log is for the updates after a small snapshot.
	Log = Share{1, 8, 0, 0}
	// Garbage is for the garbage beside a small heap.
	Garbage = Share{1, 16, 0, 32 * mib}
)

// The levels of the memory in use, in rising order.
var (
	// Pressure makes the daemon free old data, and shrinks Input and Unfinished.
	Pressure = Share{3, 5, 0, 0}
	// Shortage ends costly exports.
	Shortage = Share{7, 10, 0, 0}
	// Crowded shrinks Queues as far as the memory in use requires.
	Crowded = Share{3, 4, 0, 0}
	// Outgrown makes the daemon give up its data, if they alone reach it.
	Outgrown = Share{3, 4, 0, 0}
	// NoAnswers makes long answers wait. The runtime's soft limit lies between this level and the next.
	NoAnswers = Share{49, 64, 147 * mib, 0}
	// NoEvents makes long events wait, and refuses streams.
	NoEvents = Share{13, 16, 156 * mib, 0}
	// NoMessage also stops a long message that is the only one.
	NoMessage = Share{27, 32, 162 * mib, 0}
	// Loading is the most that a daemon may use while it loads data.
	Loading = Share{7, 8, 0, 0}
)

// IsKnown reports whether a daemon knows its memory. Zero and math.MaxInt64 stand for an unknown size.
func IsKnown(memory int64) bool { return memory > 0 && memory < math.MaxInt64 }

// Assumed returns the memory, or Usual if it is unknown.
func Assumed(memory int64) int64 {
	if IsKnown(memory) {
		return memory
	}
	return Usual
}

// Of returns the bytes of the share, for a daemon with this memory.
func (s Share) Of(memory int64) int64 {
	bytes := max(Assumed(memory)/s.whole*s.parts, s.least)
	if s.most != 0 {
		return min(bytes, s.most)
	}
	return bytes
}

// Int is Of, limited to the range of an int.
func (s Share) Int(memory int64) int { return int(min(s.Of(memory), math.MaxInt)) }

// Needs returns the memory at which the share reaches a size. It ignores the bounds of the share.
func (s Share) Needs(bytes int64) int64 { return (bytes + s.parts - 1) / s.parts * s.whole }
