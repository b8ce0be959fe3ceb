// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// guardedStore returns a client of new data of rules 3, whose store has a port that demands credentials.
func guardedStore(limit uint64) *session {
	s := newWithRules(3)
	s.Apply(update.AppendLimit(nil, limit))
	s.Apply(update.Port{Name: "a", URL: "https://a", Guarded: true}.Append(nil))
	return enterStore(s, 1)
}

// as applies an operation with a caller.
func (c *session) as(caller update.Caller, encode func(b []byte, o *update.Operation) []byte) Applied {
	c.Confirmed = c.Number
	return c.s.Apply(encode(caller.Append(nil), c.next(update.StoreMap)))
}

func (c *session) storeAs(caller update.Caller, u StoreUpdate) *Result {
	u.WithReads = true
	return c.as(caller, func(b []byte, o *update.Operation) []byte { return o.AppendStore(b, u.Append(nil)) }).Result
}

func (c *session) changeAuth(change AuthChange) error {
	return c.storeAs(update.Root, StoreUpdate{Do: StoreAuth, Auth: &change}).Err
}

// withUsers returns a client of a store with authentication, whose user ann has the roles r0, r1 and r2.
func withUsers(t testing.TB) *session {
	c := guardedStore(DefaultBytes)
	changes := []AuthChange{
		{Do: AuthAddUser, User: RootName, Hash: "h"}, {Do: AuthGrantRole, User: RootName, Role: RootName},
		{Do: AuthAddUser, User: "ann", Hash: "h"}, {Do: AuthEnable},
	}
	for _, role := range []string{"r0", "r1", "r2"} {
		changes = append(changes, AuthChange{Do: AuthAddRole, Role: role}, AuthChange{Do: AuthGrantRole, User: "ann", Role: role})
	}
	for _, change := range changes {
		err := c.changeAuth(change)
		if err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// smallKeys are all keys that the ranges of rightsTest can tell apart, in their order.
var smallKeys = strings.Fields("\x00 \x00\x00 a a\x00 a\x00\x00 aa aa\x00 b b\x00 b\x00\x00 c c\x00 c\x00\x00 d d\x00")

// rightsTest compares the rights of ann with the grants, key by key.
type rightsTest struct {
	*session
	*rand.Rand
}

func (w rightsTest) key() []byte {
	return []byte([]string{"a", "a\x00", "aa", "b", "c", "d"}[w.IntN(6)])
}

func (w rightsTest) keys() Keys {
	k := Keys{Key: w.key()}
	switch end := w.key(); {
	case w.IntN(8) == 0:
		k.End = []byte{0}
	case w.IntN(16) == 0:
		return AllKeys
	case bytes.Compare(k.Key, end) < 0:
		k.End = end
	}
	return k
}

func (w rightsTest) may(keys Keys, writes bool) bool {
	a := w.s.store.Auth()
	for _, key := range smallKeys {
		covers := func(g Grant) bool { return g.Contains([]byte(key)) && (writes && g.Write || !writes && g.Read) }
		has := func(role string) bool { return slices.ContainsFunc(a.Role(role).Grants, covers) }
		if keys.Contains([]byte(key)) && !slices.ContainsFunc(a.User("ann").Roles, has) {
			return false
		}
	}
	return true
}

func (w rightsTest) mayLease(id int64) bool {
	return !slices.ContainsFunc(w.s.LeasedKeys(id), func(key []byte) bool { return !w.may(Keys{Key: key}, true) })
}

// op returns an operation, and whether ann may make it.
func (w rightsTest) op(depth int) (Op, bool) {
	op := Op{Kind: OpKind(1 + w.IntN(3+depth)), Keys: w.keys(), Previous: w.IntN(3) == 0}
	switch op.Kind {
	case OpRange:
		return op, w.may(op.Keys, false)
	case OpPut:
		op.Keys, op.Lease = Keys{Key: w.key()}, int64(w.IntN(3))
	case OpTxn:
		t, may := w.txn(depth - 1)
		return Op{Kind: OpTxn, Txn: &t}, may
	case OpDelete:
	}
	return op, w.may(op.Keys, true) && w.mayLease(op.Lease) && (!op.Previous || w.may(op.Keys, false))
}

func (w rightsTest) txn(depth int) (t Txn, may bool) {
	op, may := w.op(depth)
	t.Then = []Op{op}
	switch w.IntN(4) {
	case 0:
		t.If = []Compare{{Keys: w.keys(), Field: FieldMod, Less: true, Equal: true, Greater: true}}
		may = may && w.may(t.If[0].Keys, false)
	case 1:
		t.Then, t.Else = nil, t.Then // a branch counts although it does not run
	}
	return t, may
}

// native makes an operation of a native program, and returns whether it has passed, and whether it should.
func (w rightsTest) native(caller update.Caller) (passed, may bool) {
	key, keys := string(w.key()), w.keys()
	one := Keys{Key: []byte(key)}
	from, end := keys.Bounds()
	var checks []update.Check
	write := update.Write{Do: update.WritePut, Kind: update.Map, Object: update.StoreMap, Key: key}
	may = w.may(one, true)
	encode := func(b []byte, o *update.Operation) []byte {
		o.Object = ""
		return o.AppendTransact(b, checks, []update.Write{write})
	}
	switch w.IntN(6) {
	case 0:
		encode = func(b []byte, o *update.Operation) []byte { return o.AppendPut(b, key, nil) }
	case 1:
		encode = func(b []byte, o *update.Operation) []byte { return o.AppendRemove(b, key, 7) }
		may = may && w.may(one, false)
	case 2:
		checks = []update.Check{{Kind: update.Map, Object: update.StoreMap, Key: string(from)}}
		may = may && w.may(Keys{Key: from}, false)
	case 3:
		write = update.Write{Do: update.WriteDeleteRange, Kind: update.Map, Object: update.StoreMap, Key: string(from),
			End: string(end)}
		may = w.may(keys, true)
	case 4:
		write.Object = "other"
		may = w.may(AllKeys, true)
	}
	return w.as(caller, encode).Answer.Outcome != update.Refused, may
}

func (w rightsTest) step() string {
	ann := w.s.store.Auth().User("ann").Login()
	role, lease := fmt.Sprint("r", w.IntN(3)), int64(1+w.IntN(2))
	var passed, may bool
	var what any
	switch n := w.IntN(20); {
	case n < 3:
		grant := Grant{Keys: w.keys(), Read: w.IntN(3) > 0, Write: w.IntN(3) > 0}
		_ = w.changeAuth(AuthChange{Do: AuthGrantKeys, Role: role, Grant: grant})
	case n < 6:
		grants := append(w.s.store.Auth().Role(role).Grants[:0:0], w.s.store.Auth().Role(role).Grants...)
		grants = append(grants, Grant{Keys: w.keys()})
		_ = w.changeAuth(AuthChange{Do: AuthRevokeKeys, Role: role, Grant: grants[w.IntN(len(grants))]})
	case n < 7:
		_ = w.changeAuth(AuthChange{Do: []AuthVerb{AuthGrantRole, AuthGrantRole, AuthRevokeRole}[w.IntN(3)], User: "ann", Role: role})
	case n < 9:
		w.storeAs(update.Root, StoreUpdate{Do: StoreGrant, Lease: lease, TTL: time.Hour})
		w.storeAs(update.Root, StoreUpdate{Do: StoreTxn, Txn: Txn{Then: []Op{{Kind: OpPut, Keys: Keys{Key: w.key()}, Lease: lease}}}})
	case n < 10:
		what, may = "renewal", w.mayLease(lease)
		passed = len(w.storeAs(ann, StoreUpdate{Do: StoreRenew, Leases: []int64{lease}}).Denied) == 0
	case n < 11:
		what, may = "revocation", w.mayLease(lease)
		passed = !errors.Is(w.storeAs(ann, StoreUpdate{Do: StoreRevoke, Lease: lease}).Err, ErrDenied)
	case n < 15:
		what = "native operation"
		passed, may = w.native(ann)
	default:
		var t Txn
		t, may = w.txn(1)
		what = t
		passed = !errors.Is(w.storeAs(ann, StoreUpdate{Do: StoreTxn, Txn: t}).Err, ErrDenied)
	}
	if passed != may {
		return fmt.Sprintf("ROLES: %+v has passed: %v, with %+v", what, passed, w.s.store.Auth())
	}
	return ""
}

// Each update is checked by the roles of its moment. A restored state has the same users, roles and logins.
func TestRightsModel(t *testing.T) {
	testseed.Each(t, 20, 2000, func(seed uint64) string {
		w := rightsTest{withUsers(t), rand.New(rand.NewPCG(seed, 0))}
		for i := range 500 {
			bad := w.step()
			if bad != "" {
				return bad
			}
			if i%100 == 0 {
				again, err := Restore(w.s.Snapshot(), nil)
				if err != nil || !bytes.Equal(snapshotOf(again), snapshotOf(w.s)) {
					return fmt.Sprint("SNAPSHOT: it does not restore the state: ", err)
				}
				w.s = again
			}
		}
		return ""
	})
}

// An update that is under way does not pass after its login has lapsed.
func TestLoginsLapse(t *testing.T) {
	put := StoreUpdate{Do: StoreTxn, Txn: Txn{Then: []Op{putOp("k", 1)}}}
	for name, changes := range map[string][]AuthChange{
		"password": {{Do: AuthSetPassword, User: "ann", Hash: "h"}},
		"new user": {{Do: AuthDeleteUser, User: "ann"}, {Do: AuthAddUser, User: "ann", Hash: "h"}},
	} {
		c := withUsers(t)
		old := c.s.store.Auth().User("ann").Login()
		for _, change := range append(changes, AuthChange{Do: AuthGrantRole, User: "ann", Role: RootName}) {
			_ = c.changeAuth(change)
		}
		for caller, want := range map[update.Caller]error{
			old: ErrLapsed, update.Lapsed: ErrLapsed, {}: ErrNoUser, {User: "eve"}: ErrDenied,
			{User: "ann"}: nil, c.s.store.Auth().User("ann").Login(): nil,
		} {
			if err := c.storeAs(caller, put).Err; !errors.Is(err, want) {
				t.Errorf("LOGIN: %s: %+v gets %v, want %v", name, caller, err, want)
			}
		}
	}
}

// A native program has no token that it could renew. So its login outlasts a break of authentication.
func TestLoginOutlastsBreak(t *testing.T) {
	c := withUsers(t)
	before := c.s.store.Auth()
	_ = c.changeAuth(AuthChange{Do: AuthDisable})
	_ = c.changeAuth(AuthChange{Do: AuthEnable})
	after := restored(t, c.s).store.Auth()
	if err := after.RightsOf(before.User("ann").Login()).Login(); err != nil || after.EnabledAt() <= before.EnabledAt() {
		t.Errorf("got %v, and tokens from %d on", err, after.EnabledAt())
	}
}

func TestOnlyRootAdministers(t *testing.T) {
	c := withUsers(t)
	_ = c.changeAuth(AuthChange{Do: AuthGrantKeys, Role: "r0", Grant: Grant{Keys: AllKeys, Read: true, Write: true}})
	ann := update.Caller{User: "ann"}
	for _, u := range []StoreUpdate{
		{Do: StoreAuth, Auth: &AuthChange{Do: AuthDisable}}, {Do: StoreCompact, Revision: 1},
		{Do: StoreImport, Import: &Import{}}, {Do: StoreAuth, Auth: &AuthChange{Do: AuthReplace, All: &Auth{}}},
	} {
		if err := c.storeAs(ann, u).Err; !errors.Is(err, ErrDenied) {
			t.Errorf("ADMIN: %+v: %v", u, err)
		}
	}
	step := (&ExactStep{Do: ExactBegin, ID: 1}).Append(nil)
	if a := c.as(ann, func(b []byte, o *update.Operation) []byte { return o.AppendExact(b, step) }).Answer; a.Outcome != update.Refused {
		t.Errorf("ADMIN: an exact import: %+v", a)
	}
}

// Release 0.2.0 ignores an update with a caller, and refuses the new updates of the store.
func TestUsersNeedRules3(t *testing.T) {
	c := withStore(DefaultBytes)
	for _, u := range []*StoreUpdate{
		{Do: StoreAuth, Auth: &AuthChange{Do: AuthAddRole, Role: "r"}},
		{Do: StoreTxn, Txn: Txn{Then: []Op{{Kind: OpRange, Keys: AllKeys}}}, WithReads: true},
	} {
		if a := c.storeUpdate(u).Answer; a.Outcome != update.Invalid {
			t.Errorf("%+v: %+v", u, a)
		}
	}
	if a := c.as(update.Root, func(b []byte,
		o *update.Operation) []byte {
		return o.AppendPut(b, "k", nil)
	}); a.Client != 0 {
		t.Errorf("%+v", a)
	}
}

func TestUsersAreBounded(t *testing.T) {
	c := withUsers(t)
	var err error
	for i := 0; err == nil; i++ {
		key := fmt.Appendf(make([]byte, 100_000), "%d", i)
		err = c.changeAuth(AuthChange{Do: AuthGrantKeys, Role: "r0", Grant: Grant{Keys: Keys{Key: key}, Read: true}})
	}
	all := c.s.store.Auth()
	if !errors.Is(err, ErrAuthFull) || c.changeAuth(AuthChange{Do: AuthReplace, All: all}) != nil {
		t.Errorf("got %v, or the most users do not fit into one update", err)
	}
}

func FuzzReadAuth(f *testing.F) {
	c := withUsers(f)
	_ = c.changeAuth(AuthChange{Do: AuthGrantKeys, Role: "r0", Grant: Grant{Keys: AllKeys, Read: true}})
	f.Add(c.s.store.Auth().Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := ReadAuth(b)
		if err != nil {
			return
		}
		for i := range a.Users {
			_ = a.RightsOf(a.Users[i].Login()).Read(AllKeys)
		}
		again, err := ReadAuth(a.Append(nil))
		if err != nil || !bytes.Equal(again.Append(nil), a.Append(nil)) {
			t.Errorf("%+v does not come back: %v", a, err)
		}
	})
}

// The other spaces get half of the room that a closed store leaves, and their locks the reserve beyond that.
func TestStoreKeepsRoom(t *testing.T) {
	const limit = 64 << 20
	c := guardedStore(limit)
	other := enter(c.s, 2)
	fill := func() (why string) {
		for size := 1 << 19; size > 0; other.Confirmed = other.Number {
			a := c.s.Apply(other.next("m").AppendPut(nil, fmt.Sprint(other.Number), make([]byte, size))).Answer
			if a.Outcome == update.Full {
				size, why = size/2, string(a.Value)
			}
		}
		return why
	}
	why := fill()
	locks, _ := lockAll(other)
	if size := c.s.Size("main"); size < limit/2 || size > limit/2+ReserveBytes || !strings.Contains(why, "half") {
		t.Fatalf("ROOM: the other space has %d bytes with %d locks: %s", size, locks, why)
	}
	step := (&ExactStep{Do: ExactBegin, ID: 1, Size: 1 << 20}).Append(nil)
	if a := c.s.Apply(other.next("").AppendExact(nil, step)).Answer; a.Outcome != update.Full {
		t.Errorf("ROOM: an exact import: %+v", a)
	}
	c.s.Apply(update.AppendLeave(nil, other.Client))
	for c.storeOps(putOp(fmt.Sprint(c.Number), 1<<19)).Result.Err == nil {
	}
	other = enter(c.s, 3)
	if n, _ := lockAll(other); c.s.Size(update.StoreSpace) < limit/2-1<<20 || n < locks*9/10 {
		t.Errorf("ROOM: a full store has %d bytes, and leaves room for %d locks", c.s.Size(update.StoreSpace), n)
	}
}

// Only an open port of the same daemon ends its guard.
func TestGuardOutlastsPort(t *testing.T) {
	s := guardedStore(DefaultBytes).s
	for _, x := range []struct {
		port update.Port
		want bool
	}{{update.Port{Name: "a"}, true}, {update.Port{Name: "b", URL: "http://b"}, true},
		{update.Port{Name: "a", URL: "http://a"}, false}} {
		s.Apply(x.port.Append(nil))
		if s = restored(t, s); s.store.IsGuarded() != x.want {
			t.Errorf("after %+v, guarded is not %v", x.port, x.want)
		}
	}
}

// A change of users and roles that fails, or is in effect already, changes nothing.
func TestVoidAuthChanges(t *testing.T) {
	long := strings.Repeat("x", MaxAuthName+1)
	disable, enable := AuthChange{Do: AuthDisable}, AuthChange{Do: AuthEnable}
	deleteRoot := AuthChange{Do: AuthDeleteUser, User: RootName}
	demoteRoot := AuthChange{Do: AuthRevokeRole, User: RootName, Role: RootName}
	for _, row := range []struct {
		before []AuthChange
		change AuthChange
		want   error
	}{
		{nil, enable, nil},
		{[]AuthChange{disable}, disable, nil},
		{[]AuthChange{disable, deleteRoot}, enable, ErrNoRootUser},
		{[]AuthChange{disable, demoteRoot}, enable, ErrNoRootRole},
		{nil, deleteRoot, ErrAuthChange},
		{nil, demoteRoot, ErrAuthChange},
		{nil, AuthChange{Do: AuthAddUser}, ErrNoUser},
		{nil, AuthChange{Do: AuthAddUser, User: long}, ErrAuthName},
		{nil, AuthChange{Do: AuthAddUser, User: "ann", Hash: "new"}, ErrUserExists},
		{nil, AuthChange{Do: AuthSetPassword, User: "eve"}, ErrUnknownUser},
		{nil, AuthChange{Do: AuthGrantRole, User: "ann", Role: "r9"}, ErrUnknownRole},
		{nil, AuthChange{Do: AuthAddRole}, ErrEmptyRole},
		{nil, AuthChange{Do: AuthAddRole, Role: long}, ErrAuthName},
		{nil, AuthChange{Do: AuthDeleteRole, Role: "r9"}, ErrUnknownRole},
	} {
		c := withUsers(t)
		for _, change := range row.before {
			_ = c.changeAuth(change)
		}
		before := c.s.store.Auth().Append(nil)
		err := c.changeAuth(row.change)
		if !errors.Is(err, row.want) || !bytes.Equal(c.s.store.Auth().Append(nil), before) {
			t.Errorf("%+v: got %v, want %v and no change", row.change, err, row.want)
		}
	}
}

// A backup cannot bring users and roles that no changes could have created.
func TestInvalidAuth(t *testing.T) {
	for want, a := range map[string]Auth{
		`user "a" is out of order`: {Users: []User{{Name: "b"}, {Name: "a"}}},
		`role "a" is out of order`: {Roles: []Role{{Name: "b"}, {Name: "a"}}},
		`"a" is unknown`:           {Users: []User{{Name: "a", Roles: []string{"r"}}}},
		"without a right":          {Roles: []Role{{Name: "r", Grants: []Grant{{Keys: AllKeys}}}}},
		"no user root with":        {Enabled: true, Users: []User{{Name: RootName}}},
		"delete some":              {Users: []User{{Name: "a", Hash: strings.Repeat("x", MaxAuthBytes)}}},
	} {
		if _, err := ReadAuth(a.Append(nil)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
