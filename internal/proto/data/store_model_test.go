// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// plainKeys are the keys of the store at one revision.
type plainKeys map[string]KeyValue

// in returns the keys of a range in their order.
func (p plainKeys) in(k Keys) (list []KeyValue) {
	for _, key := range slices.Sorted(maps.Keys(p)) {
		if isIn(k, key) {
			list = append(list, p[key])
		}
	}
	return list
}

func isIn(k Keys, key string) bool {
	from, end := string(k.Key), string(k.End)
	return end == "" && key == from || end != "" && key >= from && (end == "\x00" || key < end)
}

// plainStore is the model of the store. It has a full copy of the keys for each revision, and shares no code with it.
type plainStore struct {
	rules               uint64
	revision, compacted int64
	requested           int64 // the last compaction of a client
	past                map[int64]plainKeys
	events              map[int64][]Event
	keys                plainKeys // with the changes of the present update
	open                []Event   // these changes
	ephemeral           map[string]bool
	leases              map[int64]lease
	clock               uint64
}

func (m *plainStore) put(key string, value []byte, lease int64) {
	next := m.revision + 1
	kv := KeyValue{Key: []byte(key), Value: value, Create: next, Mod: next, Version: 1, Lease: lease}
	if old, found := m.keys[key]; found {
		kv.Create, kv.Version = old.Create, old.Version+1
	}
	m.keys[key] = kv
	m.open = append(m.open, Event{KeyValue: kv})
	delete(m.ephemeral, key)
}

func (m *plainStore) deleteIf(gone func(KeyValue) bool) (were []KeyValue) {
	for _, kv := range m.keys.in(AllKeys) {
		if gone(kv) {
			delete(m.keys, string(kv.Key))
			delete(m.ephemeral, string(kv.Key))
			m.open = append(m.open, Event{KeyValue: KeyValue{Key: kv.Key, Mod: m.revision + 1}, Deleted: true})
			were = append(were, kv)
		}
	}
	return were
}

func (m *plainStore) pending() int64 { return m.revision + int64(min(len(m.open), 1)) }

// end ends an update.
func (m *plainStore) end() {
	if len(m.open) > 0 {
		m.revision++
		m.past[m.revision], m.events[m.revision], m.open = maps.Clone(m.keys), m.open, nil
	}
	maps.DeleteFunc(m.leases, func(id int64, l lease) bool { return !l.granted && len(m.leased(id)) == 0 })
}

func (m *plainStore) leased(id int64) (keys [][]byte) {
	for _, kv := range m.keys.in(AllKeys) {
		if kv.Lease == id {
			keys = append(keys, kv.Key)
		}
	}
	return keys
}

func (m *plainStore) endLease(id int64) {
	m.deleteIf(func(kv KeyValue) bool { return kv.Lease == id })
	delete(m.leases, id)
}

// leaseIDs returns the leases in the order of their table.
func (m *plainStore) leaseIDs() []int64 {
	return slices.SortedFunc(maps.Keys(m.leases), func(a, b int64) int { return cmp.Compare(uint64(a), uint64(b)) })
}

func (m *plainStore) tick() {
	if len(m.leases) > 0 {
		m.clock += tickMillis
	}
	ids := m.leaseIDs()
	slices.SortStableFunc(ids, func(a, b int64) int { return cmp.Compare(m.leases[a].deadline, m.leases[b].deadline) })
	for _, id := range ids {
		if m.leases[id].deadline <= m.clock {
			m.endLease(id)
			if m.rules >= 3 {
				m.end()
			}
		}
	}
}

func orderBy(f Field, a, b KeyValue) int {
	return [...]int{
		FieldKey: cmp.Compare(string(a.Key), string(b.Key)), FieldValue: cmp.Compare(string(a.Value), string(b.Value)),
		FieldVersion: cmp.Compare(a.Version, b.Version), FieldCreate: cmp.Compare(a.Create, b.Create),
		FieldMod: cmp.Compare(a.Mod, b.Mod), FieldLease: cmp.Compare(a.Lease, b.Lease),
	}[f]
}

// succeeds decides the comparisons on the keys before the update.
func (m *plainStore) succeeds(t *Txn) bool {
	for _, c := range t.If {
		list := m.past[m.revision].in(c.Keys)
		if len(list) == 0 && c.Field == FieldValue {
			return false
		}
		if len(list) == 0 {
			list = []KeyValue{{}}
		}
		for _, kv := range list {
			if ![]bool{c.Less, c.Equal, c.Greater}[orderBy(c.Field, kv, c.With)+1] {
				return false
			}
		}
	}
	return true
}

// refusal returns the first error of the chosen operations.
func (m *plainStore) refusal(t *Txn) (err error) {
	for _, op := range t.Branch(m.succeeds(t)) {
		_, hasKey := m.keys[string(op.Key)]
		_, hasLease := m.leases[op.Lease]
		switch {
		case err != nil:
		case op.Kind == OpTxn:
			err = m.refusal(op.Txn)
		case op.Query.Revision > m.revision:
			err = ErrFuture
		case op.Query.Revision != 0 && op.Query.Revision < m.compacted:
			err = ErrCompacted
		case op.Lease != 0 && !hasLease:
			err = ErrNoLease
		case (op.KeepValue || op.KeepLease) && !hasKey:
			err = ErrNoKey
		}
	}
	return err
}

func (m *plainStore) transact(t *Txn) *Result {
	if err := m.refusal(t); err != nil {
		return &Result{Err: err}
	}
	out := m.run(t)
	out.Revision = m.pending()
	return &out
}

func (m *plainStore) run(t *Txn) Result {
	out := Result{Succeeded: m.succeeds(t)}
	for _, op := range t.Branch(out.Succeeded) {
		var o Result
		switch op.Kind {
		case OpTxn:
			out.Results = append(out.Results, m.run(op.Txn))
			continue
		case OpRange:
			o = m.query(op.Keys, &op.Query)
		case OpPut:
			o.KVs = m.keys.in(op.Keys)
			if op.KeepValue {
				op.Value = m.keys[string(op.Key)].Value
			}
			if op.KeepLease {
				op.Lease = m.keys[string(op.Key)].Lease
			}
			m.put(string(op.Key), op.Value, op.Lease)
		case OpDelete:
			o.KVs = m.deleteIf(func(kv KeyValue) bool { return isIn(op.Keys, string(kv.Key)) })
			o.Count = int64(len(o.KVs))
		}
		if op.Kind != OpRange && !op.Previous {
			o.KVs = nil
		}
		o.Revision = m.pending()
		out.Results = append(out.Results, o)
	}
	return out
}

func (m *plainStore) query(k Keys, q *Query) (out Result) {
	list := m.keys.in(k)
	if q.Revision > 0 {
		list = m.past[q.Revision].in(k)
	}
	out.Count = int64(len(list))
	list = slices.DeleteFunc(list, func(kv KeyValue) bool {
		return q.CountOnly || kv.Mod < q.MinMod || kv.Create < q.MinCreate ||
			q.MaxMod != 0 && kv.Mod > q.MaxMod || q.MaxCreate != 0 && kv.Create > q.MaxCreate
	})
	slices.SortStableFunc(list, func(a, b KeyValue) int {
		if q.Descending {
			a, b = b, a
		}
		return orderBy(q.SortBy, a, b)
	})
	for _, kv := range list {
		if q.KeysOnly {
			kv.Value = nil
		}
		out.More = q.Limit > 0 && int64(len(out.KVs)) == q.Limit
		if !out.More {
			out.KVs = append(out.KVs, kv)
		}
	}
	return out
}

// watch returns the events from a revision on.
func (m *plainStore) watch(w *Watch, from int64) (events []Event) {
	for revision := from; revision <= m.revision; revision++ {
		for _, e := range m.events[revision] {
			old, found := m.past[revision-1][string(e.Key)]
			if w.Previous && found && e.Create != revision && revision-1 >= m.compacted {
				e.Previous = &old
			}
			if isIn(w.Keys, string(e.Key)) && (e.Deleted && !w.NoDelete || !e.Deleted && !w.NoPut) {
				events = append(events, e)
			}
		}
	}
	return events
}

func showKey(kv *KeyValue) string {
	if kv == nil {
		return "none"
	}
	return fmt.Sprintf("%q=%.8s*%d c%d m%d v%d l%d",
		kv.Key, kv.Value, len(kv.Value), kv.Create, kv.Mod, kv.Version, kv.Lease)
}

func showResult(r *Result) string {
	if r.Err != nil {
		return r.Err.Error()
	}
	parts := []string{fmt.Sprintf("at %d %t count %d more %t", r.Revision, r.Succeeded, r.Count, r.More)}
	promised := r.Size()
	keys := 0
	bytes := 0
	for kv := range r.All() {
		parts = append(parts, showKey(kv))
		keys++
		bytes += kv.size()
	}
	if len(r.Results) == 0 && (keys != promised.Keys || bytes > promised.Bytes) {
		parts = append(parts, fmt.Sprintf("%d keys of %d bytes, but the size is %+v", keys, bytes, promised))
	}
	for i := range r.Results {
		parts = append(parts, showResult(&r.Results[i]))
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

func showEvents(events []Event) string {
	var b strings.Builder
	for i := range events {
		e := &events[i]
		fmt.Fprintf(&b, "%s deleted %t previous %s\n", showKey(&e.KeyValue), e.Deleted, showKey(e.Previous))
	}
	return b.String()
}

// A view lists a long range only when the caller reads it. The keys and their promised size must fit the model.
func TestListingsOfView(t *testing.T) {
	c, model := withStore(DefaultBytes), &plainStore{keys: plainKeys{}}
	for i := range 30 {
		op := putOp(fmt.Sprint(i*7%20), i%4+1)
		c.storeOps(op)
		revision, old := int64(i+2), model.keys[string(op.Key)]
		model.keys[string(op.Key)] = KeyValue{
			Key: op.Key, Value: op.Value, Create: cmp.Or(old.Create, revision), Mod: revision, Version: old.Version + 1,
		}
	}
	for _, q := range []Query{
		{Limit: fewKeys + 1}, {KeysOnly: true, MinMod: 20}, {Descending: true},
		{SortBy: FieldMod, Limit: fewKeys + 1, MaxCreate: 15}, {SortBy: FieldValue, KeysOnly: true},
	} {
		got := c.s.StoreView().Answer(&Txn{Then: []Op{{Kind: OpRange, Keys: AllKeys, Query: q}}}, nil).Results[0]
		want := model.query(AllKeys, &q)
		want.Revision = 31
		if got, want := showResult(&got), showResult(&want); got != want {
			t.Errorf("%+v:\n got %s\nwant %s", q, got, want)
		}
	}
}
