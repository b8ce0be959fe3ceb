// SPDX-License-Identifier: Apache-2.0

package update

import "fmt"

// Outcome says how an operation has ended.
type Outcome uint8

const (
	// Done: the operation took effect.
	Done Outcome = iota + 1
	// Conflict: a condition of the operation did not hold. It changed nothing.
	Conflict
	// Full: the space has no room, or all spaces together have none. The operation changed nothing.
	Full
	// WrongKind: the object is of another kind. The operation changed nothing.
	WrongKind
	// Frozen: the object failed at an earlier update, at all daemons alike. It takes no more operations.
	Frozen
	// Canceled: the client gave the operation up before it took effect.
	Canceled
	// Invalid: the update is malformed, or exceeds a limit.
	Invalid
	// Gone: there is no such registration, or it ended because of MaxOpen. How open operations of this client ended is
	// unknown forever. The client registers again.
	Gone
	// Early: an earlier operation of the client is missing. The client sends all open ones again, in order.
	Early
	// TooManyEphemerals: the client has MaxEphemerals ephemeral entries, or MaxHolders clients have some. The operation
	// changed nothing.
	TooManyEphemerals
	// Refused: the operation would disturb a lock or a state machine, or etcd's roles forbid it. It changed nothing.
	Refused
)

var outcomes = [...]string{"", "done", "conflict", "full", "wrong kind", "frozen", "canceled", "invalid", "gone",
	"early",
	"too many ephemeral entries", "refused"}

// String is the outcome as operators read it.
func (o Outcome) String() string {
	if int(o) >= len(outcomes) {
		return fmt.Sprintf("outcome %d", uint8(o))
	}
	return outcomes[o]
}
