// SPDX-License-Identifier: Apache-2.0

package data

// Rules is the version of the rules by which this package applies updates. A snapshot has the version of its state. A
// release that changes the meaning of an update, or adds one, has the next version. Its daemons use the new rules only
// after an update with this version (AppendRules). They send that update only when all members offer the version as a
// feature.
//
// Rules 2 let versions follow the clock (versions.go).
// They give full data a reserve for locks (room.go).
// They put the lease of sessions into the log (sessions_lease.go).
const Rules = 2

// AppendRules appends an update. The updates after it follow the rules of this version.
func AppendRules(b []byte, version uint64) []byte { return appendNumbers(b, verbRules, version) }

// Rules returns the version of the rules that the state follows.
func (s *State) Rules() uint64 { return s.rules }

// Known reports whether this package knows the rules of the state. If not, updates change nothing, because the result
// could differ from the state of a later release.
func (s *State) Known() bool { return s.rules <= Rules }
