// SPDX-License-Identifier: Apache-2.0

package data

import (
	"strings"
	"testing"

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
