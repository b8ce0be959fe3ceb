// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"bytes"
	"encoding/hex"
	"os"
	"reflect"
	"strings"
	"testing"

	"evensong/internal/proto/evs"
)

// Ordered messages of the release 0.0.1 keep their meaning, and the same meaning has the same bytes. A daemon of that
// release drops a message in another form: its table then differs, and after another form of state it waits forever.
func TestReleased(t *testing.T) {
	text, err := os.ReadFile("testdata/2c9308f.txt")
	if err != nil {
		t.Fatal(err)
	}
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
	for line := range strings.Lines(string(text)) {
		form, digits, ok := strings.Cut(strings.TrimSpace(line), ": ")
		if line[0] == '#' || !ok {
			continue
		}
		b, err := hex.DecodeString(digits)
		if err != nil {
			t.Fatalf("%s: %v", form, err)
		}
		var got any
		var again []byte
		switch want := meaning[form].(type) {
		case *Data:
			var d Data
			var user []byte
			user, _, ok = parseData(b, nil, &d)
			d.Sender = string(user)
			got, again = &d, AppendData(nil, want)
		case change:
			got, ok = parseChange(b)
			c := Change{Session: want.num, User: string(want.user), Group: string(want.group), Request: want.request, Detail: want.detail, Member: string(want.member), View: want.view}
			again = c.append(nil, want.op)
		case statePart:
			got, ok = parseState(b, 2)
			again = bytes.Join(encodeState(want.ring, want.cover, want.groups, 1000), nil)
		default:
			t.Errorf("%s: the test does not know its meaning", form)
			continue
		}
		if !ok || !reflect.DeepEqual(got, meaning[form]) {
			t.Errorf("%s, %v:\n got %+v\nwant %+v", form, ok, got, meaning[form])
		}
		if !bytes.Equal(again, b) {
			t.Errorf("%s:\n got %x\nwant %x", form, again, b)
		}
		delete(meaning, form)
	}
	if len(meaning) > 0 {
		t.Errorf("not in the file: %v", meaning)
	}
}
