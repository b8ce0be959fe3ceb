// SPDX-License-Identifier: Apache-2.0

package update

import "bytes"

// Kind is the kind of an object.
type Kind uint8

const (
	// Counter is a number.
	Counter Kind = iota + 1
	// Map has a value for each key.
	Map
	// Log is stored like a map. Programs append to it, and trim it: it has the operations of their own state machines.
	Log
)

// String is the kind as users read it.
func (k Kind) String() string { return [...]string{"", "counter", "map", "state machine"}[k] }

// A program asks for the capacity of its state machines by opening the counter CapacityName, which no update can write.
// The copy has an entry for each of the keys below, encoded like a counter.
const (
	CapacityName   = "/capacity"
	CapacityExempt = "exempt" // 1: the limit of the space does not apply
	CapacityFree   = "free"   // bytes by which the machines can grow; negative above a lowered limit
	CapacityLimit  = "limit"  // the limit that leaves them the least capacity
)

// The names of rosters begin with these.
const (
	LockPrefix  = "lock:"
	LeadPrefix  = "lead:"
	SplitPrefix = "split:"
)

// BrokenPrefix begins the key of an entry that stands in for a broken one: see WriteBreak.
const BrokenPrefix = "!broken/"

// IsRoster reports whether a map belongs to a lock, an election or a split.
func IsRoster(name string) bool { return IsRosterName([]byte(name)) }

// IsRosterName is IsRoster for a name in an update.
func IsRosterName(name []byte) bool {
	return hasHolder(name) || bytes.HasPrefix(name, []byte(SplitPrefix))
}

// HasHolder reports whether a map belongs to a lock or an election.
func HasHolder(name string) bool { return hasHolder([]byte(name)) }

func hasHolder(name []byte) bool {
	return bytes.HasPrefix(name, []byte(LockPrefix)) || bytes.HasPrefix(name, []byte(LeadPrefix))
}

// The names of the store's map.
const (
	StoreSpace = "etcd"
	StoreMap   = "keys"
)
