// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// storeTest gives the same random updates to a state, to its model, and to a replica that no client reads.
type storeTest struct {
	forecast update.Forecast

	t           *testing.T
	r           *rand.Rand
	s, replica  *State
	m           *plainStore
	own, native *session
	copy        map[string]string // of a native program
	later       []func()          // checks of results and views, which must not change
	seen        map[string]int    // cases that the run has reached
}

func newStoreTest(t *testing.T, seed uint64, seen map[string]int) *storeTest {
	w := &storeTest{t: t, r: rand.New(rand.NewPCG(seed, 7)), s: New(1000), seen: seen}
	rules := 2 + seed%2
	w.s.Apply(update.AppendRules(nil, rules))
	w.s.Apply(update.AppendLimit(nil, []uint64{DefaultBytes, 60000, 6000}[seed%3]))
	w.own, w.native = enterStore(w.s, 1), enterStore(w.s, 2)
	w.native.transact(nil, put(update.StoreMap, "a", "old"), put(update.StoreMap, "bb", "old"))
	w.s.Apply(update.Port{Name: "a", URL: "http://a"}.Append(nil))
	w.copy = map[string]string{"a": "old", "bb": "old"}
	keys := plainKeys{}
	for key, value := range w.copy {
		keys[key] = KeyValue{Key: []byte(key), Value: []byte(value), Create: 1, Mod: 1, Version: 1}
	}
	w.m = &plainStore{
		rules: rules, requested: -1,
		revision: 1, compacted: -1, keys: keys, past: map[int64]plainKeys{1: maps.Clone(keys)},
		events: map[int64][]Event{}, ephemeral: map[string]bool{}, leases: map[int64]lease{},
	}
	w.s = w.restored(w.s)
	w.replica = w.restored(w.s)
	return w
}

func (w *storeTest) restored(s *State) *State {
	r, err := Restore(s.Snapshot(), nil)
	if err != nil {
		w.t.Fatalf("SNAPSHOT: %v", err)
	}
	r.listedLimit = 6 * listedCost
	return r
}

func (w *storeTest) same(what string, got, want any) {
	w.t.Helper()
	if a, b := fmt.Sprint(got), fmt.Sprint(want); a != b {
		w.t.Fatalf("STORE: position %d: %s:\n%s\nwant\n%s", w.s.At(), what, a, b)
	}
}

func (w *storeTest) oneIn(n int) bool { return w.r.IntN(n) == 0 }

// key returns a key of few letters, so that many keys begin others.
func (w *storeTest) key(letters string) (key []byte) {
	for range 1 + w.r.IntN(3) {
		key = append(key, letters[w.r.IntN(len(letters))])
	}
	return key
}

const anyLetters, nativeLetters = "\x00ab\xff", "\x00ab"

func (w *storeTest) keys() Keys {
	k := Keys{Key: w.key(anyLetters)}
	k.End = [][]byte{nil, nil, {0}, w.key(anyLetters), []byte(update.PrefixEnd(string(k.Key)))}[w.r.IntN(5)]
	return k
}

func (w *storeTest) value() []byte {
	letter := w.r.IntN(26)
	long := []int{btree.CopiedBytes, btree.AloneBytes}[letter%2] + 200
	return bytes.Repeat([]byte{byte('a' + letter)}, []int{0, 1, 1, 5, 5, 300, long}[w.r.IntN(7)])
}

// revision returns a revision near those that the store has.
func (w *storeTest) revision() int64 {
	least := max(w.m.compacted-1, w.m.revision-60, 0)
	return least + w.r.Int64N(w.m.revision+2-least)
}

// lease returns the ID of a lease that usually exists.
func (w *storeTest) lease() int64 {
	ids := append(w.m.leaseIDs(), w.r.Int64N(8)-3)
	return ids[w.r.IntN(len(ids))]
}

func (w *storeTest) query() (q Query) {
	past := &q.Revision
	for _, n := range []*int64{past, past, past, &q.MinMod, &q.MaxMod, &q.MinCreate, &q.MaxCreate} {
		if w.oneIn(6) {
			*n = w.revision()
		}
	}
	if w.oneIn(2) {
		q.SortBy, q.Descending = Field(w.r.IntN(5)), w.oneIn(2)
	}
	q.Limit, q.KeysOnly, q.CountOnly = w.r.Int64N(5), w.oneIn(5), w.oneIn(6)
	if w.oneIn(4) {
		q.Limit += fewKeys
	}
	return q
}

func (w *storeTest) txn(depth int, writes bool) *Txn {
	t := &Txn{}
	for range w.r.IntN(4) / 2 * (1 + w.r.IntN(2)) {
		t.If = append(t.If, Compare{
			Keys: w.keys(), Field: Field(1 + w.r.IntN(5)), Less: w.oneIn(2), Equal: w.oneIn(2), Greater: !w.oneIn(4),
			With: KeyValue{
				Value: w.value(), Create: w.revision(), Mod: w.revision(), Version: w.r.Int64N(3), Lease: w.lease(),
			},
		})
	}
	for _, ops := range []*[]Op{&t.Then, &t.Else} {
		for range 1 + w.r.IntN(4) {
			op := Op{Kind: OpRange, Keys: w.keys(), Query: w.query()}
			switch x := w.r.IntN(20); {
			case x == 0 && depth > 0:
				op = Op{Kind: OpTxn, Txn: w.txn(depth-1, writes)}
			case x == 1 && writes:
				op = Op{Kind: OpDelete, Keys: op.Keys, Previous: w.oneIn(2)}
			case x < 15 && writes:
				op = Op{Kind: OpPut, Keys: Keys{Key: op.Key}, Value: w.value(), Previous: w.oneIn(2)}
				op.KeepValue, op.KeepLease = w.oneIn(12), w.oneIn(12)
				if w.oneIn(4) {
					op.Lease = w.lease()
				}
			}
			*ops = append(*ops, op)
		}
	}
	return t
}

// apply applies an update at both replicas, and follows the compaction that the state has made before it.
func (w *storeTest) apply(encoded []byte, compacts bool) Applied {
	excess, bytes := w.s.ExcessHistory(), w.s.Bytes()
	w.replica.Apply(encoded)
	a, err := applyForeseen(&w.forecast, w.s, encoded)
	if err != nil {
		w.t.Fatal(err)
	}
	if c := w.s.store.Compacted(); excess > 0 && c > w.m.compacted && c <= w.m.revision && !compacts {
		w.m.compacted = c
		w.seen["self-compaction"]++
	}
	if w.s.Bytes() > max(bytes, w.s.Limit()+4*btree.CopiedBytes) { // a key that is put twice can hide some growth
		w.t.Fatalf("STORE: %d bytes exceed the limit", w.s.Bytes())
	}
	for _, c := range a.Changes {
		w.copy[string(c.Key)] = string(c.Value)
		if c.Value == nil {
			delete(w.copy, string(c.Key))
		}
	}
	if a.Unlisted != nil {
		w.seen["unlisted"]++
		maps.DeleteFunc(w.copy, func(key,
			_ string) bool {
			return a.Unlisted.contains([]byte(update.StoreMap), []byte(key))
		})
		a.Unlisted.scan(w.s.store.keys, func(e btree.Entry) bool {
			w.copy[string(e.Key)] = string(e.Value)
			return true
		})
	}
	return a
}

func (w *storeTest) update(u *StoreUpdate) *Result {
	w.own.Confirmed = w.own.Number
	update := w.own.next(update.StoreMap).AppendStore(nil, u.Append(nil))
	out := w.apply(update, u.Do == StoreCompact).Result
	w.seen[fmt.Sprint(out.Err)]++
	return out
}

// answer checks the answer to a transaction: from the state, and later from a view.
func (w *storeTest) answer(t *Txn, out, want *Result) {
	st, view := w.s.store, w.oneIn(4)
	if view {
		st = w.s.StoreView()
	} else {
		out = st.Answer(t, out)
		w.same("answer", showResult(out), showResult(want))
	}
	w.later = append(w.later, func() {
		var got string
		func() {
			defer func() {
				p := recover() // a view whose leaves have changed can be unreadable
				if p != nil {
					got = fmt.Sprint("panic: ", p)
				}
			}()
			if view {
				out = st.Answer(t, out)
			}
			got = showResult(out)
		}()
		w.same("answer after later updates", got, showResult(want))
	})
}

func (w *storeTest) write() {
	t := w.txn(2, true)
	out := w.update(&StoreUpdate{Do: StoreTxn, Txn: *t})
	if errors.Is(out.Err, ErrFull) && t.has(func(op *Op) bool { return op.Kind == OpPut }) && w.s.Limit() < 1<<20 {
		return
	}
	w.answer(t, out, w.m.transact(t))
}

func (w *storeTest) changeLease() {
	m, id := w.m, w.lease()
	l, found := m.leases[id]
	switch w.r.IntN(5) {
	case 0:
		out := w.update(&StoreUpdate{Do: StoreRevoke, Lease: id})
		w.same("revoke", out.Err, map[bool]error{false: ErrNoLease}[found])
		if found {
			m.endLease(id)
		}
	case 1:
		w.update(&StoreUpdate{Do: StoreRenew, Leases: []int64{id, id}})
		if found {
			l.deadline = m.clock + tickMillis + l.ttl
			m.leases[id] = l
		}
	default:
		ttl := 1 + w.r.Uint64N(3000)
		out := w.update(&StoreUpdate{Do: StoreGrant, Lease: id, TTL: time.Duration(ttl) * time.Millisecond})
		if errors.Is(out.Err, ErrFull) && w.s.Bytes()+leaseCost > w.s.Limit() {
			return
		}
		w.same("grant", out.Err, map[bool]error{true: ErrLeaseExists}[found])
		if !found {
			w.same("the ID is right", out.Lease == id && id != 0 || id == 0 && out.Lease > 0, true)
			m.leases[out.Lease] = lease{ttl, m.clock + tickMillis + ttl, true}
		}
	}
}

func (w *storeTest) compact() {
	w.apply(update.AppendLeave(nil, 0), false)
	w.apply(update.AppendLeave(nil, 0), false) // now the state needs no compaction of its own
	revision := w.revision()
	var want error
	last := w.m.requested
	if w.m.rules < 3 {
		last = min(w.m.compacted, w.m.revision-1)
	}
	switch {
	case revision <= last:
		want = ErrCompacted
	case revision > w.m.revision:
		want = ErrFuture
	default:
		w.m.compacted = max(w.m.compacted, revision)
		w.m.requested = revision
	}
	w.same("compact", w.update(&StoreUpdate{Do: StoreCompact, Revision: revision}).Err, want)
}

// writeNative makes a transaction of a native program. Some fail at their last write.
func (w *storeTest) writeNative() {
	var writes []update.Write
	for i := range 1 + w.r.IntN(4) {
		x := update.Write{Do: update.WriteVerb(1 + w.r.IntN(3)), Kind: update.Map, Object: update.StoreMap,
			Key: string(w.key(nativeLetters))}
		if i == 0 && w.oneIn(2) {
			x.Do, x.TTL = update.WriteExpiring, time.Second
		}
		x.Value = w.value()
		writes = append(writes, x)
	}
	if w.oneIn(4) {
		writes = append(writes, update.Write{})
	} else if w.oneIn(8) {
		writes = []update.Write{update.DeletePrefix(update.StoreMap, string(w.key(nativeLetters)[:w.r.IntN(2)]))}
	}
	w.native.Confirmed = w.native.Number
	a := w.apply(w.native.next("").AppendTransact(nil, nil, writes), false)
	if a.Answer.Outcome != update.Done {
		w.seen["rollback"]++
		return
	}
	m := w.m
	for _, x := range writes {
		switch x.Do {
		case update.WriteDelete:
			m.deleteIf(func(kv KeyValue) bool { return string(kv.Key) == x.Key })
		case update.WriteDeleteRange:
			m.deleteIf(func(kv KeyValue) bool { return bytes.HasPrefix(kv.Key, []byte(x.Key)) })
		case update.WriteExpiring:
			m.leases[int64(w.s.lastLease)] = lease{ttl: 1000, deadline: m.clock + tickMillis + 1000}
			m.put(x.Key, x.Value, int64(w.s.lastLease))
		default:
			m.put(x.Key, x.Value, 0)
			m.ephemeral[x.Key] = x.Do == update.WriteEphemeral
		}
	}
}

// watch reads events in steps. Little work makes the store stop within a revision.
func (w *storeTest) watch() {
	watch := &Watch{Keys: w.keys(), NoPut: w.oneIn(6), NoDelete: w.oneIn(6), Previous: w.oneIn(2)}
	from := max(w.revision(), w.m.compacted, 1)
	var got []Event
	for next := (Moment{Revision: from}); next.Revision <= w.m.revision; {
		work := []int{ShortWork, 1 + w.r.IntN(200), w.r.IntN(20)}[w.r.IntN(3)]
		var events []Event
		events, next = w.s.store.Events(watch, next, w.m.revision, &work)
		got = append(got, events...)
		if next.Index > 0 {
			w.seen["partial revision"]++
		}
	}
	want := showEvents(w.m.watch(watch, from))
	w.later = append(w.later, func() { w.same("events", showEvents(got), want) })
}

func (w *storeTest) step() {
	switch x := w.r.IntN(100); {
	case x < 50:
		w.write()
	case x < 62:
		w.changeLease()
	case x < 70:
		before := w.m.revision
		w.apply(AppendTick(nil, 1, w.m.clock), false)
		w.m.tick()
		if w.m.revision > before+1 {
			w.seen["several revisions"]++
		}
	case x < 72:
		w.compact()
	case x < 74:
		_, since, _, _ := w.s.Session(w.native.Client)
		w.apply(update.AppendPart(nil, w.native.Client, since), false)
		w.m.deleteIf(func(kv KeyValue) bool { return w.m.ephemeral[string(kv.Key)] })
	case x < 78:
		key, value := string(w.key(nativeLetters)), w.value()
		if w.apply(w.native.next(update.StoreMap).AppendPut(nil, key, value), false).Answer.Outcome == update.Done {
			w.m.put(key, value, 0)
		}
	default:
		w.writeNative()
	}
	w.m.end()
}

func (w *storeTest) check() {
	m, s := w.m, w.s
	w.same("revisions", []int64{s.store.Revision(), s.store.Compacted()}, []int64{m.revision, m.compacted})
	w.same("invariants", s.CheckInvariants(), nil)
	w.same("leases", s.Leases(), m.leaseIDs())
	if id := w.lease(); id != 0 {
		w.same("leased keys", s.LeasedKeys(id), m.leased(id))
		l := s.Lease(id)
		w.same("time to live", l.TTL.Milliseconds(), m.leases[id].ttl)
		promised := m.clock + uint64(l.Left.Milliseconds())
		w.same("the time left is true", l.TTL == 0 || promised < m.leases[id].deadline, true)
	}
	sameValue := func(kv KeyValue, value string) bool { return string(kv.Value) == value }
	w.same("the copy has the keys", maps.EqualFunc(m.keys, w.copy, sameValue), true)
	for _, t := range []*Txn{{Then: []Op{{Kind: OpRange, Keys: AllKeys}}}, w.txn(2, false)} {
		w.answer(t, nil, m.transact(t))
	}
	w.watch()
}

// compareReplicas lets either replica continue from a snapshot.
func (w *storeTest) compareReplicas() {
	for _, check := range w.later {
		check()
	}
	w.later = nil
	s := []**State{&w.s, &w.replica}[w.r.IntN(2)]
	*s = w.restored(*s)
	if w.s.Sum() != w.replica.Sum() || !bytes.Equal(snapshotOf(w.s), snapshotOf(w.replica)) {
		w.t.Fatalf("SNAPSHOT: the replicas differ at position %d", w.s.At())
	}
}

func snapshotOf(s *State) []byte { return slices.Concat(s.Snapshot()...) }

// TestStoreModel compares the store with its model.
func TestStoreModel(t *testing.T) {
	testlong.Test(t, "a long simulation")
	seen := map[string]int{}
	for seed := range testseed.Of(t, 6, 150) {
		w := newStoreTest(t, seed, seen)
		for range 400 {
			w.step()
			w.check()
			if w.oneIn(25) {
				w.compareReplicas()
			}
		}
		w.compareReplicas()
	}
	for _, c := range []any{
		"self-compaction", "unlisted", "rollback", "partial revision", "several revisions",
		ErrCompacted, ErrFuture, ErrNoKey, ErrNoLease, ErrLeaseExists, ErrFull,
	} {
		if testseed.Several() && seen[fmt.Sprint(c)] == 0 {
			t.Errorf("no run has reached this case: %v", c)
		}
	}
}
