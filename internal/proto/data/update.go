// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"encoding/binary"
	"unicode/utf8"

	"evensong/internal/proto/binfmt"
)

// An update is a verb and its arguments. Integers are big-endian.
//
//	register   verb 1 · id 8
//	leave   verb 1 · client 8
//	limit   verb 1 · bytes 8        limit of all spaces together
//	begin   verb 1 · id 8           the data has this epoch from here on, and no client is registered
//	attach  verb 1 · client 8 · owner 8     the session of the client is at this owner: see sessions.go
//	keepalive  verb 1 · owner 8 · clock 8   the owner is alive
//	part    verb 1 · client 8 · since 8     the session has ended, unless the client was attached again
//	lost    verb 1 · owner 8 · position 8   all sessions of the owner have ended, unless it was alive later
//	attach short  verb 1 · client 8 · owner 8 · milliseconds 8 · settled 8      see sessions_short.go
//	lost short    verb 1 · owner 8 · position 8 · milliseconds 8
//	rules   verb 1 · version 8              the updates that follow can need this version: see rules.go
//	sum     verb 1 · daemon 8 · position 8 · sum 8      the state of the daemon had this sum: see sum.go
//	raise   verb 1 · clock 8                versions catch up with the clock: see versions.go
//	lease   verb 1 · milliseconds 8         the length of the lease of sessions: see sessions_lease.go
//	settle  verb 1 · since 8                longer leases from before have run out
//	read bound  verb 1 · milliseconds 8 · since 8      see readbound.go
//	tick    verb 1 · daemon 8 · seen 8      moves the clock of leases: see clock.go
//	timed   verb 1 · daemon 8 · seen 8 · step 8 · commit 8      a tick of rules 4
//	port    verb 1 · daemon · URL · guarded 1   a port for etcd's clients: see store.go
//	others  verb 1 · client 8 · number 8 · confirmed 8 · space · object · arguments
//	        space, object: length 1, bytes
//
//	cancel  takes the place of the operation with its number
//	add     delta 8
//	put     key: length 2, bytes · value                 delete  key
//	swap    version 8 · key: length 2, bytes · value     only if the key has this version; zero: if there is no key
//	remove  version 8 · key: length 2, bytes             delete, on the same condition
//	drop    deletes a counter
//	transact  several writes with conditions: see writes.go
//	store   a request of etcd's clients: see store_update.go
//	exact   a step of an exact import: see exact_update.go
//	as      verb 1 · root 1 · since · user · an operation      names its caller: see store_rights.go
//	shared  several operations in one message: see shared.go
//
// A verb keeps its meaning forever: daemons of later releases apply old logs.
type verb uint8

const (
	verbRegister verb = iota + 1
	verbLeave
	verbCancel
	_ // no verb
	verbAdd
	verbPut
	verbDelete
	verbSwap
	verbRemove
	verbLimit
	verbBegin
	verbDrop
	verbTransact
	verbAttach
	verbKeepalive
	verbPart
	verbLost
	verbRules
	verbSum
	verbRaise
	verbSessionLease
	verbSettle
	verbTick
	verbShared
	verbPort
	verbStore
	verbExact
	verbAs
	verbTimedTick
	verbAttachShort
	verbLostShort
	verbReadBound

	verbInvalid verb = 255 // an operation whose arguments are malformed; never sent
)

// kind is the kind of object that a verb is for.
func (v verb) kind() Kind {
	if v == verbAdd || v == verbDrop {
		return Counter
	}
	return Map
}

// isOperation reports whether the verb has a client, a number and a space.
func (v verb) isOperation() bool {
	return v == verbCancel || v >= verbAdd && v <= verbRemove || v == verbDrop || v == verbTransact
}

// needsRules returns the lowest version of the rules that knows the verb.
func (v verb) needsRules() uint64 {
	switch v {
	case verbPort, verbStore:
		return 2
	case verbExact:
		return 3
	case verbTimedTick, verbAttachShort, verbLostShort:
		return 4
	case verbReadBound:
		return 5
	default:
		return 1
	}
}

// isUnbounded reports whether the verb can touch any number of keys.
func (v verb) isUnbounded() bool {
	return v == verbTick || v == verbTimedTick || v == verbExact || v == verbRules
}

// deletes reports whether the verb makes nothing.
func (v verb) deletes() bool { return v == verbDelete || v == verbRemove || v == verbDrop }

type update struct {
	verb          verb
	id            uint64 // the only number of a verb; attach, keepalive, lost: owner; sum, tick: daemon
	client        Registration
	number        uint64 // sum: the sum; timed: step
	confirmed     uint64 // the client has the answers up to this number; timed: commit
	space, object []byte
	delta         int64
	key           []byte
	version       uint64 // part, attach short: since; lost: aliveAt; keepalive: clock; sum: position; tick: seen
	value         []byte // transact, store, exact, port: all arguments
	refusal       bool   // see refusal.go
	lease         ShortLease
	caller        Caller
	hasCaller     bool // it needs rules 3
}

// Operation has the client of an operation, its number, and the object.
type Operation struct {
	Client            Registration
	Number, Confirmed uint64
	Space, Object     string
}

// AppendRegister registers a client, which finds its registration by id.
func AppendRegister(b []byte, id uint64) []byte { return appendNumbers(b, verbRegister, id) }

// AppendLeave ends a registration.
func AppendLeave(b []byte, client Registration) []byte {
	return appendNumbers(b, verbLeave, uint64(client))
}

// AppendLimit sets the limit of all data.
func AppendLimit(b []byte, bytes uint64) []byte { return appendNumbers(b, verbLimit, bytes) }

// AppendBegin gives the data an epoch: when it began, in microseconds. Daemons make this update of the log's own
// entries.
func AppendBegin(b []byte, epoch Epoch) []byte { return appendNumbers(b, verbBegin, uint64(epoch)) }

// AppendAttach says that the session of a client is at an owner from now on. An owner is one run of a daemon: a random
// number.
func AppendAttach(b []byte, client Registration, owner Owner) []byte {
	return appendNumbers(b, verbAttach, uint64(client), uint64(owner))
}

// AppendKeepalive says that an owner is alive, and with it the sessions there. clock is for the owner alone.
func AppendKeepalive(b []byte, owner Owner, clock uint64) []byte {
	return appendNumbers(b, verbKeepalive, uint64(owner), clock)
}

// AppendPart ends the session of a client, unless the client was attached again after since.
func AppendPart(b []byte, client Registration, since uint64) []byte {
	return appendNumbers(b, verbPart, uint64(client), since)
}

// AppendLost ends all sessions of an owner, unless it was alive after that position.
func AppendLost(b []byte, owner Owner, aliveAt uint64) []byte {
	return appendNumbers(b, verbLost, uint64(owner), aliveAt)
}

func appendNumbers(b []byte, v verb, numbers ...uint64) []byte {
	b = append(b, byte(v))
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func (o *Operation) append(b []byte, v verb) []byte {
	b = appendNumbers(b, v, uint64(o.Client), o.Number, o.Confirmed)
	for _, s := range []string{o.Space, o.Object} {
		b = append(append(b, byte(len(s))), s...)
	}
	return b
}

// AppendCancel gives up the operation with this number, unless it has taken effect.
func (o *Operation) AppendCancel(b []byte) []byte { return o.append(b, verbCancel) }

// AppendAdd adds to a counter.
func (o *Operation) AppendAdd(b []byte, delta int64) []byte {
	return binary.BigEndian.AppendUint64(o.append(b, verbAdd), uint64(delta))
}

// AppendDrop deletes a counter.
func (o *Operation) AppendDrop(b []byte) []byte { return o.append(b, verbDrop) }

// AppendPut sets a key of a map.
func (o *Operation) AppendPut(b []byte, key string, value []byte) []byte {
	return append(appendKey(o.append(b, verbPut), key), value...)
}

// AppendDelete removes a key of a map.
func (o *Operation) AppendDelete(b []byte, key string) []byte {
	return appendKey(o.append(b, verbDelete), key)
}

// AppendSwap sets a key of a map if it has a version.
func (o *Operation) AppendSwap(b []byte, key string, version uint64, value []byte) []byte {
	b = binary.BigEndian.AppendUint64(o.append(b, verbSwap), version)
	return append(appendKey(b, key), value...)
}

// AppendRemove removes a key of a map if it has a version.
func (o *Operation) AppendRemove(b []byte, key string, version uint64) []byte {
	return appendKey(binary.BigEndian.AppendUint64(o.append(b, verbRemove), version), key)
}

func appendKey(b []byte, key string) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(key))), key...)
}

func parse(b []byte) (u update, err error) {
	err = u.parse(b)
	return u, err
}

// parse reads an update into a zero u.
func (u *update) parse(b []byte) error {
	if len(b) > 0 && verb(b[0]) == verbAs {
		u.hasCaller = true
		u.caller, b = splitCaller(b)
	}
	r := binfmt.Reader{Rest: b}
	switch u.verb = verb(r.Byte()); u.verb {
	case verbRegister, verbLimit, verbBegin, verbRules, verbRaise, verbSessionLease, verbSettle:
		u.id = r.Uint64()
	case verbLeave:
		u.client = Registration(r.Uint64())
	case verbSum:
		u.id, u.version, u.number = r.Uint64(), r.Uint64(), r.Uint64()
	case verbAttach:
		u.client, u.id = Registration(r.Uint64()), r.Uint64()
	case verbKeepalive, verbLost, verbTick:
		u.id, u.version = r.Uint64(), r.Uint64()
	case verbTimedTick:
		u.id = r.Uint64()
		u.version = r.Uint64()
		u.number = r.Uint64()
		u.confirmed = r.Uint64()
	case verbAttachShort:
		u.client = Registration(r.Uint64())
		u.id = r.Uint64()
		u.lease = shortLeaseOf(r.Uint64())
		u.version = r.Uint64()
	case verbReadBound:
		u.id = r.Uint64()
		u.version = r.Uint64()
	case verbLostShort:
		u.id = r.Uint64()
		u.version = r.Uint64()
		u.lease = shortLeaseOf(r.Uint64())
	case verbPart:
		u.client, u.version = Registration(r.Uint64()), r.Uint64()
	case verbPort:
		u.value = r.Rest
		readPort(&r)
	case verbCancel, verbAdd, verbDrop, verbPut, verbDelete, verbSwap, verbRemove, verbTransact, verbStore, verbExact:
		return u.parseOperation(&r, len(b) > MaxUpdate)
	default:
		return errMalformed
	}
	return end(&r)
}

// parseOperation reads an operation after its verb. One with malformed arguments takes its number, and is answered.
func (u *update) parseOperation(r *binfmt.Reader, long bool) error {
	if head := r.Take(24); head != nil {
		u.client, u.number, u.confirmed = Registration(binary.BigEndian.Uint64(head)), binary.BigEndian.Uint64(head[8:]), binary.BigEndian.Uint64(head[16:])
	}
	u.space, u.object = r.Name(), r.Name()
	if u.verb == verbSwap || u.verb == verbRemove {
		u.version = r.Uint64()
	}
	u.refusal = u.verb == verbCancel && string(u.object) == refusalObject
	hasKey := false
	switch u.verb {
	case verbAdd:
		u.delta = int64(r.Uint64())
	case verbPut, verbSwap:
		hasKey, u.key = true, r.Take(int(r.Uint16()))
		u.value = r.Take(len(r.Rest))
	case verbDelete, verbRemove:
		hasKey, u.key = true, r.Take(int(r.Uint16()))
	case verbTransact:
		u.value = r.Take(len(r.Rest))
		if long || len(u.object) > 0 || !isName(u.space) {
			u.verb = verbInvalid
		}
		u.object = nil
	case verbStore:
		u.value = r.Take(len(r.Rest))
	case verbExact:
		if isName(u.space) { // else the empty arguments are invalid
			u.value = r.Take(len(r.Rest))
		}
	default:
	}
	switch {
	case u.number == 0:
		return errMalformed
	case u.verb == verbTransact, u.verb == verbStore, u.verb == verbExact, u.verb == verbInvalid:
	case hasKey && !isKey(u.key) || len(u.value) > MaxValue || !isName(u.space) || !isName(u.object) || !r.Done():
		u.verb = verbInvalid
	}
	return nil
}

// readHead reads an operation up to its arguments. It checks nothing.
func readHead(r *binfmt.Reader) (v verb, object []byte) {
	v = verb(r.Byte())
	r.Take(24)
	r.Name()
	return v, r.Name()
}

// IsUpkeep reports whether an update concerns only clients, sessions or daemons, and is no operation of a user.
func IsUpkeep(update []byte) bool {
	u, err := parse(update)
	return err == nil && u.space == nil && u.verb != verbInvalid
}

// Work estimates the time that an update takes, as a number of keys that it checks or writes. A tick, an exact import,
// an upgrade, a trim or the delete of a range can touch any number, and counts as more than any other update.
func Work(update []byte) int {
	const unbounded = MaxChecks + MaxWrites + 1
	_, update = splitCaller(update)
	if len(update) > 0 && verb(update[0]).isUnbounded() {
		return unbounded
	}
	if len(update) == 0 || verb(update[0]) != verbTransact && verb(update[0]) != verbStore {
		return 1
	}
	r := binfmt.Reader{Rest: update}
	if v, _ := readHead(&r); v == verbStore {
		work, isShort := storeWork(r.Rest)
		if !isShort {
			return unbounded
		}
		return work
	}
	ahead := r
	checks, writes := ahead.Uint16(), skipChecks(&r)
	if writes == 1 && bytes.HasPrefix(r.Rest, []byte{byte(WriteAppend)}) { // a state machine's operation
		return int(checks) + 1
	}
	for range min(writes, MaxWrites) {
		var w write
		w.read(&r)
		if w.isUnbounded() {
			return unbounded
		}
	}
	return max(int(checks)+int(writes), 1)
}

// isKey reports whether a map can have a key. Programs in every language can name it, and JSON can.
func isKey(b []byte) bool { return len(b) > 0 && len(b) <= MaxKey && utf8.Valid(b) }

// isName reports whether a space or an object can have a name: UTF-8 without slashes and control characters. Commands
// and addresses write the name in front of a slash.
func isName(b []byte) bool {
	for _, c := range b {
		if c < ' ' || c == '/' || c >= 0x7f { // rare
			return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool { return r == '/' || r < ' ' || r >= 0x7f && r < 0xa0 })
		}
	}
	return len(b) > 0
}

// Info describes a client's update for the daemon that sends it on.
type Info struct {
	Client Registration // registration; zero: this asks for one
	Number uint64       // of the operation, or the id of a registration; zero: the end of one
	Space  []byte       // that the operation may change
	Shared int          // operations in a shared update; zero: it is another update
}

// MaxUpdate bounds an update, in bytes. It has room for a transaction that checks and sets a key of the largest size.
const MaxUpdate = MaxValue + 2*MaxKey + 3*MaxName + 64

// Inspect reads the beginning of a client's update. An error means that no daemon would answer it.
func Inspect(b []byte) (i Info, err error) {
	r := binfmt.Reader{Rest: b}
	switch v := verb(r.Byte()); v {
	case verbRegister:
		i.Number = r.Uint64()
		return i, end(&r)
	case verbLeave:
		i.Client = Registration(r.Uint64())
		return i, end(&r)
	case verbCancel, verbAdd, verbDrop, verbPut, verbDelete, verbSwap, verbRemove, verbTransact:
		i.Client, i.Number, _ = Registration(r.Uint64()), r.Uint64(), r.Uint64()
		if v != verbCancel {
			i.Space = r.Name()
		}
		if r.Short || i.Client == 0 || i.Number == 0 || len(b) > MaxUpdate {
			return i, errMalformed
		}
		return i, nil
	case verbShared:
		return inspectShared(b)
	default: // the others are for daemons
		return i, errMalformed
	}
}

// end returns an error unless r has read the whole update.
func end(r *binfmt.Reader) error {
	if !r.Done() {
		return errMalformed
	}
	return nil
}
