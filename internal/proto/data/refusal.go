// SPDX-License-Identifier: Apache-2.0

package data

import "evensong/internal/proto/update"

// While the disks of the voters are nearly full, a daemon sends a refusal in place of each operation that needs room.
// The refusal takes the number of the operation, so that this one cannot take effect later. It is a cancel with an
// impossible object, which rules 1 answer with Invalid. Its client gets Full by all rules.

const refusalText = "the disks of the daemons are full; delete keys that are not needed, or free space on the disks"

// WithoutRoom returns a refusal if an update needs room, and otherwise the update. Deletes need none, and neither do
// locks and elections.
func WithoutRoom(encoded []byte) []byte {
	u, err := update.Parse(encoded)
	var store StoreUpdate
	if u.Verb == update.VerbStore {
		store, _ = parseStoreUpdate(u.Value)
	}
	var exact ExactStep
	if u.Verb == update.VerbExact {
		exact, _ = ParseExactStep(u.Value)
	}
	switch {
	case err != nil:
		return encoded
	case store.needsRoom(), exact.needsRoom(), u.Verb == update.VerbAdd, u.Verb == update.VerbPut,
		u.Verb == update.VerbSwap, u.Verb == update.VerbTransact && !coordinates(&u):
		return u.AppendRefusal(nil)
	}
	return encoded
}

// explainRefusal changes the answer to the last operation of a client, and returns it.
func (s *State) explainRefusal(c *client) Answer {
	k := &c.answers[len(c.answers)-1]
	k.refused = true
	if s.rules.keepsFullAnswers() {
		k.outcome = update.Full
	}
	return c.answer(c.last)
}
