// SPDX-License-Identifier: Apache-2.0

package data

// Rules is the version of the rules by which this package applies updates. A snapshot has the version of its state. A
// release that changes the meaning of an update, or adds one, has the next version. Its daemons use the new rules only
// after an update with this version (AppendRules). They send that update only when all members know the version.
// replay.go has the differences between the versions.
const Rules = 7

// Rules returns the version of the rules that the state follows.
func (s *State) Rules() uint64 { return uint64(s.rules) }

// Chains reports whether the rules know chained swaps: see [update.Chained].
func (s *State) Chains() bool { return s.rules.hasChains() }

// Known reports whether this package knows the rules of the state. If not, updates change nothing, because the result
// could differ from the state of a later release.
func (s *State) Known() bool { return s.rules <= Rules }
