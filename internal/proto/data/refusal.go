// SPDX-License-Identifier: Apache-2.0

package data

import "evensong/internal/proto/binfmt"

// While the disks of the voters are nearly full, a daemon sends a refusal in place of each operation that needs room.
// The refusal takes the number of the operation, so that this one cannot take effect later. It is a cancel with an
// impossible object, which rules 1 answer with Invalid. Its client gets Full by all rules.

const (
	refusalObject = "/"
	refusalText   = "the disks of the daemons are full; delete keys that are not needed, or free space on the disks"
)

// WithoutRoom returns a refusal if an update needs room, and otherwise the update. Deletes need none, and neither do
// locks and elections.
func WithoutRoom(update []byte) []byte {
	u, err := parse(update)
	var store StoreUpdate
	if u.verb == verbStore {
		store, _ = parseStoreUpdate(u.value)
	}
	var exact ExactStep
	if u.verb == verbExact {
		exact, _ = ParseExactStep(u.value)
	}
	switch {
	case err != nil:
		return update
	case store.needsRoom(), exact.needsRoom(), u.verb == verbAdd, u.verb == verbPut, u.verb == verbSwap, u.verb == verbTransact && !u.coordinates():
		b := appendNumbers(nil, verbCancel, uint64(u.client), u.number, u.confirmed)
		return binfmt.AppendName(binfmt.AppendName(b, string(u.space)), refusalObject)
	}
	return update
}

// explainRefusal changes the answer to the last operation of a client, and returns it.
func (s *State) explainRefusal(c *client) Answer {
	k := &c.answers[len(c.answers)-1]
	k.refused = true
	if s.rules >= 2 {
		k.outcome = Full
	}
	return c.answer(c.last)
}
