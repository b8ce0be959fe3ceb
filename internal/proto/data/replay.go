// SPDX-License-Identifier: Apache-2.0

package data

import (
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// A daemon raises data to rules 6 as soon as updates commit. Older rules remain for the stored snapshots and updates
// that precede the raise, because each replica must pass them with the same result. A replica can also write a snapshot
// before it reaches the raise.
//
// Only this file compares the version with an old one. Other files describe the newest rules, and ask a predicate
// where older rules differ. TestRulesAsReleased has the recorded logs that freeze each difference.

// LiveRules are the oldest rules under which daemons serve data. A daemon raises older data to them by itself. The
// previous release knows them too, so that raise prevents no rollback. Newer rules wait for the operator.
const LiveRules = 6

// NeedsRaise reports whether data with these rules may only replay its log, until an update gives it LiveRules.
func NeedsRaise(rules uint64) bool { return rules < LiveRules }

// A ruleSet is a version of the rules.
type ruleSet uint64

// Rules 2 began with release 0.2.0.

func (r ruleSet) followsClock() bool     { return r >= 2 } // versions.go, clock.go
func (r ruleSet) hasReserve() bool       { return r >= 2 } // room.go
func (r ruleSet) hasSessionLease() bool  { return r >= 2 } // sessions_lease.go
func (r ruleSet) guardsRosters() bool    { return r >= 2 } // rosters.go
func (r ruleSet) hasLeases() bool        { return r >= 2 } // leases.go
func (r ruleSet) hasStore() bool         { return r >= 2 } // store.go
func (r ruleSet) endsLostClients() bool  { return r >= 2 } // Applied.Lost
func (r ruleSet) keepsFullAnswers() bool { return r >= 2 } // refusal.go; rules 1 keep the outcome Invalid

// Rules 3 began with release 0.3.0.

func (r ruleSet) hasTerm() bool             { return r >= 3 } // versions.go
func (r ruleSet) liftsToClock() bool        { return r >= 3 } // store_lift.go; rules 2 add RevisionLeap
func (r ruleSet) hasExactImports() bool     { return r >= 3 } // exact.go
func (r ruleSet) hasRevisionPerLease() bool { return r >= 3 } // clock.go; rules 2 have one revision for a tick
func (r ruleSet) tracksCompactions() bool   { return r >= 3 } // store_compact.go
func (r ruleSet) hasUsers() bool            { return r >= 3 } // store_auth.go
func (r ruleSet) protectsStore() bool       { return r >= 3 } // room_store.go, and the guard of a withdrawn port

// Rules 4 began with release 0.4.0.

func (r ruleSet) hasTimedTicks() bool     { return r >= 4 } // clock.go
func (r ruleSet) keepsLockWait() bool     { return r >= 4 } // sessions_wait.go
func (r ruleSet) hasShortLeases() bool    { return r >= 4 } // sessions_short.go
func (r ruleSet) knowsImporter() bool     { return r >= 4 } // store_import_mark.go
func (r ruleSet) hasShortRevisions() bool { return r >= 4 } // store_lift.go; older rules count microseconds
func (r ruleSet) raisesDefault() bool     { return r >= 4 } // limit.go
func (r ruleSet) hasLargeStore() bool     { return r >= 4 } // store_ceilings.go
func (r ruleSet) trimsByUpdate() bool     { return r >= 4 } // store_compact.go

// Rules 5 began with release 0.5.0.

func (r ruleSet) hasReadBound() bool    { return r >= 5 } // readbound.go
func (r ruleSet) exemptsMachines() bool { return r >= 5 } // room_machines.go

// Rules 6 began with release 0.8.0.

func (r ruleSet) hasLargeValues() bool { return r >= 6 } // large.go of package update

// Rules 7 follow release 0.8.0. Running data can lack them until the operator upgrades it.

func (r ruleSet) hasChains() bool { return r >= 7 } // client.resolve

// knowsUpdate reports whether the rules know an update. Otherwise it only takes a position.
func (r ruleSet) knowsUpdate(u *update.Parsed) bool {
	return u.Verb.NeedsRules() <= uint64(r) && (!u.HasCaller || r.hasUsers())
}

// knowsWrite reports whether the rules know the verb of a write. Otherwise they do not read its arguments.
func (r ruleSet) knowsWrite(v update.WriteVerb) bool { return v.NeedsRules() <= uint64(r) }

// acceptsWrite reports whether the rules accept a valid write.
func (r ruleSet) acceptsWrite(w *update.ParsedWrite) bool {
	return r.knowsWrite(w.Do) && (r.hasLargeValues() || len(w.Value) <= update.MaxSmallValue)
}

// upgrade applies the update VerbRules. It computes the parts of the state that the older rules lack.
func (s *State) upgrade(version ruleSet) {
	if !s.rules.hasTerm() && version.hasTerm() {
		const ofNewData = 2 // the position after the entries for the epoch and the rules
		s.recovered = s.Index() == ofNewData && s.epoch.IsRecovered()
		s.term = s.epoch.Plus(s.at) // daemons may differ in the term of rules 2
	}
	if !s.rules.raisesDefault() && version.raisesDefault() {
		s.markFirstLimit()
	}
	if !s.rules.exemptsMachines() && version.exemptsMachines() {
		s.exemptMachines()
	}
	s.rules = max(s.rules, version)
}

// markFirstLimit makes the first limit a default when rules 4 begin. So a setting of DefaultBytes differs from it.
func (s *State) markFirstLimit() {
	if s.limit == DefaultBytes {
		s.limit -= int64(FirstLimit.Voter)
	}
}

// exemptMachines measures the logs when rules 5 begin. It skips frozen logs, whose entries may differ between daemons.
func (s *State) exemptMachines() {
	for sp := range s.names.from("") {
		for o := range sp.names.from("") {
			if o.kind != update.Log || o.frozen != "" {
				continue
			}
			sp.machineBytes += o.cost()
			o.entries.From(nil, func(e btree.Entry) bool {
				sp.machineBytes += o.sizeOf(&e)
				s.meter.count()
				return true
			})
		}
	}
}

// Before rules 4, each tick moves the clock by TickTime, and the next tick can be due while one is under way.
const (
	untimedStride = tickMillis
	untimedLag    = 2 * tickMillis
)

// Before rules 4, each update removes compactedStep bytes of compacted records, and at least excessStep bytes of too
// large a history.
const (
	compactedStep = 4 << 10
	excessStep    = 4 << 20
)

// clockRevision returns the revision that the epoch and the position stand for. The store must have begun.
func (s *State) clockRevision() uint64 {
	clock := s.epoch.Plus(s.at)
	if !s.rules.hasShortRevisions() {
		return clock
	}
	return ClockRevision(s.store.revision, clock)
}

// fitsStoreUpdate reports whether the rules accept an update of the store whose arguments have a size.
func (r ruleSet) fitsStoreUpdate(u *StoreUpdate, size int) bool {
	switch {
	case !r.hasUsers() && (u.Do == StoreAuth || u.WithReads):
		return false
	case !r.hasLargeStore():
		return !u.isLarge(size)
	}
	return u.Txn.Items() <= MaxTxnItems
}

// fitsExactStep reports whether the rules accept a step of an exact import whose arguments have a size.
func (r ruleSet) fitsExactStep(size int) bool { return r.hasLargeStore() || size <= MaxStoreUpdate }

// mostStaged returns the bytes that the rules allow for a value in an exact import.
func (r ruleSet) mostStaged(isInStore bool) int {
	switch {
	case r.hasLargeValues():
		return update.MaxLogValue
	case !isInStore:
		return update.MaxSmallValue
	case !r.hasLargeStore():
		return MaxStoreValue
	}
	return MaxLargeValue
}

// isLarge reports whether the update needs rules 4 for its bytes. size is the length of its arguments.
func (u *StoreUpdate) isLarge(size int) bool {
	switch {
	case size > MaxStoreUpdate:
		return true
	case size <= MaxStoreValue:
		return false
	case u.Import != nil:
		return slices.ContainsFunc(u.Import.Keys, func(k StoredKey) bool { return len(k.Value) > MaxStoreValue })
	}
	return u.Txn.has(func(op *Op) bool { return len(op.Value) > MaxStoreValue })
}
