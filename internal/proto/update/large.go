// SPDX-License-Identifier: Apache-2.0

package update

import "evensong/internal/proto/binfmt"

// A value above MaxSmallValue, or an update above MaxSmallUpdate, is large. Rules before 6 refuse it as
// invalid. If an update exceeds the limit of its session or the memory of its daemon, a stand-in takes its number.

const (
	// MaxSmallValue is MaxValue and MaxLogValue for older rules.
	MaxSmallValue = 1 << 20
	// MaxSmallUpdate is MaxUpdate for older rules.
	MaxSmallUpdate = MaxSmallValue + updateFraming
)

// An Excess says why an operation has a stand-in. It is the object of a transaction, which all rules refuse.
type Excess string

// The reasons for a stand-in.
const (
	ExceedsLimit  Excess = "large"  // the limit of the session
	ExceedsMemory Excess = "memory" // the memory of the sender's daemon
)

// StandIn returns a short operation that has the number of a large one, and the outcome Invalid.
func StandIn(operation []byte, why Excess) []byte {
	b := append([]byte{byte(VerbTransact)}, operation[ClientAt:HeaderSize(operation)]...)
	return binfmt.AppendName(b, string(why))
}

// IsStandIn reports whether an update is a stand-in with this reason.
func IsStandIn(update []byte, why Excess) bool {
	_, update = SplitCaller(update)
	r := binfmt.Reader{Rest: update}
	verb, object := ReadHead(&r)
	return verb == VerbTransact && Excess(object) == why
}

// MaxValueOf returns the bytes that a value may have in an object of a kind.
func MaxValueOf(kind Kind) int {
	if kind == Log {
		return MaxLogValue
	}
	return MaxValue
}
