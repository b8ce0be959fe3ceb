// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync/atomic"
	"time"

	"evensong/internal/server/seal"
	"evensong/internal/server/statedir"
	"evensong/internal/server/transport"
)

// Stats counts the operations of a host. Any goroutine may read it at any time. Counters only grow unless their comment
// says otherwise.
type Stats struct {
	// Transport counts datagrams. It is nil until Start returns, and never changes afterwards.
	Transport *transport.Stats
	// Sealing counts the results of opening datagrams, if daemons seal them.
	Sealing seal.Stats
	// StateDir counts the writes of ring sequence numbers.
	StateDir statedir.Stats

	Wakeups atomic.Uint64 // how often the loop was woken from sleep

	Accepts         atomic.Uint64 // accepted connections, including refused ones
	RejectsSessions atomic.Uint64 // connections refused because MaxSessions exist
	RejectsFiles    atomic.Uint64 // connections refused because the process ran out of descriptors
	Sessions        atomic.Int64  // open sessions; can decrease
	Closing         atomic.Int64  // closing connections; can decrease
	ClosesCut       atomic.Uint64 // connections closed before all their bytes were written

	TLSHandshakes  atomic.Uint64 // begun with clients
	TLSFailures    atomic.Uint64 // failed ones
	TLSConnections atomic.Int64  // present connections of clients with TLS; can decrease

	ClientReads, ClientWrites     atomic.Uint64 // system calls (the portable loop: operations)
	ClientBytesIn, ClientBytesOut atomic.Uint64
	// sessions not read, because the machine accepts no input; can decrease
	ClientsPaused              atomic.Int64
	ClientsBlocked             atomic.Int64           // sessions with a peer that does not read at present; can decrease
	DataWrites                 atomic.Uint64          // of replicated data, to disk
	DataWriteTime              atomic.Int64           // that they took
	DataRepairs                atomic.Uint64          // of damaged files in the state directory
	DataError                  atomic.Pointer[string] // of the last write of replicated data; nil: it succeeded
	NotesSuppressed, NotesLost atomic.Uint64          // log lines omitted by the rate limit; lost in a slow log
	longestStall, stalls       atomic.Int64
}

// Stalls is how often the process got no processor time for longer than half the token timeout.
func (s *Stats) Stalls() int64 { return s.stalls.Load() }

// LongestStall is the longest time for which the process got no processor time, or zero if there was none.
func (s *Stats) LongestStall() time.Duration { return time.Duration(s.longestStall.Load()) }
