// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testrelease"
)

// The ordered messages of level 4 keep their meaning and their bytes. A daemon drops a message in another form. Its
// table then differs, and after another form of state it waits forever.
func TestMessagesAsReleased(t *testing.T) {
	names := func(list ...string) (out [][]byte) {
		for _, n := range list {
			out = append(out, []byte(n))
		}
		return out
	}
	data := func(session uint64, user string, typ uint32, request uint32, body string) *Data {
		b, err := hex.DecodeString(body)
		if err != nil {
			t.Fatal(err)
		}
		hint := [4]byte{0x80, byte(b[0]), 0, 0x80} // these bodies begin with the same number
		return &Data{Session: session, Sender: user, Type: typ, Hint: hint, Groups: names("g"), Body: b, Request: request}
	}
	view := evs.ViewID{0xd80f3115, 2, 4}
	ring := evs.RingID{Seq: 3, Rep: 0x42642b7adeb86312}
	state := statePart{ring: ring, cover: []uint16{0, 1}, last: true, groups: []stateGroup{
		{name: "g", id: evs.ViewID{0xd80f3115, 2, 6}, members: []stateMember{{0, 1, "x"}}},
	}}
	meaning := map[string]any{
		"data":       data(1, "z", 16, 0, "0100000000000000390b54023b55e81f"),
		"cast":       data(1, "x", 32, 2, "02000000000000000b54023b55e81f60"),
		"join":       change{op: opJoin, num: 1, request: 1, user: []byte("y"), group: []byte("g"), member: []byte{}},
		"leave":      change{op: opLeave, num: 1, user: []byte("z"), group: []byte("g"), member: []byte{}},
		"disconnect": change{op: opDisconnect, num: 1, detail: evs.DetailLost, user: []byte("z"), group: []byte{}, member: []byte{}},
		"evict":      change{op: opEvict, num: 1, request: 3, view: view, user: []byte("x"), group: []byte("g"), member: []byte("#y#b")},
		"state":      state,
	}
	member := memberDigest(sessionDigest(evs.ProcID{Rank: 1, Name: "b", Inc: 2}, 3, "x"), "a longer name")
	member.add(viewDigest("a longer name", view, true))
	testrelease.Frozen(t, testrelease.WithLarge, "digest", appendDigest(nil, ring, state.cover, tableSum{1, member}))
	for form, meant := range meaning {
		var got any
		var ok bool
		frozen := func(sent []byte) []byte { return testrelease.Frozen(t, testrelease.WithLarge, form, sent) }
		switch want := meant.(type) {
		case *Data:
			var d Data
			var user []byte
			user, _, ok = parseData(frozen(AppendData(nil, want)), nil, &d)
			d.Sender = string(user)
			got = &d
		case change:
			c := Change{
				Session: want.num, User: string(want.user), Group: string(want.group), Request: want.request,
				Detail: want.detail, Member: string(want.member), View: want.view,
			}
			got, ok = parseChange(frozen(c.append(nil, want.op)))
		case statePart:
			got, ok = parseState(frozen(bytes.Join(encodeState(want.ring, want.cover, want.groups, 1000), nil)), 2)
		}
		if !ok || !reflect.DeepEqual(got, meant) {
			t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", form, ok, got, meant)
		}
	}
}
