// SPDX-License-Identifier: Apache-2.0

// Package budget bounds the memory that a daemon spends on the clients of its ports for etcd and HTTP. A caller
// reserves memory before it uses it. Package shares has the sizes.
//
// The budget has four parts, so that no kind of use can starve another:
//
//	part       holds                                   when it is full
//	overhead   connections, calls and streams          further ones are refused
//	requests   requests, at their decoded size         they wait
//	small      answers and events up to smallBytes     they use free room of "large", or wait
//	large      larger answers and events               they wait, events first
//
// Each connection has an Account, which can take only a fraction of each part. So a client that does not read soon
// waits for itself. If many such clients fill a part, and other clients wait, the budget closes them: see sweep.go.
// The large part shrinks while the rest of the daemon needs more memory than usual: see pressure.go.
//
// All methods may be called concurrently, but those of one Hold must not.
package budget

import (
	"fmt"
	"math"
	"sync"

	"evensong/internal/proto/shares"
)

const (
	// smallBytes has room for a value of etcd's default size, and for a page of keys.
	smallBytes = 2 << 20
	// mostBytes bounds any message, because gRPC has 32 bits for its length.
	mostBytes = math.MaxInt32
)

// Kind is the purpose of a reservation.
type Kind uint8

// The kinds.
const (
	// Request is a message of a client, from its first byte until its call ends.
	Request Kind = iota
	// Answer is a message for a client that can wait for its turn.
	Answer
	// Event is a message for a client that must not wait for slow clients.
	Event
)

// part is a part of the budget for which callers can wait.
type part uint8

const (
	requests part = iota
	small
	large
	parts
)

// A Budget is the memory for the clients of one daemon.
type Budget struct {
	memory       int64 // of the daemon
	mostOverhead int64

	mu       sync.Mutex
	overhead int64
	pools    [parts]pool
	accounts map[*Account]struct{} // the open connections
	sweeping bool
	rounds   int   // counts the rounds of all sweeps
	others   int64 // bytes that the process uses beside the budget: see pressure.go
	short    chan struct{}
}

// New returns the budget for a daemon's memory, in bytes. Zero and math.MaxInt64 stand for an unknown size.
func New(memory int64) *Budget {
	b := &Budget{memory: shares.Assumed(memory), accounts: map[*Account]struct{}{}}
	b.short = make(chan struct{}, 1)
	b.mostOverhead = shares.Overhead.Of(memory)
	b.pools[requests].size = shares.Requests.Of(memory)
	b.pools[small].size = shares.Small.Of(memory)
	return b
}

// most returns the limit of the large part for a kind.
func (b *Budget) most(kind Kind) int64 {
	most := shares.Large.Of(b.memory) - b.overhead
	if kind == Answer {
		return min(most, shares.Answers.Of(b.memory))
	}
	return most
}

// Memory returns the memory of the daemon.
func (b *Budget) Memory() int64 { return b.memory }

// Used returns the bytes that are reserved.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used()
}

func (b *Budget) used() int64 {
	return b.overhead + b.pools[requests].used + b.pools[small].used + b.pools[large].used
}

// A TooLargeError says that a message would not fit even if it were the only one.
type TooLargeError struct {
	Bytes  int64 // the memory that the message needs
	Most   int64 // the memory that one message can get
	Memory int64 // the memory of the daemon
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("it needs %d MiB, but this daemon with %d MiB of memory has %d MiB for one message",
		(e.Bytes+1<<20-1)>>20, e.Memory>>20, e.Most>>20)
}

// tooLarge returns the error for a large message that can never fit, and nil for any other.
func (b *Budget) tooLarge(kind Kind, bytes int64) error {
	most := min(b.most(kind), mostBytes)
	if bytes <= most {
		return nil
	}
	return &TooLargeError{Bytes: bytes, Most: most, Memory: b.memory}
}
