// SPDX-License-Identifier: Apache-2.0

package update

import "evensong/internal/proto/binfmt"

// AppendRules appends an update. The updates after it follow the rules of this version.
func AppendRules(b []byte, version uint64) []byte { return AppendNumbers(b, VerbRules, version) }

// NeedsRules returns the lowest version of the rules that knows all writes of an update. A shared update must be
// well-formed.
func NeedsRules(update []byte) uint64 {
	if IsShared(update) {
		rules := uint64(1)
		for operation := range Split(nil, update) {
			rules = max(rules, NeedsRules(operation))
		}
		return rules
	}
	u, err := Parse(update)
	if err != nil {
		return 1
	}
	if u.IsLarge {
		return LargeRules
	}
	if u.Verb != VerbTransact {
		return u.Verb.NeedsRules()
	}
	rules := uint64(1)
	r := binfmt.Reader{Rest: u.Value}
	for range SkipChecks(&r) {
		var w ParsedWrite
		w.Read(&r)
		if r.Short || !w.IsValid() {
			return 1 // all rules refuse it
		}
		rules = max(rules, w.NeedsRules())
	}
	return rules
}

// AppendRaise appends an update that raises the versions to a clock in microseconds. Daemons make this update of the
// log's own entries.
func AppendRaise(b []byte, clock uint64) []byte { return AppendNumbers(b, VerbRaise, clock) }
