// SPDX-License-Identifier: Apache-2.0

// Package disklog has the stored forms and the decisions of state machines on the program's disk. It is pure: package
// replicated feeds it, and carries out its decisions. docs/protocol/disk-machines.md has the rules and invariants.
//
// Each program keeps the state in a store of its own. The daemons hold only a log of the recent operations.
//
//	mark.go         a [Mark] says which operations a store includes
//	base.go         the [Base] is the mark at which the log begins, with the settings that all programs share
//	store.go        each running program describes its store in an ephemeral entry, a [Store]
//	log.go          a [Log] is a program's view of the base, the head and the entries
//	roster.go       the [Roster] says which stores count as copies, and when it changes
//	copies.go       how many stores a trim needs, and whether an operator has chosen that
//	identities.go   which store a name of the roster has, so that a new name replaces its old one
//	terms.go        whether the log includes a store whose next operations it has dropped
//	stopping.go     which members are complete, may stop, and may be removed
//	refused.go      a refused program leaves a note for operators
//	writes.go       the transactions that change the base and the roster
//	opening.go      whether a store may follow the log, and when a log or an epoch begins
//	repair.go       whether an operator may adopt a store, or skip an operation
//	trim.go         when a store syncs, and how far the log is trimmed
//	divergence.go   which stores have other results than the rest
//	overview.go     a daemon describes the stores for operators, in an [Overview]
//	findings.go     the problems in an overview, with their remedies
//	readiness.go    when a rolling restart and a probe wait for a store
package disklog
