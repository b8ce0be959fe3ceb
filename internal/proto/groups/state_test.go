// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"evensong/internal/proto/evs"
)

// statePart is a decoded part of a state, as the diagram has it.
type statePart struct {
	ring   evs.RingID
	cover  []uint16
	part   uint32
	last   bool
	groups []stateGroup
}

type stateGroup struct {
	name      string
	id        evs.ViewID
	signalled bool
	members   []stateMember
}

type stateMember struct {
	daemon  uint16
	session uint64
	user    string
}

// parseState reads one part for a configuration of n daemons.
func parseState(p []byte, n int) (s statePart, ok bool) {
	if len(p) == 0 || op(p[0]) != opState {
		return s, false
	}
	h, ok := parseStateHead(p, n)
	if !ok {
		return s, false
	}
	s = statePart{ring: h.ring, cover: h.cover, part: h.part, last: h.last}
	_, ok = h.checkGroups(position{})
	if !ok {
		return s, false
	}
	for b := h.rest; len(b) > 0; {
		g, _ := takeGroup(b)
		group := stateGroup{name: string(g.name), id: g.id, signalled: g.signalled}
		b = g.members
		for range g.count {
			var x memberEntry
			x, b, _ = takeMember(b)
			group.members = append(group.members, stateMember{x.daemon, x.session, string(x.user)})
		}
		s.groups = append(s.groups, group)
	}
	return s, true
}

// encodeState encodes groups as the state of the daemons in cover.
func encodeState(ring evs.RingID, cover []uint16, groups []stateGroup, limit int) (parts [][]byte) {
	w := newPart(ring, cover, 0, limit)
	for i := range groups {
		w.begin()
		g := &groups[i]
		for _, m := range g.members {
			for !w.add(g.name, g.id, g.signalled, m.daemon, m.session, m.user) {
				parts = append(parts, w.end(false))
				w = newPart(ring, cover, uint32(len(parts)), limit)
			}
		}
	}
	return append(parts, w.end(true))
}

// ownState is the table as a state.
func (m *Machine) ownState() (out []stateGroup) {
	for g := range m.names.after("") {
		sg := stateGroup{name: g.name, id: g.id, signalled: g.signalled}
		for _, x := range g.members {
			sg.members = append(sg.members, stateMember{uint16(m.index[x.Proc]), x.Session, x.User})
		}
		out = append(out, sg)
	}
	return out
}

// A state is complete again after a transfer in parts of any size.
func TestStateParts(t *testing.T) {
	var groups []stateGroup
	for i := range 5 {
		g := stateGroup{name: fmt.Sprint("group", i), id: evs.ViewID{1, uint32(i), 3}, signalled: i%2 == 0}
		for j := range 7 * (i%3 + 1) {
			g.members = append(g.members, stateMember{uint16(j / 4), uint64(j), fmt.Sprint("user", j%4)})
		}
		groups = append(groups, g)
	}
	cover := []uint16{0, 1, 2, 3, 4, 5, 6}
	for _, limit := range []int{1, 60, 100, 333, 1000, 1 << 20} {
		me := evs.ProcID{Name: "me", Inc: 1}
		conf := &evs.Configuration{Members: make([]evs.ProcID, 8)}
		m := &Machine{cfg: Config{Me: me}, conf: conf, index: map[evs.ProcID]int{me: 7}, ex: exchange{covered: make([]bool, 8), left: 8}}
		parts := encodeState(evs.RingID{Seq: 1}, cover, groups, limit)
		var got []stateGroup
		for i, p := range parts {
			s, ok := parseState(p, 8)
			if !ok || s.last != (i == len(parts)-1) || len(p) > max(limit, 120) {
				t.Fatalf("limit %d: part %d of %d, %d bytes: %v", limit, i, len(parts), len(p), ok)
			}
			h, _ := parseStateHead(p, 8)
			if why := m.addPart(&h, nil); why != 0 {
				t.Fatalf("limit %d: part %d does not follow: %v", limit, i, why)
			}
			if m.addPart(&h, nil) != DropStatePart {
				t.Fatalf("limit %d: part %d came twice", limit, i)
			}
			if k := len(got); k > 0 && got[k-1].name == s.groups[0].name {
				got[k-1].members = append(got[k-1].members, s.groups[0].members...)
				s.groups = s.groups[1:]
			}
			got = append(got, s.groups...)
		}
		if !reflect.DeepEqual(got, groups) || m.ex.left != 1 {
			t.Fatalf("limit %d: got %+v", limit, got)
		}
		// The same through the reader that installs them.
		from, name, members := source{parts: m.ex.streams[0].parts}, "", 0
		for from.next(); from.ok; from.next() {
			if string(from.group.name) < name {
				t.Fatalf("limit %d: %s behind %s", limit, from.group.name, name)
			}
			name, from.rest = string(from.group.name), from.group.members
			for range from.group.count {
				_, from.rest, _ = takeMember(from.rest)
				members++
			}
		}
		if want := 7 * (1 + 2 + 3 + 1 + 2); members != want || slices.ContainsFunc(from.parts, func(b []byte) bool { return b != nil }) {
			t.Fatalf("limit %d: %d members, want %d", limit, members, want)
		}
	}
}
