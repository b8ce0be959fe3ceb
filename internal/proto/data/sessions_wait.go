// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"

	"evensong/internal/proto/update"
)

// A new epoch ends all sessions at once, but a program that is cut off still counts on its lease. So the replicas begin
// each epoch with a mark, and daemons give no lease while the mark exists. A daemon removes it after the wait.
//
// The mark is a registration with a reserved id. So the rules and the snapshots of all releases keep it.

// lockWaitID is the reserved id of the mark.
const lockWaitID = 0x6c6f636b77616974 // "lockwait"

// AppendLockWait appends the update that sets the mark. AppendLeave removes it.
func AppendLockWait(b []byte) []byte { return update.AppendRegister(b, lockWaitID) }

// LockWait returns the mark, which differs in each epoch; zero: there is none.
func (s *State) LockWait() update.Registration { return s.Registration(lockWaitID) }

// SetsLockWait reports whether an update sets the mark. A client must not send it.
func SetsLockWait(update []byte) bool {
	var mark [9]byte
	return bytes.Equal(update, AppendLockWait(mark[:0]))
}

// ConcernsLockWait reports whether an update is of a kind that daemons send during the wait for earlier leases.
func ConcernsLockWait(encoded []byte) bool {
	u, err := update.Parse(encoded)
	ofWait := u.Verb == update.VerbLeave || u.Verb == update.VerbSessionLease || u.Verb == update.VerbSettle
	return (err == nil && ofWait) || SetsLockWait(encoded)
}
