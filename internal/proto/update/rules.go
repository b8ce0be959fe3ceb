// SPDX-License-Identifier: Apache-2.0

package update

// AppendRules appends an update. The updates after it follow the rules of this version.
func AppendRules(b []byte, version uint64) []byte { return AppendNumbers(b, VerbRules, version) }

// AppendRaise appends an update that raises the versions to a clock in microseconds. Daemons make this update of the
// log's own entries.
func AppendRaise(b []byte, clock uint64) []byte { return AppendNumbers(b, VerbRaise, clock) }
