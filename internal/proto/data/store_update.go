// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"
	"time"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// An update of the store is an operation of a daemon's own client, with these arguments. Numbers are uvarint, and bytes
// follow their length.
//
//	txn      1 · comparisons · for each: key · end · field 1 · less, equal, greater 1 · value or number
//	           · then: operations · for each: kind 1 · arguments · else: the same
//	compact  2 · revision            grant  3 · id · milliseconds
//	revoke   4 · id                  renew  5 · count · ids
//	import   6 · see store_import.go         auth   7 · see store_auth_change.go
//
//	range    revision                put    key · value · lease · keep value, keep lease 1
//	delete   key · end               txn    as above
//
// The kind of an operation can have the bit opReads. A range then has key · end after its revision, and
// a put or a delete returns the previous keys. Only the check of rights needs that.

const (
	// MaxStoreUpdate has room for a request of MaxStoreValue bytes.
	MaxStoreUpdate = 2 << 20
	// maxNesting bounds the depth of transactions.
	maxNesting = 256
	// opReads is a bit in the kind of an operation.
	opReads = 0x80
)

// StoreVerb is the kind of a StoreUpdate.
type StoreVerb uint8

// The verbs, with the fields of StoreUpdate that they use.
const (
	StoreTxn     StoreVerb = iota + 1 // Txn
	StoreCompact                      // Revision
	StoreGrant                        // Lease, which may be zero; TTL
	StoreRevoke                       // Lease
	StoreRenew                        // Leases
	StoreImport                       // Import
	StoreAuth                         // Auth
)

// A StoreUpdate changes the store.
type StoreUpdate struct {
	Do       StoreVerb
	Txn      Txn
	Revision int64
	Lease    int64
	TTL      time.Duration // from 1 ms to MaxTTL
	Leases   []int64
	Import   *Import
	Auth     *AuthChange
	// WithReads says that the encoding of Txn has the keys that it reads.
	WithReads bool
}

// Append appends the arguments of the update.
func (u *StoreUpdate) Append(b []byte) []byte {
	b = append(b, byte(u.Do))
	switch u.Do {
	case StoreTxn:
		b = u.Txn.append(b, u.WithReads)
	case StoreCompact:
		b = appendInts(b, u.Revision)
	case StoreGrant:
		b = appendInts(b, u.Lease, u.TTL.Milliseconds())
	case StoreRevoke:
		b = appendInts(b, u.Lease)
	case StoreRenew:
		b = appendInts(appendInts(b, int64(len(u.Leases))), u.Leases...)
	case StoreImport:
		b = u.Import.append(b)
	case StoreAuth:
		b = u.Auth.append(b)
	}
	return b
}

func (t *Txn) append(b []byte, withReads bool) []byte {
	b = appendInts(b, int64(len(t.If)))
	for i := range t.If {
		c := &t.If[i]
		b = append(appendBytes(b, c.Key, c.End), byte(c.Field), flags(c.Less, c.Equal, c.Greater))
		if n := c.number(); n != nil {
			b = appendInts(b, *n)
		} else {
			b = appendBytes(b, c.With.Value)
		}
	}
	for _, ops := range [][]Op{t.Then, t.Else} {
		b = appendInts(b, int64(len(ops)))
		for i := range ops {
			op := &ops[i]
			kind := byte(op.Kind)
			if withReads && (op.Kind == OpRange || op.Previous) {
				kind |= opReads
			}
			b = append(b, kind)
			switch op.Kind {
			case OpRange:
				b = appendInts(b, op.Query.Revision)
				if withReads {
					b = appendBytes(b, op.Key, op.End)
				}
			case OpPut:
				b = append(appendInts(appendBytes(b, op.Key, op.Value), op.Lease), flags(op.KeepValue, op.KeepLease))
			case OpDelete:
				b = appendBytes(b, op.Key, op.End)
			case OpTxn:
				b = op.Txn.append(b, withReads)
			}
		}
	}
	return b
}

// number returns the number that the comparison uses; nil: it compares values.
func (c *Compare) number() *int64 {
	return [...]*int64{
		FieldVersion: &c.With.Version, FieldCreate: &c.With.Create, FieldMod: &c.With.Mod, FieldLease: &c.With.Lease,
	}[min(c.Field, FieldLease)]
}

func appendInts(b []byte, list ...int64) []byte {
	for _, n := range list {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

func appendBytes[T string | []byte](b []byte, list ...T) []byte {
	for _, s := range list {
		b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
	}
	return b
}

// flags returns a byte with a bit for each value, from the lowest bit on.
func flags(list ...bool) (b byte) {
	for i, set := range list {
		if set {
			b |= 1 << i
		}
	}
	return b
}

// storeReader reads the arguments of an update of the store. It sets Short for all that are malformed.
type storeReader struct {
	binfmt.Reader
	skims bool // it makes no lists of comparisons and operations
	items int  // comparisons and operations so far
	reads bool // one of them has the bit opReads
	spans bool // one of them has a range of keys, or is a transaction
}

func (r *storeReader) demand(ok bool) { r.Short = r.Short || !ok }

func (r *storeReader) int() int64 { return int64(r.Uvarint()) }

// count reads the number of elements that follow. Each has at least one byte.
func (r *storeReader) count() int {
	n := r.Uvarint()
	r.demand(n <= uint64(len(r.Rest)))
	if r.Short {
		return 0
	}
	return int(n)
}

func (r *storeReader) bytes() []byte { return r.Take(r.count()) }

// parseStoreUpdate reads the arguments of an update. The result refers to them.
func parseStoreUpdate(b []byte) (u StoreUpdate, ok bool) {
	r := storeReader{Reader: binfmt.Reader{Rest: b}}
	u.Do = StoreVerb(r.Byte())
	switch u.Do {
	case StoreTxn:
		r.txn(&u.Txn, maxNesting)
		u.WithReads = r.reads
	case StoreCompact:
		u.Revision = r.int()
	case StoreGrant:
		u.Lease = r.int()
		ttl := r.int()
		r.demand(ttl > 0 && ttl <= update.MaxTTL.Milliseconds())
		u.TTL = time.Duration(ttl) * time.Millisecond
	case StoreRevoke:
		u.Lease = r.int()
	case StoreRenew:
		u.Leases = make([]int64, r.count())
		for i := range u.Leases {
			u.Leases[i] = r.int()
		}
	case StoreImport:
		u.Import = r.imported()
	case StoreAuth:
		u.Auth = r.authChange()
	default:
		return u, false
	}
	return u, r.Done() && len(b) <= MaxLargeUpdate
}

func (r *storeReader) txn(t *Txn, depth int) {
	r.demand(depth > 0)
	for n := r.count(); n > 0 && !r.Short; n-- {
		c := Compare{Keys: Keys{r.bytes(), r.bytes()}, Field: Field(r.Byte())}
		set := r.Byte()
		c.Less, c.Equal, c.Greater = set&1 != 0, set&2 != 0, set&4 != 0
		r.demand(c.Field > FieldKey && c.Field <= FieldLease)
		if number := c.number(); number != nil {
			*number = r.int()
		} else {
			c.With.Value = r.bytes()
		}
		r.items++
		r.spans = r.spans || len(c.End) > 0
		if !r.skims {
			t.If = append(t.If, c)
		}
	}
	for _, ops := range []*[]Op{&t.Then, &t.Else} {
		for n := r.count(); n > 0 && !r.Short; n-- {
			op := r.op(depth)
			r.items++
			r.spans = r.spans || len(op.End) > 0 || op.Kind == OpTxn
			if !r.skims {
				*ops = append(*ops, op)
			}
		}
	}
}

func (r *storeReader) op(depth int) (op Op) {
	kind := r.Byte()
	op.Kind = OpKind(kind &^ opReads)
	reads := kind&opReads != 0
	r.reads = r.reads || reads
	op.Previous = reads && op.Kind != OpRange
	switch op.Kind {
	case OpRange:
		op.Query.Revision = r.int()
		if reads {
			op.Keys = Keys{r.bytes(), r.bytes()}
		}
	case OpPut:
		op.Key, op.Value, op.Lease = r.bytes(), r.bytes(), r.int()
		set := r.Byte()
		op.KeepValue, op.KeepLease = set&1 != 0, set&2 != 0
		r.demand(len(op.Key) > 0 && len(op.Key) <= MaxStoreKey && len(op.Value) <= MaxLargeValue)
	case OpDelete:
		op.Keys = Keys{r.bytes(), r.bytes()}
	case OpTxn:
		op.Txn = &Txn{}
		r.txn(op.Txn, depth-1)
	default:
		r.Short = true
	}
	return op
}

// needsRoom reports whether the update can make the data larger.
func (u *StoreUpdate) needsRoom() bool {
	if u.Import != nil {
		return len(u.Import.Leases)+len(u.Import.Keys) > 0
	}
	return u.Do == StoreGrant || u.Txn.has(func(op *Op) bool { return op.Kind == OpPut })
}

// storeWork is Work for the arguments of an update of the store. isShort is false if the time depends on the store.
func storeWork(arguments []byte) (work int, isShort bool) {
	const withHistory = 8
	r := storeReader{Reader: binfmt.Reader{Rest: arguments}, skims: true}
	switch StoreVerb(r.Byte()) {
	case StoreTxn:
		r.txn(&Txn{}, 1)
		return withHistory, r.items <= fewItems && !r.spans
	case StoreRenew:
		return 1 + 2*r.count(), true // each renewal changes two tables
	case StoreRevoke, StoreImport, StoreAuth:
		return 0, false
	default:
		return withHistory, true
	}
}

// applyStore applies an update of the store. The table of clients keeps only its outcome. A panic freezes the map.
func (s *State) applyStore(arguments []byte, caller update.Caller, a *Applied) {
	u, ok := parseStoreUpdate(arguments)
	ok = ok && s.rules.fitsStoreUpdate(&u, len(arguments))
	imports := u.Do == StoreImport || u.Do == StoreAuth && u.Auth.Do == AuthReplace
	if ok && imports && s.store == nil && s.StoreObstacle() == "" {
		s.startStore()
	}
	st := s.store
	if st == nil || !ok {
		a.Answer.Outcome = update.Invalid
		return
	}
	defer func() {
		s.inTransaction = false
		if p := recover(); p != nil {
			s.changes = s.changes[:0]
			s.freeze(st.keys, p)
		}
		if st.keys.frozen != "" {
			a.Answer, a.Result = Answer{Outcome: update.Frozen, Value: []byte(st.keys.frozen)}, nil
		}
	}()
	if st.keys.frozen != "" {
		return
	}
	s.inTransaction = true // the verbs check the limit before they write
	out := &Result{}
	rights := s.rightsOf(caller)
	out.Err = st.checkUpdate(rights, &u)
	if out.Err == nil {
		out.Err = s.updateStore(&u, rights, out)
	}
	out.Revision = st.pending()
	a.Answer, a.Result = Answer{Outcome: update.Done, Version: s.at}, out
	if out.Err != nil {
		a.Answer.Outcome = update.Conflict
	}
	if !s.rules.tracksCompactions() && u.Do == StoreCompact && u.Revision == st.revision {
		out.Err = nil // the store may have compacted itself; the result is no part of the state
	}
}

// updateStore makes an update that the caller may make.
func (s *State) updateStore(u *StoreUpdate, rights Rights, out *Result) error {
	switch u.Do {
	case StoreTxn:
		return s.transactStore(&u.Txn, out)
	case StoreCompact:
		return s.compact(u.Revision)
	case StoreGrant:
		return s.grantLease(btree.LeaseID(u.Lease), uint64(u.TTL.Milliseconds()), out)
	case StoreRevoke:
		return s.revokeLease(btree.LeaseID(u.Lease))
	case StoreRenew:
		for _, id := range u.Leases {
			err := s.store.CheckLease(rights, id, true)
			if err != nil {
				out.Denied = append(out.Denied, id)
				continue
			}
			s.renewLease(btree.LeaseID(id))
		}
	case StoreImport:
		return s.importStore(u.Import, out)
	case StoreAuth:
		return s.changeAuth(u.Auth)
	}
	return nil
}
