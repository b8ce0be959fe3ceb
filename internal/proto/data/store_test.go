// SPDX-License-Identifier: Apache-2.0

package data

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

func enterStore(s *State, id uint64) *session {
	c := enter(s, id)
	c.Space = update.StoreSpace
	return c
}

// withStore returns a client of new data with a store.
func withStore(limit uint64) *session {
	s := newWithRules(2)
	s.Apply(update.AppendLimit(nil, limit))
	s.Apply(update.Port{Name: "a", URL: "http://a"}.Append(nil))
	return enterStore(s, 1)
}

func (c *session) storeUpdate(u *StoreUpdate) Applied {
	c.Confirmed = c.Number
	return c.s.Apply(c.next(update.StoreMap).AppendStore(nil, u.Append(nil)))
}

func (c *session) storeOps(ops ...Op) Applied {
	return c.storeUpdate(&StoreUpdate{Do: StoreTxn, Txn: Txn{Then: ops}})
}

func putOp(key string, size int) Op {
	return Op{Kind: OpPut, Keys: Keys{Key: []byte(key)}, Value: make([]byte, size)}
}

// storeUpdates returns an update of each verb, with all forms of operations. They fit a store with the lease -7.
func storeUpdates() []*StoreUpdate {
	leased, kept := putOp("a\x00b", 3), putOp("k", 0)
	leased.Lease, kept.KeepValue, kept.KeepLease = -7, true, true
	inner := &Txn{If: []Compare{{Keys: AllKeys, Field: FieldValue, Less: true}}, Else: []Op{leased}}
	return []*StoreUpdate{
		{Do: StoreGrant, Lease: -7, TTL: time.Second},
		{Do: StoreTxn, Txn: Txn{Then: []Op{leased, putOp("k", 1)}}},
		{Do: StoreTxn, Txn: Txn{
			If:   []Compare{{Keys: Keys{Key: []byte("k")}, Field: FieldMod, Greater: true}},
			Then: []Op{kept, {Kind: OpRange, Query: Query{Revision: 2}}, {Kind: OpTxn, Txn: inner}},
		}},
		{Do: StoreRenew, Leases: []int64{-7, 1}},
		{Do: StoreCompact, Revision: 2},
		{Do: StoreTxn, Txn: Txn{Then: []Op{{Kind: OpDelete, Keys: AllKeys}}}},
		{Do: StoreRevoke, Lease: -7},
		{Do: StoreImport, Import: &Import{Replace: true, Keys: []StoredKey{{KeyValue{Key: []byte("k")}, time.Second}}}},
		{Do: StoreImport, Import: &Import{
			Revision: 90, Leases: []LeaseInfo{{ID: 5, TTL: time.Minute, Left: time.Second}},
			Keys: []StoredKey{{KeyValue: KeyValue{Key: []byte("i"), Create: 2, Mod: 80, Version: 3, Lease: 5}}},
		}},
	}
}

// usedStore returns a client of a store with keys, a lease and a history.
func usedStore() *session {
	c := withStore(DefaultBytes)
	for _, u := range storeUpdates()[:5] {
		c.storeUpdate(u)
	}
	return c
}

// readStore reads all that a store has. It must not panic, whatever snapshot the store comes from.
func readStore(s *State) string {
	st := s.Store()
	if st == nil {
		return ""
	}
	from, work := max(st.Compacted(), 1), ShortWork
	events, _ := st.Events(&Watch{Keys: AllKeys, Previous: true}, Moment{Revision: from}, st.Revision(), &work)
	t := &Txn{Then: []Op{{Kind: OpRange, Keys: AllKeys}, {Kind: OpRange, Keys: AllKeys, Query: Query{Revision: from}}}}
	return fmt.Sprint(showEvents(events), showResult(s.StoreView().Answer(t, nil)), s.Leases(), st.Ports())
}

// FuzzStoreUpdate applies any arguments to a store. Unless the update is done, it changes nothing.
func FuzzStoreUpdate(f *testing.F) {
	for _, u := range storeUpdates() {
		f.Add(u.Append(nil))
	}
	f.Fuzz(func(t *testing.T, arguments []byte) {
		c := usedStore()
		s, encoded := c.s, c.next(update.StoreMap).AppendStore(nil, arguments)
		before := readStore(s)
		Work(encoded)
		WithoutRoom(encoded)
		if _, err := update.Inspect(encoded); err == nil {
			t.Error("a program may send an update of the store")
		}
		a := s.Apply(encoded)
		if o := a.Answer.Outcome; o == update.Frozen ||
			(o != update.Done && (readStore(s) != before || len(a.Changes) > 0)) {
			t.Errorf("%v %s, and the store has changed from\n%s\nto\n%s", o, a.Answer.Value, before, readStore(s))
		}
		r, err := Restore(s.Snapshot(), nil)
		if err = errors.Join(err, s.CheckInvariants()); err != nil || readStore(r) != readStore(s) {
			t.Errorf("restored: %v", err)
		}
	})
}

// Updates of the store are nothing to rules 1. The digest comes from release 9a6e7e61, with Skip in their place.
func TestStoreKeepsRules1(t *testing.T) {
	const want = 0x39d2398b1ac16cec
	s, r, digest := New(1000), rand.New(rand.NewPCG(1, 1)), fnv.New64a()
	c := enterStore(s, 1)
	for i := range 100 {
		s.Apply(c.next(update.StoreMap).AppendPut(nil, fmt.Sprint(i%7), []byte("v")))
		random(s, r, 50)
		s.Apply(update.Port{Name: "a", URL: "http://a"}.Append(nil))
		o := c.Operation
		o.Number++
		s.Apply(o.AppendStore(nil, storeUpdates()[i%7].Append(nil)))
		digest.Write(snapshotOf(s))
	}
	if got := digest.Sum64(); got != want || s.Store() != nil {
		t.Errorf("the digest is %#x, want %#x; the store is %v", got, uint64(want), s.Store())
	}
}

func TestHistoryIsBounded(t *testing.T) {
	const limit, size = 400 << 10, 10 << 10
	c := withStore(limit)
	st := c.s.Store()
	for i := range 300 {
		a := c.storeOps(putOp(fmt.Sprint(i%5), size))
		if a.Result.Err != nil || st.HistoryBytes() > limit/historyShare+2*size {
			t.Fatalf("put %d: %v; the history has %d bytes", i, a.Result.Err, st.HistoryBytes())
		}
	}
	keys := 5
	for c.storeOps(putOp(fmt.Sprint(keys), size)).Result.Err == nil {
		keys++
	}
	c.s.Apply(update.AppendLimit(nil, limit/2))
	if a := c.storeOps(Op{Kind: OpDelete, Keys: AllKeys}); a.Result.Err != nil || keys < limit/size-2 {
		t.Fatalf("the delete of %d keys in full data: %v", keys, a.Result.Err)
	}
	c.storeOps()
	c.storeOps()
	work := 100 * ShortWork
	events, _ := st.Events(&Watch{Keys: AllKeys}, Moment{Revision: st.Compacted()}, st.Revision(), &work)
	if len(events) != keys || st.Compacted() != st.Revision() {
		t.Errorf("the newest revision has %d of %d events, and %d is compacted", len(events), keys, st.Compacted())
	}
	c.storeOps(putOp("k", 1))
	c.storeOps()
	if c.s.ExcessHistory() > 0 {
		t.Errorf("%d bytes of an older revision stay", st.HistoryBytes())
	}
}

func TestCompactionIsGradual(t *testing.T) {
	c := withStore(DefaultBytes)
	st := c.s.Store()
	for range 100 {
		c.storeOps(putOp("k", compactedStep/4))
	}
	c.storeUpdate(&StoreUpdate{Do: StoreCompact, Revision: st.Revision()})
	updates := 0
	for ; st.byTime.Len() > 1 && updates < 100; updates++ {
		c.storeOps()
	}
	if updates != 25 || st.byTime.Len() != 1 {
		t.Errorf("%d records are left after %d updates", st.byTime.Len(), updates)
	}
}

// A sort with a limit cuts its keys several times.
func TestSortOfManyKeys(t *testing.T) {
	c := withStore(DefaultBytes)
	for i := range 500 {
		c.storeOps(putOp(fmt.Sprint(i*7%500), 0))
	}
	q := Query{SortBy: FieldMod, Descending: true, Limit: 2}
	got := showResult(&c.s.Store().Answer(&Txn{Then: []Op{{Kind: OpRange, Keys: AllKeys, Query: q}}}, nil).Results[0])
	if want := `(at 501 false count 500 more true, "493"=*0 c501 m501 v1 l0, "486"=*0 c500 m500 v1 l0)`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// A panic may leave half of an update. The history cannot show that, so each watcher must be behind the compaction.
func TestFrozenStore(t *testing.T) {
	c := usedStore()
	s, st := c.s, c.s.Store()
	next := st.Revision() + 1
	corrupt(st.keys) // the next put panics
	for range 2 {
		a := c.storeOps(putOp("k", 1))
		if a.Answer.Outcome != update.Frozen || a.Result != nil || !strings.Contains(st.Frozen(), "runtime error") {
			t.Fatalf("%v %s", a.Answer.Outcome, a.Answer.Value)
		}
	}
	if st.Compacted() <= next {
		t.Errorf("a watcher at revision %d would go on: only %d is compacted", next, st.Compacted())
	}
	advanceClock(s, 2*time.Second)
	r, err := Restore(s.Snapshot(), nil)
	if err = errors.Join(err, s.CheckInvariants()); err != nil || r.Store().Frozen() == "" || s.Clock().Leases {
		t.Errorf("%v; leases exist: %t", err, s.Clock().Leases)
	}
}

// Data that may have lost updates repeats no revision.
func TestStoreAfterRecovery(t *testing.T) {
	c := usedStore()
	st := c.s.Store()
	c.transact(nil, putEphemeral(update.StoreMap, "e"))
	id, before := st.ID(), st.Revision()
	c.s.Apply(update.AppendBegin(nil, 5000))
	if st.Revision() != before+RevisionLeap || st.Compacted() != st.Revision() || st.ID() != id {
		t.Errorf("revision %d has become %d, and %d is compacted", before, st.Revision(), st.Compacted())
	}
	if err := c.s.CheckInvariants(); err != nil || c.s.Len(update.StoreSpace, update.StoreMap) != 2 {
		t.Errorf("%v; %s", err, readStore(c.s))
	}
}

func TestDeleteSpaceEndsGrantedLeases(t *testing.T) {
	c := usedStore()
	c.storeUpdate(&StoreUpdate{Do: StoreGrant, TTL: time.Second})
	c.transact(nil, update.DeletePrefix(update.StoreMap, ""))
	kept := c.s.Leases()
	c.transact(nil, update.DeleteSpace())
	if err := c.s.CheckInvariants(); err != nil || len(kept) != 2 || len(c.s.Leases()) > 0 {
		t.Errorf("%v; the leases are %d without the map, and %d without the space", err, kept, c.s.Leases())
	}
}

// An update can delete an unlisted range, and also end the session of a client that the table has no room for.
func TestChangesBesideUnlistedRange(t *testing.T) {
	for _, unlisted := range []Range{{Space: "other"}, {Space: update.StoreSpace, Object: update.StoreMap, From: "x"}} {
		c := withStore(DefaultBytes)
		c.storeOps(putOp("a", 1))
		s := c.s
		s.changes, s.unlisted = nil, &unlisted
		s.expire(s.store.keys, []byte("a"))
		s.boundChanges(0)
		if len(s.changes) != 1 {
			t.Errorf("beside %+v, copies get the changes %v", unlisted, s.changes)
		}
	}
}

func TestInvalidImports(t *testing.T) {
	for want, m := range map[string]Import{
		"a time left within": {Leases: []LeaseInfo{{ID: 1, TTL: time.Second, Left: time.Minute}}},
		"a key has 1 to":     {Keys: []StoredKey{{}}},
		"beside a lease":     {Keys: []StoredKey{{KeyValue{Key: []byte("k"), Lease: 1}, time.Second}}},
	} {
		if err := m.Check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
