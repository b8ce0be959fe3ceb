// SPDX-License-Identifier: Apache-2.0

// Package data has the state of the replicated data: spaces with counters, maps and logs, and a table of clients. All
// daemons apply the same committed updates in the same order, and have the same state at each position.
//
// A client registers with an update, and numbers its operations. The table keeps its last number and the answers that
// it has not confirmed. So an operation counts once, however often the client sends it, and the answer to it is
// certain.
//
//	data.go      applies updates             update.go, writes.go      the encoding of updates
//	change.go    operations on one object    objects.go                counters, maps and logs
//	transact.go  transactions                entries.go, keys.go       entries of a map; names in order
//	clients.go   the table of clients        snapshot.go, restore.go   the whole state as bytes
//	sessions.go  entries of a session        read.go, view.go          reads of daemons and programs
//	rules.go     versions of the rules       sum.go                    finds replicas that differ
//	versions.go  versions follow the clock   room.go, invariants.go    the reserve of full data; checks for tests
//	limit.go     the limit of all data       refusal.go, describe.go   full disks; updates for operators
//	hints.go     finds keys without search   preload.go                loads entries before their updates
//	locks.go     counts locks for metrics    rosters.go                the rule for the maps of locks
//	ranges.go    deletes ranges of keys      leases.go, clock.go       entries with a time to live
//	shared.go    several operations in a message   exact*.go   imports that replace a space
//	run.go       consecutive puts            transact_puts.go          transactions without undo
//	forecast.go  what an update may change   sessions_short.go         sessions with a short lease
//	store*.go    the map of etcd's clients, with its history
//	room_machines.go   the capacity of state machines
package data

import (
	"errors"
	"fmt"
	"math"

	"evensong/internal/proto/binfmt"
)

// Limits. An update that would exceed one is refused, at all daemons alike.
const (
	MaxName      = 255       // bytes of the name of a space or an object
	MaxKey       = 1 << 10   // bytes of a key
	MaxValue     = 1 << 20   // bytes of a value
	MaxOpen      = 10000     // operations of a client without a confirmed answer; the next one ends its registration
	SpaceBytes   = 256 << 20 // bytes of a space, with the costs below; with rules 5, without its state machines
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

// Outcome says how an operation has ended.
type Outcome uint8

const (
	// Done: the operation took effect.
	Done Outcome = iota + 1
	// Conflict: a condition of the operation did not hold. It changed nothing.
	Conflict
	// Full: the space has no room, or all spaces together have none. The operation changed nothing.
	Full
	// WrongKind: the object is of another kind. The operation changed nothing.
	WrongKind
	// Frozen: the object failed at an earlier update, at all daemons alike. It takes no more operations.
	Frozen
	// Canceled: the client gave the operation up before it took effect.
	Canceled
	// Invalid: the update is malformed, or exceeds a limit.
	Invalid
	// Gone: there is no such registration, or it ended because of MaxOpen. How open operations of this client ended is
	// unknown forever. The client registers again.
	Gone
	// Early: an earlier operation of the client is missing. The client sends all open ones again, in order.
	Early
	// TooManyEphemerals: the client has MaxEphemerals ephemeral entries, or MaxHolders clients have some. The operation
	// changed nothing.
	TooManyEphemerals
	// Refused: the operation would disturb a lock or a state machine, or etcd's roles forbid it. It changed nothing.
	Refused
)

var outcomes = [...]string{"", "done", "conflict", "full", "wrong kind", "frozen", "canceled", "invalid", "gone", "early",
	"too many ephemeral entries", "refused"}

// String is the outcome as operators read it.
func (o Outcome) String() string {
	if int(o) >= len(outcomes) {
		return fmt.Sprintf("outcome %d", uint8(o))
	}
	return outcomes[o]
}

// Answer is the answer to an operation of a client.
type Answer struct {
	Outcome Outcome
	Version uint64 // position of the last change of the key or counter; zero: it does not exist
	Value   []byte // the result; with Full, Frozen and Refused, the reason
}

// Applied describes the effects of one update.
type Applied struct {
	Client   Registration // registration of the client; zero: none
	Number   uint64       // of its operation; zero: the update is about a registration or a session
	Answer   Answer       // to a registration: the version is the id that the client chose
	Changes  []Change     // in their order, all with the position of the update. Valid until the next update
	Unlisted *Range       // the update has deleted this range, with too many keys for Changes
	Result   *Result      // of an update of the store, when it is applied for the first time
	Ticker   uint64       // the daemon whose tick has moved the clock, or has ended leases
	Begun    uint64       // the clock from which the update's new or renewed leases count; zero: it has none
	Clock    uint64       // of a keepalive
	Owner    Owner        // the owner that has got a session, has sent a keepalive, or is lost
	Report   Report       // of a daemon
	Lost     bool         // the client has the answer to an operation that the daemons have lost
}

// Change is a new value of an object, or of one key of a map or a log.
type Change struct {
	Space, Object string
	Kind          Kind
	Key           []byte
	End           []byte // not nil: all keys from Key up to End are gone, without End
	Value         []byte // nil: the key is gone
	Version       uint64 // position of the update; WriteBreak keeps an older one
	Ephemeral     bool   // the new entry ends with a session
}

// Epoch identifies a data set. It is the time when the data began, in microseconds; zero: there is no data. Positions
// and registrations of one epoch mean nothing in another.
type Epoch uint64

// IsRecovered reports whether an operator has let the data of this epoch take the place of older data. Package replica
// chooses odd epochs for that.
func (e Epoch) IsRecovered() bool { return e&1 == 1 }

// Plus returns the sum of the epoch and a position. For the version of an entry, that is its fencing token.
func (e Epoch) Plus(position uint64) uint64 { return uint64(e) + position }

// Position is a place in the log: the number of entries before it. Programs see versions instead, which are plain
// numbers, and can be greater: see versions.go.
type Position uint64

// State is the state at one position. Methods must not be called concurrently.
type State struct {
	epoch         Epoch
	rules         uint64 // see Rules
	at            uint64 // position after the last update
	bytes         int64  // size of all spaces
	limit         int64  // limit of the size of all spaces
	spaceLimit    int    // limit of the size of one space
	listedLimit   int    // limit of the changes that the delete of a range lists
	sum           uint64 // see Sum
	table         table
	spaces        map[string]*space
	names         keys[*space]
	owners        map[Owner]*owner
	lastKeepalive uint64 // see LastKeepalive
	locks         Locks
	sessionLease  SessionLease // zero: the shortest one
	readBound     ReadBound

	clock        uint64     // in milliseconds: see clock.go
	commitMillis uint64     // see Tick.Commit
	leasesFrom   uint64     // see Applied.Begun
	lastLease    leaseID    // the newest one
	due          entries    // the first deadline of each space: see leases.go
	detached     []leaseRef // leases that the present update may leave without entries

	store    *Store     // nil: it has not begun
	stagings []*staging // exact imports under way, the oldest first

	ceiling int64 // limit of the size, without the reserve: see room.go

	skipped uint64 // versions that belong to no update: see versions.go
	gaps    []gap  // the last of them
	term    uint64 // see Term

	recovered bool // with rules 3: the data follows other data, whose revisions clients may have seen

	unsummed cursor // the next part of the entries for the sum

	changes       []Change // changes of the last update
	unlisted      *Range   // see Applied
	entry         []byte   // reused buffer for encoding an entry
	recorded      []byte   // likewise, for the value of a record
	undo          []undo   // undo log of the present transaction
	memory        []byte   // buffer for the old entries in undo
	inTransaction bool     // a transaction is under way: only its end must respect the limits
	machineGrowth int64    // change of space.machineBytes since that transaction began

	lastPut    uint64    // version of the last put that has taken effect
	puts       plainPuts // reused memory for readPuts
	isStepwise bool      // see SetStepwise

	lastObject  *object              // the last result of find; nil: an object has gone since
	preloaded   uint16               // see entries.preload
	positionKey [positionDigits]byte // the key of the last update's appends

	snapshots uint64 // number of snapshots taken: see leaf
	meter     meter
}

// New is the state before the first update. epoch is when the data began, in microseconds. Registrations depend on it,
// so a number from earlier data names no client of these.
func New(epoch Epoch) *State {
	return &State{epoch: epoch, rules: 1, limit: DefaultBytes, spaceLimit: SpaceBytes, listedLimit: listedBytes,
		table: newTable(), spaces: map[string]*space{}, owners: map[Owner]*owner{}}
}

// Epoch returns the epoch for programs. It can differ from the epoch of the log: see versions.go.
func (s *State) Epoch() Epoch { return s.epoch }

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
	var u update
	err := u.parse(encoded)
	isTooNew := u.verb.needsRules() > s.rules || u.hasCaller && s.rules < 3 // older daemons know no such update
	if err != nil || isTooNew {
		return Applied{}
	}
	s.prepare(&u, encoded)
	s.apply(&u, &a)
	s.conclude(&u, encoded, &a)
	return a
}

// prepare does the work that precedes each update.
func (s *State) prepare(u *update, encoded []byte) {
	if cap(s.changes) > 2*MaxWrites {
		s.changes = nil
	}
	s.changes, s.unlisted = s.changes[:0], nil
	s.leasesFrom = 0
	if s.store != nil {
		s.trimHistory(u, encoded)
	}
}

// conclude does the work that follows each update, and completes its effects.
func (s *State) conclude(u *update, encoded []byte, a *Applied) {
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
	case a.Answer.Outcome == Full && a.Answer.Value == nil:
		a.Answer.Value = s.whyFull(u)
	case a.Answer.Outcome == Refused:
		a.Answer.Value = []byte(s.whyRefused(u))
	}
}

func (s *State) apply(u *update, a *Applied) {
	switch u.verb {
	case verbRegister:
		c := s.table.register(u.id, s.epoch.Plus(s.at))
		s.touch(c)
		*a = Applied{Client: c.registration, Answer: Answer{Outcome: Done, Version: u.id}}
	case verbLeave:
		s.remove(s.table.rows[u.client])
		*a = Applied{Client: u.client}
	case verbAttach:
		s.attach(u.client, Owner(u.id), 0)
		*a = Applied{Client: u.client, Owner: Owner(u.id)}
	case verbAttachShort:
		s.attachShort(u.client, Owner(u.id), u.lease, u.version)
		*a = Applied{Client: u.client, Owner: Owner(u.id)}
	case verbLostShort:
		s.lostShort(Owner(u.id), u.version, u.lease)
		*a = Applied{Owner: Owner(u.id)}
	case verbKeepalive:
		s.keepalive(Owner(u.id))
		*a = Applied{Owner: Owner(u.id), Clock: u.version}
	case verbPart:
		s.part(u.client, u.version)
		*a = Applied{Client: u.client}
	case verbLost:
		s.lost(Owner(u.id), u.version)
		*a = Applied{Owner: Owner(u.id)}
	case verbRules:
		s.upgrade(u.id)
		s.readBound = s.readBound.after(u, s.Index())
	case verbReadBound:
		s.readBound = s.readBound.after(u, s.Index())
	case verbSum:
		*a = Applied{Report: Report{Daemon: u.id, At: Position(u.version), Sum: u.number}}
	case verbLimit:
		s.limit = int64(min(u.id, math.MaxInt64))
	case verbBegin:
		s.begin(u.id)
	case verbSessionLease:
		s.setSessionLease(u.id)
	case verbSettle:
		s.settle(u.id)
	case verbRaise:
		s.raise(u.id)
	case verbTick, verbTimedTick:
		if s.tick(tickOf(u)) {
			a.Ticker = u.id
		}
	case verbPort:
		s.announce(readPort(&binfmt.Reader{Rest: u.value}))
	default:
		s.applyOperation(u, a)
	}
}

// applyOperation applies an operation if it is the next one of its client.
func (s *State) applyOperation(u *update, a *Applied) {
	a.Client, a.Number = u.client, u.number
	c := s.table.find(u.client)
	if c == nil {
		a.Answer.Outcome = Gone
		return
	}
	if u.confirmed > c.last && s.rules >= 2 { // no later operation could ever take effect
		s.remove(c)
		a.Answer.Outcome, a.Lost = Gone, true
		return
	}
	s.table.confirm(c, u.confirmed)
	switch {
	case u.number > c.last+1:
		a.Answer.Outcome = Early
		return
	case u.number <= c.last:
		a.Answer = c.answer(u.number)
		if a.Answer.Outcome == Frozen {
			a.Answer.Value = s.frozen(u)
		}
		return
	case len(c.answers) >= MaxOpen: // a client that confirms nothing must not push out others
		s.remove(c)
		a.Answer.Outcome = Gone
		return
	case u.verb == verbCancel:
		a.Answer.Outcome = Canceled
	case u.verb == verbStore:
		s.applyStore(u.value, u.caller, a)
	case s.denial(u) != nil:
		a.Answer.Outcome = Refused
	case u.verb == verbExact:
		a.Answer = Answer{Outcome: s.applyExact(u), Version: s.at}
	case u.verb == verbInvalid:
		a.Answer.Outcome = Invalid
	default:
		a.Answer = s.applyWrites(u, c)
	}
	s.table.add(c, a.Answer)
	s.touch(c)
	s.digest(a)
	if u.refusal {
		a.Answer = s.explainRefusal(c)
	}
}

// applyWrites applies a valid operation on objects, unless it would disturb a lock or a state machine.
func (s *State) applyWrites(u *update, c *client) Answer {
	puts := s.readPuts(u)
	if puts == nil && s.rules >= 2 && s.refusal(u) != "" {
		return Answer{Outcome: Refused}
	}
	if u.verb == verbTransact {
		defer clear(s.puts.list) // it refers to leaves
		return s.transact(u, c, puts)
	}
	a := s.change(u)
	if u.verb == verbPut && a.Outcome == Done {
		s.lastPut = s.at
	}
	return a
}

// Registration returns the registration with the id that a client chose; zero: there is none.
func (s *State) Registration(id uint64) (registration Registration) {
	if c := s.table.ids[id]; c != nil {
		return c.registration
	}
	return 0
}

// Client returns the last operation of a client; ok is false if its registration has ended.
func (s *State) Client(registration Registration, id uint64) (last uint64, ok bool) {
	c := s.table.rows[registration]
	if c == nil || c.id != id {
		return 0, false
	}
	return c.last, true
}

// Answer returns the answer to an operation that has ended and is not confirmed.
func (s *State) Answer(registration Registration, number uint64) Answer {
	if c := s.table.rows[registration]; c != nil {
		return c.answer(number)
	}
	return Answer{}
}

var errMalformed = errors.New("data: malformed update")
