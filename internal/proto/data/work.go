// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// Work estimates the time that an update takes, as a number of keys that it checks or writes. A tick, an exact import,
// an upgrade, a trim or the delete of a range can touch any number, and counts as more than any other update.
func Work(encoded []byte) int {
	const unbounded = update.MaxChecks + update.MaxWrites + 1
	_, encoded = update.SplitCaller(encoded)
	if len(encoded) > 0 && update.Verb(encoded[0]).IsUnbounded() {
		return unbounded
	}
	if len(encoded) == 0 || (update.Verb(encoded[0]) != update.VerbTransact &&
		update.Verb(encoded[0]) != update.VerbStore) {
		return 1
	}
	r := binfmt.Reader{Rest: encoded}
	if v, _ := update.ReadHead(&r); v == update.VerbStore {
		work, isShort := storeWork(r.Rest)
		if !isShort {
			return unbounded
		}
		return work
	}
	ahead := r
	checks, writes := ahead.Uint16(), update.SkipChecks(&r)
	if writes == 1 && bytes.HasPrefix(r.Rest, []byte{byte(update.WriteAppend)}) { // a state machine's operation
		return int(checks) + 1
	}
	for range min(writes, update.MaxWrites) {
		var w update.ParsedWrite
		w.Read(&r)
		if w.IsUnbounded() {
			return unbounded
		}
	}
	return max(int(checks)+int(writes), 1)
}
