// SPDX-License-Identifier: Apache-2.0

package update

import "time"

// Limits. An update that would exceed one is refused, at all daemons alike.
const (
	MaxName    = 255       // bytes of the name of a space or an object
	MaxKey     = 1 << 10   // bytes of a key
	MaxValue   = 10 << 20  // bytes of a value, or of an operation of a state machine; see also large.go
	MaxOpen    = 10000     // operations of a client without a confirmed answer; the next one ends its registration
	SpaceBytes = 256 << 20 // bytes of a space, with the costs of its entries, without its state machines
)

// MaxLogValue bounds a value in the log of a state machine. It has room for an operation in its Envelope.
const MaxLogValue = MaxValue + EnvelopeBytes

// EnvelopeBytes bounds the bytes that an Envelope adds to one operation.
const EnvelopeBytes = 1 << 10

// MaxTTL is the longest time to live: 285 years.
const MaxTTL = 9_000_000_000 * time.Second

// Limits of ephemeral entries.
const (
	MaxEphemerals = 10000 // of a client
	MaxHolders    = 90000 // clients with ephemeral entries. The table always has others to drop
)

const (
	// MinLease is the shortest lease.
	MinLease = 3 * time.Second
	// MaxLease is the longest lease.
	MaxLease = 24 * time.Hour
)

// MinShortLease is the shortest lease that a program can ask for.
const MinShortLease = time.Second

// NeedsScout reports whether a client retransmits only its newest operation after a change of the ring, and the others
// only if they turn out to be lost. That costs a round trip and a further copy of the newest one, so it pays only
// behind many bytes, and for a small one. docs/protocol/overload.md has the rule.
func NeedsScout(openBytes, newestBytes int) bool {
	return openBytes > 192<<10 && newestBytes <= min(openBytes/4, 128<<10)
}
