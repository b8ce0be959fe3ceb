// SPDX-License-Identifier: Apache-2.0

// Package update has the encoding of updates, and the names and limits that clients share with daemons. Package data
// applies updates.
//
//	update.go     verbs, operations, parsing        writes.go    transactions
//	shared.go     several operations in a message   sessions.go  registrations and leases
//	store.go      updates for etcd's clients        rules.go     the rules that an update needs
//	forecast.go   what an update may change         machine.go   the stored form of state machines
//	names.go      kinds and reserved names          limits.go    limits
//	positions.go  epochs and positions              outcome.go   how an operation ends
package update

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"evensong/internal/proto/binfmt"
)

// An update is a verb and its arguments. Integers are big-endian.
//
//	register   verb 1 · id 8
//	leave   verb 1 · client 8
//	limit   verb 1 · bytes 8        limit of all spaces together
//	begin   verb 1 · id 8           the data has this epoch from here on, and no client is registered
//	attach  verb 1 · client 8 · owner 8     the session of the client is at this owner: see data/sessions.go
//	keepalive  verb 1 · owner 8 · clock 8   the owner is alive
//	part    verb 1 · client 8 · since 8     the session has ended, unless the client was attached again
//	lost    verb 1 · owner 8 · position 8   all sessions of the owner have ended, unless it was alive later
//	attach short  verb 1 · client 8 · owner 8 · milliseconds 8 · settled 8      see data/sessions_short.go
//	lost short    verb 1 · owner 8 · position 8 · milliseconds 8
//	rules   verb 1 · version 8              the updates that follow can need this version: see data/rules.go
//	sum     verb 1 · daemon 8 · position 8 · sum 8      the state of the daemon had this sum: see data/sum.go
//	raise   verb 1 · clock 8                versions catch up with the clock: see data/versions.go
//	lease   verb 1 · milliseconds 8         the length of the lease of sessions: see data/sessions_lease.go
//	settle  verb 1 · since 8                longer leases from before have run out
//	read bound  verb 1 · milliseconds 8 · since 8      see data/readbound.go
//	tick    verb 1 · daemon 8 · seen 8      moves the clock of leases: see data/clock.go
//	timed   verb 1 · daemon 8 · seen 8 · step 8 · commit 8      a tick that names its step
//	port    verb 1 · daemon · URL · guarded 1   a port for etcd's clients
//	others  verb 1 · client 8 · number 8 · confirmed 8 · space · object · arguments
//	        space, object: length 1, bytes
//
//	cancel  takes the place of the operation with its number
//	add     delta 8
//	put     key: length 2, bytes · value                 delete  key
//	swap    version 8 · key: length 2, bytes · value     only if the key has this version; zero: if there is no key
//	        with Chained in the version: only if an earlier operation of the client has written the entry
//	remove  version 8 · key: length 2, bytes             delete, only if the key has this version
//	drop    deletes a counter
//	transact  several writes with conditions: see writes.go
//	store   a request of etcd's clients: see data/store_update.go
//	exact   a step of an exact import: see data/exact_update.go
//	as      verb 1 · root 1 · since · user · an operation      names its caller: see data/store_rights.go
//	shared  several operations in one message: see shared.go
//
// A verb keeps its meaning forever: daemons of later releases apply old logs.

// A Verb is the first byte of an update.
type Verb uint8

// The verbs.
const (
	VerbRegister Verb = iota + 1
	VerbLeave
	VerbCancel
	_ // no verb
	VerbAdd
	VerbPut
	VerbDelete
	VerbSwap
	VerbRemove
	VerbLimit
	VerbBegin
	VerbDrop
	VerbTransact
	VerbAttach
	VerbKeepalive
	VerbPart
	VerbLost
	VerbRules
	VerbSum
	VerbRaise
	VerbSessionLease
	VerbSettle
	VerbTick
	VerbShared
	VerbPort
	VerbStore
	VerbExact
	VerbAs
	VerbTimedTick
	VerbAttachShort
	VerbLostShort
	VerbReadBound

	VerbInvalid Verb = 255 // an operation whose arguments are malformed; never sent
)

// Kind is the kind of object that a verb is for.
func (v Verb) Kind() Kind {
	if v == VerbAdd || v == VerbDrop {
		return Counter
	}
	return Map
}

// isOperation reports whether the verb has a client, a number and a space.
func (v Verb) isOperation() bool {
	isSimple := v >= VerbAdd && v <= VerbRemove
	return isSimple || v == VerbCancel || v == VerbDrop || v == VerbTransact
}

// NeedsRules returns the lowest version of the rules that knows the verb.
func (v Verb) NeedsRules() uint64 {
	switch v {
	case VerbPort, VerbStore:
		return 2
	case VerbExact:
		return 3
	case VerbTimedTick, VerbAttachShort, VerbLostShort:
		return 4
	case VerbReadBound:
		return 5
	default:
		return 1
	}
}

// IsUnbounded reports whether the verb can touch any number of keys.
func (v Verb) IsUnbounded() bool {
	return v == VerbTick || v == VerbTimedTick || v == VerbExact || v == VerbRules
}

// Deletes reports whether the verb makes nothing.
func (v Verb) Deletes() bool { return v == VerbDelete || v == VerbRemove || v == VerbDrop }

// Parsed is an update after Parse. Its slices refer to the encoding.
type Parsed struct {
	Verb          Verb
	ID            uint64 // the only number of a verb; attach, keepalive, lost: owner; sum, tick: daemon
	Client        Registration
	Number        uint64 // sum: the sum; timed: step
	Confirmed     uint64 // the client has the answers up to this number; timed: commit
	Space, Object []byte
	Delta         int64
	Key           []byte
	Version       uint64 // part, attach short: since; lost: aliveAt; keepalive: clock; sum: position; tick: seen
	Value         []byte // transact, store, exact, port: all arguments
	Refusal       bool   // see data/refusal.go
	Lease         ShortLease
	Caller        Caller
	HasCaller     bool
	IsLarge       bool // it is a large put or swap, a transaction above MaxSmallUpdate, or a stand-in
}

// Operation has the client of an operation, its number, and the object.
type Operation struct {
	Client            Registration
	Number, Confirmed uint64
	Space, Object     string
}

// AppendRegister registers a client, which finds its registration by id.
func AppendRegister(b []byte, id uint64) []byte { return AppendNumbers(b, VerbRegister, id) }

// AppendLeave ends a registration.
func AppendLeave(b []byte, client Registration) []byte {
	return AppendNumbers(b, VerbLeave, uint64(client))
}

// AppendLimit sets the limit of all data.
func AppendLimit(b []byte, bytes uint64) []byte { return AppendNumbers(b, VerbLimit, bytes) }

// AppendBegin gives the data an epoch: when it began, in microseconds. Daemons make this update of the log's own
// entries.
func AppendBegin(b []byte, epoch Epoch) []byte { return AppendNumbers(b, VerbBegin, uint64(epoch)) }

// AppendAttach says that the session of a client is at an owner from now on. An owner is one run of a daemon: a random
// number.
func AppendAttach(b []byte, client Registration, owner Owner) []byte {
	return AppendNumbers(b, VerbAttach, uint64(client), uint64(owner))
}

// AppendKeepalive says that an owner is alive, and with it the sessions there. clock is for the owner alone.
func AppendKeepalive(b []byte, owner Owner, clock uint64) []byte {
	return AppendNumbers(b, VerbKeepalive, uint64(owner), clock)
}

// AppendPart ends the session of a client, unless the client was attached again after since.
func AppendPart(b []byte, client Registration, since uint64) []byte {
	return AppendNumbers(b, VerbPart, uint64(client), since)
}

// AppendLost ends all sessions of an owner, unless it was alive after that position.
func AppendLost(b []byte, owner Owner, aliveAt uint64) []byte {
	return AppendNumbers(b, VerbLost, uint64(owner), aliveAt)
}

// AppendNumbers appends an update whose arguments are numbers.
func AppendNumbers(b []byte, v Verb, numbers ...uint64) []byte {
	b = append(b, byte(v))
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func (o *Operation) append(b []byte, v Verb) []byte {
	b = AppendNumbers(b, v, uint64(o.Client), o.Number, o.Confirmed)
	for _, s := range []string{o.Space, o.Object} {
		b = append(append(b, byte(len(s))), s...)
	}
	return b
}

// AppendCancel gives up the operation with this number, unless it has taken effect.
func (o *Operation) AppendCancel(b []byte) []byte { return o.append(b, VerbCancel) }

// AppendAdd adds to a counter.
func (o *Operation) AppendAdd(b []byte, delta int64) []byte {
	return binary.BigEndian.AppendUint64(o.append(b, VerbAdd), uint64(delta))
}

// AppendDrop deletes a counter.
func (o *Operation) AppendDrop(b []byte) []byte { return o.append(b, VerbDrop) }

// AppendPut sets a key of a map.
func (o *Operation) AppendPut(b []byte, key string, value []byte) []byte {
	return append(appendKey(o.append(b, VerbPut), key), value...)
}

// AppendDelete removes a key of a map.
func (o *Operation) AppendDelete(b []byte, key string) []byte {
	return appendKey(o.append(b, VerbDelete), key)
}

// Chained marks the version of a swap as the number of an earlier operation of the same client. No entry has such a
// version, so rules before 7 answer Conflict.
const Chained = 1 << 63

// AppendSwap sets a key of a map if it has a version. An impossible version causes a conflict, and is never Chained.
func (o *Operation) AppendSwap(b []byte, key string, version uint64, value []byte) []byte {
	return o.appendSwap(b, key, min(version, Chained-1), value)
}

// AppendChainedSwap sets a key of a map if the client's operation with a number has written the present entry. So the
// client can send it before it knows the version of that entry. It causes a conflict if the client has confirmed that
// operation, or if the number is zero.
func (o *Operation) AppendChainedSwap(b []byte, key string, number uint64, value []byte) []byte {
	return o.appendSwap(b, key, Chained|number, value)
}

func (o *Operation) appendSwap(b []byte, key string, condition uint64, value []byte) []byte {
	b = binary.BigEndian.AppendUint64(o.append(b, VerbSwap), condition)
	return append(appendKey(b, key), value...)
}

// AppendRemove removes a key of a map if it has a version.
func (o *Operation) AppendRemove(b []byte, key string, version uint64) []byte {
	return appendKey(binary.BigEndian.AppendUint64(o.append(b, VerbRemove), version), key)
}

// refusalObject is an impossible name. It makes a cancel a refusal: see data/refusal.go.
const refusalObject = "/"

// AppendRefusal appends the refusal that takes the place of an operation.
func (u *Parsed) AppendRefusal(b []byte) []byte {
	b = AppendNumbers(b, VerbCancel, uint64(u.Client), u.Number, u.Confirmed)
	return binfmt.AppendName(binfmt.AppendName(b, string(u.Space)), refusalObject)
}

func appendKey(b []byte, key string) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(key))), key...)
}

// Parse reads an update.
func Parse(b []byte) (u Parsed, err error) {
	err = u.Parse(b)
	return u, err
}

// Parse reads an update into a zero u.
func (u *Parsed) Parse(b []byte) error {
	if len(b) > 0 && Verb(b[0]) == VerbAs {
		u.HasCaller = true
		u.Caller, b = SplitCaller(b)
	}
	r := binfmt.Reader{Rest: b}
	switch u.Verb = Verb(r.Byte()); u.Verb {
	case VerbRegister, VerbLimit, VerbBegin, VerbRules, VerbRaise, VerbSessionLease, VerbSettle:
		u.ID = r.Uint64()
	case VerbLeave:
		u.Client = Registration(r.Uint64())
	case VerbSum:
		u.ID = r.Uint64()
		u.Version = r.Uint64()
		u.Number = r.Uint64()
	case VerbAttach:
		u.Client, u.ID = Registration(r.Uint64()), r.Uint64()
	case VerbKeepalive, VerbLost, VerbTick, VerbReadBound:
		u.ID, u.Version = r.Uint64(), r.Uint64()
	case VerbTimedTick:
		u.ID = r.Uint64()
		u.Version = r.Uint64()
		u.Number = r.Uint64()
		u.Confirmed = r.Uint64()
	case VerbAttachShort:
		u.Client = Registration(r.Uint64())
		u.ID = r.Uint64()
		u.Lease = ShortLeaseOf(r.Uint64())
		u.Version = r.Uint64()
	case VerbLostShort:
		u.ID = r.Uint64()
		u.Version = r.Uint64()
		u.Lease = ShortLeaseOf(r.Uint64())
	case VerbPart:
		u.Client, u.Version = Registration(r.Uint64()), r.Uint64()
	case VerbPort:
		u.Value = r.Rest
		ReadPort(&r)
	case VerbCancel, VerbAdd, VerbDrop, VerbPut, VerbDelete, VerbSwap, VerbRemove, VerbTransact, VerbStore, VerbExact:
		return u.parseOperation(&r, len(b))
	default:
		return errMalformed
	}
	return end(&r)
}

// parseOperation reads an operation after its verb. One with malformed arguments takes its number, and is answered.
func (u *Parsed) parseOperation(r *binfmt.Reader, size int) error {
	if head := r.Take(24); head != nil {
		u.Client = Registration(binary.BigEndian.Uint64(head))
		u.Number = binary.BigEndian.Uint64(head[8:])
		u.Confirmed = binary.BigEndian.Uint64(head[16:])
	}
	u.Space, u.Object = r.Name(), r.Name()
	if u.Verb == VerbSwap || u.Verb == VerbRemove {
		u.Version = r.Uint64()
	}
	u.Refusal = u.Verb == VerbCancel && string(u.Object) == refusalObject
	hasKey := false
	switch u.Verb {
	case VerbAdd:
		u.Delta = int64(r.Uint64())
	case VerbPut, VerbSwap:
		hasKey, u.Key = true, r.Take(int(r.Uint16()))
		u.Value = r.Take(len(r.Rest))
		u.IsLarge = len(u.Value) > MaxSmallValue
	case VerbDelete, VerbRemove:
		hasKey, u.Key = true, r.Take(int(r.Uint16()))
	case VerbTransact:
		u.Value = r.Take(len(r.Rest))
		u.IsLarge = size > MaxSmallUpdate || Excess(u.Object) == ExceedsLimit
		if size > MaxUpdate || len(u.Object) > 0 || !IsName(u.Space) {
			u.Verb = VerbInvalid
		}
		u.Object = nil
	case VerbStore:
		u.Value = r.Take(len(r.Rest))
	case VerbExact:
		if IsName(u.Space) { // else the empty arguments are invalid
			u.Value = r.Take(len(r.Rest))
		}
	default:
	}
	switch {
	case u.Number == 0:
		return errMalformed
	case u.Verb == VerbTransact, u.Verb == VerbStore, u.Verb == VerbExact, u.Verb == VerbInvalid:
	case hasKey && !IsKey(u.Key), len(u.Value) > MaxValue, !IsName(u.Space), !IsName(u.Object), !r.Done():
		u.Verb = VerbInvalid
	}
	return nil
}

// ReadHead reads an operation up to its arguments. It checks nothing.
func ReadHead(r *binfmt.Reader) (v Verb, object []byte) {
	v = Verb(r.Byte())
	r.Take(24)
	r.Name()
	return v, r.Name()
}

// IsUpkeep reports whether an update concerns only clients, sessions or daemons, and is no operation of a user.
func IsUpkeep(update []byte) bool {
	u, err := Parse(update)
	return err == nil && u.Space == nil && u.Verb != VerbInvalid
}

// IsKey reports whether a map can have a key. Programs in every language can name it, and JSON can.
func IsKey(b []byte) bool { return len(b) > 0 && len(b) <= MaxKey && utf8.Valid(b) }

// IsName reports whether a space or an object can have a name: UTF-8 without slashes and control characters. Commands
// and addresses write the name in front of a slash.
func IsName(b []byte) bool {
	for _, c := range b {
		if c < ' ' || c == '/' || c >= 0x7f { // rare
			isForbidden := func(r rune) bool { return r == '/' || r < ' ' || (r >= 0x7f && r < 0xa0) }
			return utf8.Valid(b) && !bytes.ContainsFunc(b, isForbidden)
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
const MaxUpdate = MaxLogValue + updateFraming

const updateFraming = 2*MaxKey + 3*MaxName + 64

// Inspect reads the beginning of a client's update. An error means that no daemon would answer it.
func Inspect(b []byte) (i Info, err error) {
	r := binfmt.Reader{Rest: b}
	switch v := Verb(r.Byte()); v {
	case VerbRegister:
		i.Number = r.Uint64()
		return i, end(&r)
	case VerbLeave:
		i.Client = Registration(r.Uint64())
		return i, end(&r)
	case VerbCancel, VerbAdd, VerbDrop, VerbPut, VerbDelete, VerbSwap, VerbRemove, VerbTransact:
		i.Client = Registration(r.Uint64())
		i.Number = r.Uint64()
		r.Uint64() // confirmed
		if v != VerbCancel {
			i.Space = r.Name()
		}
		if r.Short || i.Client == 0 || i.Number == 0 || len(b) > MaxUpdate {
			return i, errMalformed
		}
		return i, nil
	case VerbShared:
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

var errMalformed = errors.New("data: malformed update")

// CounterValue returns the value of a counter as it travels.
func CounterValue(b []byte) int64 {
	if len(b) != 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

// CheckName checks the name of a space or an object. The slash separates map and key in commands.
func CheckName(name string) error {
	isForbidden := func(r rune) bool { return r == '/' || r < ' ' || (r >= 0x7f && r <= 0x9f) }
	switch {
	case name == "":
		return errors.New("the name is empty")
	case len(name) > MaxName:
		return fmt.Errorf("the name has %d bytes; use at most %d", len(name), MaxName)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, isForbidden):
		return fmt.Errorf("the name %q has an invalid character; use UTF-8 without '/' and control characters", name)
	}
	return nil
}
