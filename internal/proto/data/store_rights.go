// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// While authentication is enabled, each request about the space of the store needs a role. The daemon of a client
// proves who the client is, and puts that before its update. All daemons then check the update when they apply it. So
// no write passes after a revocation. An update without a caller is anonymous.

// Refusals by the roles.
var (
	ErrNoUser = errors.New("the client has not logged in")
	ErrLapsed = errors.New("the client's login has expired, or its password has changed")
	ErrDenied = errors.New("no role of the user permits this")
)

// A span is a range of keys that includes from and excludes end. With a nil end, it has no upper bound.
type span struct{ from, end []byte }

// endsBefore reports whether a is a lower end than b.
func endsBefore(a, b []byte) bool { return a != nil && (b == nil || bytes.Compare(a, b) < 0) }

// merge computes the spans of a role from its grants.
func (r *Role) merge() {
	r.reads = union(r.Grants, func(g *Grant) bool { return g.Read })
	r.writes = union(r.Grants, func(g *Grant) bool { return g.Write })
}

// union returns the keys of some grants as ascending spans that do not touch.
func union(grants []Grant, counts func(*Grant) bool) []span {
	var all, merged []span
	for i := range grants {
		if counts(&grants[i]) {
			from, end := grants[i].Bounds()
			all = append(all, span{from, end})
		}
	}
	slices.SortFunc(all, func(a, b span) int { return bytes.Compare(a.from, b.from) })
	for _, s := range all {
		last := len(merged) - 1
		switch {
		case last < 0 || endsBefore(merged[last].end, s.from):
			merged = append(merged, s)
		case endsBefore(merged[last].end, s.end):
			merged[last].end = s.end
		}
	}
	return merged
}

// AllKeys is the range of all keys.
var AllKeys = Keys{Key: []byte{0}, End: []byte{0}}

// KeysBetween returns the range that includes from and excludes end. With an empty end, it has no upper bound.
func KeysBetween(from, end string) Keys {
	return Keys{Key: []byte(cmp.Or(from, "\x00")), End: []byte(cmp.Or(end, "\x00"))}
}

// NativeKeys returns the keys that a role must cover before a native program may use keys of an object. Roles know only
// the map of the store. So each other object in its space needs the right to all keys.
func NativeKeys(object string, keys Keys) Keys {
	if object != update.StoreMap {
		return AllKeys
	}
	return keys
}

// Rights are the rights of a caller. Each method returns nil, or why the caller is refused.
type Rights struct {
	auth    *Auth
	user    *User // nil: there is none with the caller's name
	refusal error // of each request that needs a login
	all     bool
}

// RightsOf returns the rights of a caller.
func (a *Auth) RightsOf(c update.Caller) Rights {
	if !a.Enabled || c.IsRoot {
		return Rights{all: true}
	}
	u := a.User(c.User)
	switch {
	case c.Since != 0 && (u == nil || u.since != c.Since):
		return Rights{refusal: ErrLapsed}
	case c.User == "":
		return Rights{refusal: ErrNoUser}
	}
	return Rights{auth: a, user: u, all: u.Has(RootName)}
}

// Valid refuses only a login that has lapsed.
func (r Rights) Valid() error {
	if errors.Is(r.refusal, ErrLapsed) {
		return ErrLapsed
	}
	return nil
}

// Login checks that the caller has proved a name.
func (r Rights) Login() error { return r.refusal }

// Admin checks that the caller has the role RootName.
func (r Rights) Admin() error {
	switch {
	case r.all || r.refusal != nil:
		return r.refusal
	case r.user == nil:
		return ErrUnknownUser
	}
	return ErrDenied
}

// Read checks that the caller may read each key of a range.
func (r Rights) Read(keys Keys) error { return r.check(keys, false) }

// Write checks that the caller may write each key of a range.
func (r Rights) Write(keys Keys) error { return r.check(keys, true) }

func (r Rights) check(keys Keys, writes bool) error {
	if r.all || r.refusal != nil {
		return r.refusal
	}
	from := keys.Key
	for {
		reach, ok := r.reach(from, writes)
		if !ok {
			return ErrDenied
		}
		isSingle := len(keys.End) == 0
		if reach == nil || isSingle || !keys.isEndless() && bytes.Compare(keys.End, reach) <= 0 {
			return nil
		}
		from = reach // another role may go on from here
	}
}

// reach returns the highest end of the spans that have a key. ok is false if none has it.
func (r Rights) reach(key []byte, writes bool) (end []byte, ok bool) {
	if r.user == nil {
		return nil, false
	}
	for _, name := range r.user.Roles {
		role := r.auth.Role(name) // only RootName can be missing
		spans := role.reads
		if writes {
			spans = role.writes
		}
		i, found := slices.BinarySearchFunc(spans, key, func(s span, key []byte) int { return bytes.Compare(s.from, key) })
		if !found {
			i--
		}
		hasKey := i >= 0 && (spans[i].end == nil || bytes.Compare(key, spans[i].end) < 0)
		if hasKey && (!ok || endsBefore(end, spans[i].end)) {
			end = spans[i].end
			ok = true
		}
	}
	return end, ok
}

// CheckLease checks that the caller may read or write all keys of a lease. It skips the keys of each granted span.
func (st *Store) CheckLease(r Rights, id int64, writes bool) error {
	if r.all || r.refusal != nil || id == 0 {
		return r.refusal
	}
	if r.check(AllKeys, writes) == nil {
		return nil
	}
	inMap := binfmt.AppendName(leaseKey(btree.LeaseID(id)), update.StoreMap)
	for next := leaseKey(btree.LeaseID(id)); ; {
		it := st.keys.space.leased.Seek(next)
		if !it.IsValid() || leaseIn(it.Key()) != btree.LeaseID(id) {
			return nil
		}
		key, isInMap := bytes.CutPrefix(it.Key(), inMap)
		end, ok := r.reach(key, writes)
		if !isInMap || !ok {
			return ErrDenied
		}
		next = slices.Concat(inMap, end)
		if end == nil {
			next = []byte(update.PrefixEnd(string(inMap)))
		}
	}
}

// CheckTxn checks the rights to a transaction. As in etcd, all its branches count.
func (st *Store) CheckTxn(r Rights, t *Txn) error {
	if r.all {
		return nil
	}
	return st.checkTxn(r, t, map[int64]bool{})
}

// checkTxn is CheckTxn for a caller without all rights. It checks each lease once, and notes it in leases: that check
// can visit all keys of the lease.
func (st *Store) checkTxn(r Rights, t *Txn, leases map[int64]bool) error {
	err := r.Valid()
	for i := 0; i < len(t.If) && err == nil; i++ {
		err = r.Read(t.If[i].Keys)
	}
	for _, ops := range [][]Op{t.Then, t.Else} {
		for i := 0; i < len(ops) && err == nil; i++ {
			err = st.checkOp(r, &ops[i], leases)
		}
	}
	return err
}

func (st *Store) checkOp(r Rights, op *Op, leases map[int64]bool) error {
	var err error
	switch op.Kind {
	case OpRange:
		return r.Read(op.Keys)
	case OpTxn:
		return st.checkTxn(r, op.Txn, leases)
	case OpPut, OpDelete:
		err = r.Write(op.Keys)
	}
	if err == nil && op.Lease != 0 && !leases[op.Lease] {
		leases[op.Lease] = true
		err = st.CheckLease(r, op.Lease, true) // else it could not revoke the lease
	}
	if err == nil && op.Previous {
		err = r.Read(op.Keys)
	}
	return err
}

// checkUpdate checks the rights to an update of the store. A renewal checks each lease later.
func (st *Store) checkUpdate(r Rights, u *StoreUpdate) error {
	switch u.Do {
	case StoreTxn:
		return st.CheckTxn(r, &u.Txn)
	case StoreGrant, StoreRenew:
		return r.Login()
	case StoreRevoke:
		return st.CheckLease(r, u.Lease, true)
	default:
		return r.Admin()
	}
}

// denial returns why the roles refuse the operation of a native program; nil: they do not.
func (s *State) denial(u *update.Parsed) error {
	if !s.store.Auth().Enabled || string(u.Space) != update.StoreSpace {
		return nil
	}
	r := s.rightsOf(u.Caller)
	keys := NativeKeys(string(u.Object), Keys{Key: u.Key})
	switch u.Verb {
	case update.VerbPut, update.VerbDelete, update.VerbDrop:
		return r.Write(keys)
	case update.VerbAdd, update.VerbSwap, update.VerbRemove:
		return cmp.Or(r.Write(keys), r.Read(keys))
	case update.VerbTransact:
		return r.checkTransaction(u.Value)
	case update.VerbExact:
		return r.Admin()
	default:
		return nil
	}
}

// checkTransaction checks the arguments of a native transaction.
func (r Rights) checkTransaction(arguments []byte) error {
	in := binfmt.Reader{Rest: arguments}
	err := r.Login()
	for n := in.Uint16(); n > 0 && err == nil; n-- {
		c := update.ReadCheck(&in)
		err = r.Read(NativeKeys(string(c.Object), Keys{Key: c.Key}))
	}
	for n := in.Uint16(); n > 0 && err == nil; n-- {
		var w update.ParsedWrite
		w.Read(&in)
		keys := Keys{Key: w.Key}
		if w.Do == update.WriteDeleteRange || w.Do == update.WriteTrim {
			keys = KeysBetween(string(w.Key), string(w.End))
		}
		err = r.Write(NativeKeys(string(w.Object), keys))
	}
	return err
}

// DenialText explains a refusal by the roles to the user of a native program.
func DenialText(why error) string {
	const head = "etcd's authentication is enabled, and "
	if errors.Is(why, ErrNoUser) || errors.Is(why, ErrLapsed) {
		return head + why.Error() + "; log in as one of etcd's users, with its password or its certificate"
	}
	return head + ErrDenied.Error() + `. The user is the login, or else the certificate's common name; ` +
		`see "etcdctl user get" and "etcdctl role get"`
}

// ChangesRights reports whether an entry of the log can take the right to the store from a client.
func ChangesRights(entry []byte) bool {
	_, entry = update.SplitCaller(entry)
	if len(entry) == 0 || (update.Verb(entry[0]) != update.VerbPort && update.Verb(entry[0]) != update.VerbStore) {
		return false
	}
	u, err := update.Parse(entry)
	if err != nil || len(u.Value) == 0 {
		return false
	}
	if u.Verb == update.VerbPort {
		return update.ReadPort(&binfmt.Reader{Rest: u.Value}).Guarded
	}
	return StoreVerb(u.Value[0]) == StoreAuth
}
