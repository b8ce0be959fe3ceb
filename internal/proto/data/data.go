// SPDX-License-Identifier: Apache-2.0

// Package data has the state of the replicated data: spaces with counters, maps and logs, and a table of clients. All
// daemons apply the same committed updates in the same order, and have the same state at each position.
//
// A client registers with an update, and numbers its operations. The table keeps its last number and the answers that
// it has not confirmed. So an operation counts once, however often the client sends it, and the answer to it is
// certain.
//
//	data.go      applies updates             work.go                   the cost of an update
//	change.go    operations on one object    objects.go                counters, maps and logs
//	transact.go  transactions                keys.go                   names in order
//	clients.go   the table of clients        snapshot.go, restore.go   the whole state as bytes
//	sessions.go  entries of a session        read.go, view.go          reads of daemons and programs
//	rules.go     versions of the rules       sum.go                    finds replicas that differ
//	versions.go  versions follow the clock   room.go, invariants.go    the reserve of full data; checks for tests
//	limit.go     the limit of all data       refusal.go, describe.go   full disks; updates for operators
//	preload.go   loads entries before their updates
//	replay.go    how older rules differ, for stored logs and snapshots
//	locks.go     counts locks for metrics    rosters.go                the rule for the maps of locks
//	ranges.go    deletes ranges of keys      leases.go, clock.go       entries with a time to live
//	exact*.go    imports that replace a space
//	run.go       consecutive puts            transact_puts.go          transactions without undo
//	sessions_short.go  sessions with a short lease
//	store*.go    the map of etcd's clients, with its history
//	room_machines.go   the capacity of state machines
//	disklogs.go        lists the disk machines for operators
package data

import (
	"math"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// Limits of the whole state. Package update has those of one update, client or space.
const (
	DefaultBytes = 512 << 20 // bytes of all spaces together, until an update sets another limit

	// A further client ends the registration whose last operation is the oldest.
	MaxClients = 100000
	MaxAnswers = 2000000 // of all clients, without confirmation
)

// Costs of names and entries beside their bytes. With them, many small entries cannot exceed the memory limits.
const (
	entryCost  = 64
	objectCost = 256
	spaceCost  = 512
)

// Answer is the answer to an operation of a client.
type Answer struct {
	Outcome update.Outcome
	Version uint64 // position of the last change of the key or counter; zero: it does not exist
	Value   []byte // the result; with Full, Frozen and Refused, the reason
}

// Applied describes the effects of one update.
type Applied struct {
	Client   update.Registration // registration of the client; zero: none
	Number   uint64              // of its operation; zero: the update is about a registration or a session
	Answer   Answer              // to a registration: the version is the id that the client chose
	Changes  []Change            // in their order, all with the position of the update. Valid until the next update
	Unlisted *Range              // the update has deleted this range, with too many keys for Changes
	Result   *Result             // of an update of the store, when it is applied for the first time
	Ticker   uint64              // the daemon whose tick has moved the clock, or has ended leases
	Begun    uint64              // the clock from which the update's new or renewed leases count; zero: it has none
	Clock    uint64              // of a keepalive
	Owner    update.Owner        // the owner that has got a session, has sent a keepalive, or is lost
	Report   Report              // of a daemon
	Lost     bool                // the client has the answer to an operation that the daemons have lost
}

// Change is a new value of an object, or of one key of a map or a log.
type Change struct {
	Space, Object string
	Kind          update.Kind
	Key           []byte
	End           []byte // not nil: all keys from Key up to End are gone, without End
	Value         []byte // nil: the key is gone
	Version       uint64 // position of the update; WriteBreak keeps an older one
	Ephemeral     bool   // the new entry ends with a session
	Mortal        bool   // the new entry ends with a session or a lease
}

// State is the state at one position. Methods must not be called concurrently.
type State struct {
	epoch         update.Epoch
	rules         ruleSet // see Rules
	at            uint64  // position after the last update
	bytes         int64   // size of all spaces
	limit         int64   // limit of the size of all spaces
	spaceLimit    int     // limit of the size of one space
	listedLimit   int     // limit of the changes that the delete of a range lists
	sum           uint64  // see Sum
	table         table
	spaces        map[string]*space
	names         keys[*space]
	owners        map[update.Owner]*owner
	lastKeepalive uint64 // see LastKeepalive
	locks         Locks
	elections     Locks
	diskLogs      diskLogs
	sessionLease  SessionLease // zero: the shortest one
	readBound     ReadBound

	clock        uint64        // in milliseconds: see clock.go
	commitMillis uint64        // see Tick.Commit
	leasesFrom   uint64        // see Applied.Begun
	lastLease    btree.LeaseID // the newest one
	due          btree.Table   // the first deadline of each space: see leases.go
	detached     []leaseRef    // leases that the present update may leave without entries

	store    *Store     // nil: it has not begun
	stagings []*staging // exact imports under way, the oldest first

	ceiling int64 // limit of the size, without the reserve: see room.go

	skipped uint64 // versions that belong to no update: see versions.go
	gaps    []gap  // the last of them
	term    uint64 // see Term

	recovered bool // the data follows other data, whose revisions clients may have seen

	unsummed cursor // the next part of the entries for the sum

	changes       []Change        // changes of the last update
	unlisted      *Range          // see Applied
	entry         []byte          // reused buffer for encoding an entry
	recorded      []byte          // likewise, for the value of a record
	undo          []undo          // undo log of the present transaction
	memory        []byte          // buffer for the old entries in undo
	inTransaction bool            // a transaction is under way: only its end must respect the limits
	kept          map[mapKey]bool // of the transaction: see leases_keep.go
	machineGrowth int64           // change of space.machineBytes since that transaction began

	lastPut    uint64    // version of the last put that has taken effect
	puts       plainPuts // reused memory for readPuts
	isStepwise bool      // see SetStepwise

	lastObject  *object                     // the last result of find; nil: an object has gone since
	preloaded   uint16                      // see btree.Table.Preload
	positionKey [update.PositionDigits]byte // the key of the last update's appends

	snapshots uint64 // number of snapshots taken: see package btree
	meter     meter

	// Reader chooses the wording of refusals. Daemons can differ in it, so those texts are no part of the state or
	// its sum.
	Reader advice.Reader
}

// New is the state before the first update. epoch is when the data began, in microseconds. Registrations depend on it,
// so a number from earlier data names no client of these.
func New(epoch update.Epoch) *State {
	return &State{epoch: epoch, rules: 1, limit: DefaultBytes, spaceLimit: update.SpaceBytes, listedLimit: listedBytes,
		table: newTable(), spaces: map[string]*space{}, owners: map[update.Owner]*owner{}}
}

// Epoch returns the epoch for programs. It can differ from the epoch of the log: see versions.go.
func (s *State) Epoch() update.Epoch { return s.epoch }

// At is the position after the last update applied, as programs count it: the version of that update.
func (s *State) At() uint64 { return s.at }

// Bytes is the size of all spaces, as the limits count it.
func (s *State) Bytes() int { return clamp(s.bytes) }

// Limit is the limit of Bytes. Updates that need more room are refused. After an update that lowers the limit, Bytes
// can exceed it: then only updates that need no room succeed.
func (s *State) Limit() int { return clamp(s.LimitInForce().Bytes) }

// Room is the number of bytes that updates can still add. It is negative after an update that lowers the limit.
func (s *State) Room() int { return clamp(s.limit - s.bytes) }

// grow adds n bytes to a space, if there is room.
func (s *State) grow(sp *space, n int) bool {
	if n > 0 && !s.inTransaction && !s.fits(sp, n) {
		return false
	}
	sp.bytes += n
	s.bytes += int64(n)
	s.meter.count()
	return true
}

// Skip passes a position of the log that has no update.
func (s *State) Skip() { s.advance() }

// Apply applies the update at position Index. Slices of the result refer to the state and the update. They must not be
// changed, and are valid until the next update.
func (s *State) Apply(encoded []byte) (a Applied) {
	if !s.Known() {
		return Applied{}
	}
	s.advance()
	s.moveCeiling()
	s.moveOthersCeiling()
	var u update.Parsed
	err := u.Parse(encoded)
	if err != nil || !s.rules.knowsUpdate(&u) {
		return Applied{}
	}
	if u.IsLarge && !s.rules.hasLargeValues() {
		u.Verb = update.VerbInvalid
	}
	s.prepare(&u, encoded)
	s.apply(&u, &a)
	s.conclude(&u, encoded, &a)
	return a
}

// prepare does the work that precedes each update.
func (s *State) prepare(u *update.Parsed, encoded []byte) {
	if cap(s.changes) > 2*update.MaxWrites {
		s.changes = nil
	}
	s.changes, s.unlisted = s.changes[:0], nil
	s.leasesFrom = 0
	if s.store != nil {
		s.trimHistory(u, encoded)
	}
}

// conclude does the work that follows each update, and completes its effects.
func (s *State) conclude(u *update.Parsed, encoded []byte, a *Applied) {
	if s.store != nil && s.store.changes > 0 {
		s.endRevision()
		s.boundChanges(len(encoded))
	}
	if len(s.detached) > 0 {
		s.dropUnusedLeases()
	}
	if s.commitMillis != 0 && !s.needsTicks() { // without ticks, the estimate would become stale
		s.commitMillis = 0
	}
	a.Changes, a.Unlisted = s.changes, s.unlisted
	a.Begun = s.leasesFrom
	switch { // these texts are no part of the state or its sum
	case a.Answer.Outcome == update.Full && a.Answer.Value == nil:
		a.Answer.Value = s.whyFull(u)
	case a.Answer.Outcome == update.Refused:
		a.Answer.Value = []byte(s.whyRefused(u))
	}
}

func (s *State) apply(u *update.Parsed, a *Applied) {
	switch u.Verb {
	case update.VerbRegister:
		c := s.table.register(u.ID, s.epoch.Plus(s.at))
		s.touch(c)
		*a = Applied{Client: c.registration, Answer: Answer{Outcome: update.Done, Version: u.ID}}
	case update.VerbLeave:
		s.remove(s.table.rows[u.Client])
		*a = Applied{Client: u.Client}
	case update.VerbAttach:
		s.attach(u.Client, update.Owner(u.ID), 0)
		*a = Applied{Client: u.Client, Owner: update.Owner(u.ID)}
	case update.VerbAttachShort:
		s.attachShort(u.Client, update.Owner(u.ID), u.Lease, u.Version)
		*a = Applied{Client: u.Client, Owner: update.Owner(u.ID)}
	case update.VerbLostShort:
		s.lostShort(update.Owner(u.ID), u.Version, u.Lease)
		*a = Applied{Owner: update.Owner(u.ID)}
	case update.VerbKeepalive:
		s.keepalive(update.Owner(u.ID))
		*a = Applied{Owner: update.Owner(u.ID), Clock: u.Version}
	case update.VerbPart:
		s.part(u.Client, u.Version)
		*a = Applied{Client: u.Client}
	case update.VerbLost:
		s.lost(update.Owner(u.ID), u.Version)
		*a = Applied{Owner: update.Owner(u.ID)}
	case update.VerbRules:
		s.upgrade(ruleSet(u.ID))
		s.readBound = s.readBound.after(u, s.Index())
	case update.VerbReadBound:
		s.readBound = s.readBound.after(u, s.Index())
	case update.VerbSum:
		*a = Applied{Report: Report{Daemon: u.ID, At: update.Position(u.Version), Sum: u.Number}}
	case update.VerbLimit:
		s.limit = int64(min(u.ID, math.MaxInt64))
	case update.VerbBegin:
		s.begin(u.ID)
	case update.VerbSessionLease:
		s.setSessionLease(u.ID)
	case update.VerbSettle:
		s.settle(u.ID)
	case update.VerbRaise:
		s.raise(u.ID)
	case update.VerbTick, update.VerbTimedTick:
		if s.tick(tickOf(u)) {
			a.Ticker = u.ID
		}
	case update.VerbPort:
		s.announce(update.ReadPort(&binfmt.Reader{Rest: u.Value}))
	default:
		s.applyOperation(u, a)
	}
}

// applyOperation applies an operation if it is the next one of its client.
func (s *State) applyOperation(u *update.Parsed, a *Applied) {
	a.Client, a.Number = u.Client, u.Number
	c := s.table.find(u.Client)
	if c == nil {
		a.Answer.Outcome = update.Gone
		return
	}
	if u.Confirmed > c.last && s.rules.endsLostClients() { // no later operation could ever take effect
		s.remove(c)
		a.Answer.Outcome, a.Lost = update.Gone, true
		return
	}
	s.table.confirm(c, u.Confirmed)
	switch {
	case u.Number > c.last+1:
		a.Answer.Outcome = update.Early
		return
	case u.Number <= c.last:
		a.Answer = c.answer(u.Number)
		if a.Answer.Outcome == update.Frozen {
			a.Answer.Value = s.frozen(u)
		}
		return
	case len(c.answers) >= update.MaxOpen: // a client that confirms nothing must not push out others
		s.remove(c)
		a.Answer.Outcome = update.Gone
		return
	case u.Verb == update.VerbCancel:
		a.Answer.Outcome = update.Canceled
	case u.Verb == update.VerbStore:
		s.applyStore(u.Value, u.Caller, a)
	case s.denial(u) != nil:
		a.Answer.Outcome = update.Refused
	case u.Verb == update.VerbExact:
		a.Answer = Answer{Outcome: s.applyExact(u), Version: s.at}
	case u.Verb == update.VerbInvalid:
		a.Answer.Outcome = update.Invalid
	default:
		a.Answer = s.applyWrites(u, c)
	}
	s.table.add(c, a.Answer)
	s.touch(c)
	s.digest(a)
	if u.Refusal {
		a.Answer = s.explainRefusal(c)
	}
}

// applyWrites applies a valid operation on objects, unless it would disturb a lock or a state machine.
func (s *State) applyWrites(u *update.Parsed, c *client) Answer {
	puts := s.readPuts(u)
	if puts == nil && s.rules.guardsRosters() && s.refusal(u) != "" {
		return Answer{Outcome: update.Refused}
	}
	if u.Verb == update.VerbTransact {
		defer clear(s.puts.list) // it refers to leaves
		return s.transact(u, c, puts)
	}
	if u.Verb == update.VerbSwap && s.rules.hasChains() {
		u.Version = c.resolve(u.Version)
	}
	a := s.change(u)
	if u.Verb == update.VerbPut && a.Outcome == update.Done {
		s.lastPut = s.at
	}
	return a
}

// Registration returns the registration with the id that a client chose; zero: there is none.
func (s *State) Registration(id uint64) (registration update.Registration) {
	if c := s.table.ids[id]; c != nil {
		return c.registration
	}
	return 0
}

// Client returns the last operation of a client; ok is false if its registration has ended.
func (s *State) Client(registration update.Registration, id uint64) (last uint64, ok bool) {
	c := s.table.rows[registration]
	if c == nil || c.id != id {
		return 0, false
	}
	return c.last, true
}

// Answer returns the answer to an operation that has ended and is not confirmed.
func (s *State) Answer(registration update.Registration, number uint64) Answer {
	if c := s.table.rows[registration]; c != nil {
		return c.answer(number)
	}
	return Answer{}
}
