// SPDX-License-Identifier: Apache-2.0

package data

import (
	"errors"
	"strings"
	"testing"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// CheckInvariants notices each kind of broken state.
func TestCheckInvariants(t *testing.T) {
	var s *State
	var sp *space
	var m *object
	var holder *client
	for _, x := range []struct {
		damage func()
		want   string
	}{
		{func() { s.inTransaction = true }, "has not ended"},
		{func() { s.bytes++ }, "but the state counts"},
		{func() { sp.bytes++; s.bytes++ }, "bytes, but counts"},
		{func() { s.names.remove("main") }, "in the sorted list"},
		{func() { delete(sp.objects, "m") }, "or unknown"},
		{func() { sp.add(&object{name: "e", kind: update.Map}) }, "is empty"},
		{func() { s.add(newSpace("e")) }, "is empty"},
		{func() { corrupt(m) }, "is damaged"},
		{func() { m.entries.FirstKey()[0] = 'z' }, "follows"},
		{func() { s.at = 1 }, "has version"},
		{func() { holder.ephemerals = holder.ephemerals[:1] }, "does not list it"},
		{func() { holder.ephemerals = append(holder.ephemerals, ephemeral{m, "z"}) }, "entries that do not exist"},
		{func() { delete(s.table.ids, holder.id) }, "not in the table"},
		{func() { s.table.unlink(holder); s.table.link(holder, false) }, "wrong ring"},
		{func() { holder.last++ }, "answers for operations"},
		{func() { s.table.answers++ }, "but the table counts"},
		{func() { s.table.held++ }, "but the table counts"},
		{func() { s.detach(holder) }, "has no owner"},
		{func() { holder.since = s.at + 1 }, "was attached"},
		{func() { s.owners[holder.owner].clients++ }, "clients, but counts"},
		{func() { s.owners[7] = &owner{} }, "has 0 clients"},
		{func() { s.locks.add(1, 1) }, "the locks are"},
		{func() { s.elections.add(1, 1) }, "the elections are"},
		{func() { sp.machineBytes++ }, "are exempt"},
	} {
		s = New(1000)
		c := enter(s, 1)
		enter(s, 2)
		c.transact(nil, put("m", "a", "1"), putEphemeral("m", "b"), putEphemeral("m", "c"),
			update.Write{Do: update.WriteAdd, Kind: update.Counter, Object: "n"})
		sp, holder = s.spaces["main"], s.table.rows[c.Client]
		m = sp.objects["m"]
		err := s.CheckInvariants()
		if err != nil {
			t.Fatal(err)
		}
		x.damage()
		err = s.CheckInvariants()
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%v, want %q", err, x.want)
		}
	}
}

// CheckInvariants notices if the tables of leases or of the history lose rows.
func TestCheckStoreInvariants(t *testing.T) {
	for _, row := range []struct {
		damage func(s *State, sp *space)
		want   string
	}{
		{func(_ *State, sp *space) { sp.leased = btree.Table{} }, "list 0 entries and 1 leases, and lack 1 rows"},
		{func(_ *State, sp *space) { sp.due = btree.Table{} }, "list 1 entries and 1 leases, and lack 1 rows"},
		{func(s *State, _ *space) { s.due = btree.Table{} }, "does not list the first deadline"},
		{func(s *State, _ *space) { s.store.byTime = btree.Table{} }, "and 0 rows"},
		{func(s *State, _ *space) { s.store.historyBytes++ }, "0 wrong ones"},
	} {
		s := usedStore().s
		row.damage(s, s.spaces[update.StoreSpace])
		if err := s.CheckInvariants(); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%v, want %q", err, row.want)
		}
	}
}

// Restore refuses a snapshot whose parts contradict each other.
func TestRestoreRefusesContradictions(t *testing.T) {
	var (
		s      *State
		sp     *space
		holder *client
	)
	for name, damage := range map[string]func(){
		"no rules":                    func() { s.rules = 0 },
		"a missing answer":            func() { holder.last++ },
		"a client without an owner":   func() { delete(s.owners, holder.owner) },
		"an owner without clients":    func() { s.owners[7] = &owner{} },
		"a holder without entries":    func() { sp.objects["m"].entries = sp.objects["n"].entries },
		"an entry without a holder":   func() { s.table.unlink(holder); s.table.link(holder, false) },
		"an unknown kind":             func() { sp.objects["n"].kind = update.Log + 1 },
		"a short counter":             func() { sp.objects[""].entries = sp.objects["n"].entries },
		"a lease that is missing":     func() { s.spaces[update.StoreSpace].leases = btree.Table{} },
		"a compaction of the future":  func() { s.store.compacted = s.store.revision + 1 },
		"a history of the future":     func() { s.store.revision = s.store.compacted },
		"authentication without root": func() { s.store.auth = &Auth{Enabled: true} },
	} {
		c := enterStore(guardedStore(DefaultBytes).s, 2)
		for _, u := range storeUpdates()[:5] {
			c.storeAs(update.Root, *u)
		}
		s = c.s
		c = enter(s, 3)
		c.transact(nil, putEphemeral("m", "k"), put("n", "k", "1"),
			update.Write{Do: update.WriteAdd, Kind: update.Counter, Object: "c"})
		sp, holder = s.spaces["main"], s.table.rows[c.Client]
		restored(t, s)
		damage()
		if _, err := Restore(s.Snapshot(), nil); !errors.Is(err, ErrSnapshot) {
			t.Errorf("%s: Restore returns %v", name, err)
		}
	}
}
