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
// They guard the maps of locks (rosters.go), and add times to live (leases.go) and deletes of ranges (ranges.go).
// They add the store of etcd's clients (store.go).
//
// Rules 3 let the revision of the store follow the clock in a new epoch (store_lift.go).
// They put the term into the snapshot (versions.go), and add exact imports (exact.go).
// They end each lease in a revision of its own (clock.go), and let a compaction free its revision (store_compact.go).
// They add etcd's users and roles (store_auth.go), and keep room for a closed store (room_store.go).
//
// Rules 4 let a tick name its step and the time of a commit, for which deadlines allow (clock.go).
// They keep the mark for which locks wait (sessions_wait.go), and check an importer's right when it writes.
// They keep a lifted revision below 10^14 (store_lift.go).
// They let the default limit rise above the first one, with the same history (limit.go).
// They allow larger values and transactions in the store (store_ceilings.go).
// They let a session have a short lease (sessions_short.go).
//
// Rules 5 put a bound for read leases into the log (readbound.go).
// They exempt state machines from the limit of a space (room_machines.go).
//
// Rules 6 allow values and operations of 10 MiB outside the store (large.go of package update).
const Rules = 6

// upgrade applies that update.
func (s *State) upgrade(version uint64) {
	if s.rules < 3 && version >= 3 {
		const ofNewData = 2 // the position after the entries for the epoch and the rules
		s.recovered = s.Index() == ofNewData && s.epoch.IsRecovered()
		s.term = s.epoch.Plus(s.at) // daemons may differ in the term of rules 2
	}
	if s.rules < 4 && version >= 4 {
		s.markFirstLimit()
	}
	if s.rules < 5 && version >= 5 {
		s.exemptMachines()
	}
	s.rules = max(s.rules, version)
}

// Rules returns the version of the rules that the state follows.
func (s *State) Rules() uint64 { return s.rules }

// Known reports whether this package knows the rules of the state. If not, updates change nothing, because the result
// could differ from the state of a later release.
func (s *State) Known() bool { return s.rules <= Rules }
