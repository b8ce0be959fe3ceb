// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/shares"
	"evensong/internal/proto/update"
)

const smallMemory = 128 << 20

// smallSite returns a daemon with little memory, and the programs 1 and 2. The first one is registered.
func smallSite(t *testing.T) *site {
	w := &site{t: t, m: New(1 << 32), clients: map[uint64]*program{}}
	for _, id := range []uint64{1, 2} {
		w.clients[id] = &program{w: w, id: id, copies: map[uint32]*replicaOf{}, asm: frame.NativeAssembly{Limit: 1 << 24}}
		w.input(Input{Kind: InputConnOpened, Conn: ConnID(id)})
	}
	w.begin()
	w.commit(len(w.late))
	w.m.gateway.memory = smallMemory
	return w
}

func (p *program) openMap(number uint32, name string) {
	p.copies[number] = &replicaOf{object: object{"main", name}, kind: update.Map}
	p.w.input(Input{Kind: InputOpen, Conn: ConnID(p.id), Open: &Open{
		Copy: number, Kind: uint8(update.Map), Space: "main", Object: name,
	}})
}

// A program with very many copies of an object copies all its objects again, if their changes would fill the memory.
// Another program gets its changes.
func TestCostlyChanges(t *testing.T) {
	for name, puts := range map[string]int{"one large update": 1, "many small updates": 200} {
		w := smallSite(t)
		modest := w.clients[1]
		greedy := w.clients[2]
		modest.openMap(1, "m")
		greedy.openMap(1, "other")
		for i := range uint32(200) {
			greedy.openMap(2+i, "m")
		}
		o := update.Operation{Client: modest.row, Space: "main", Object: "m"}
		for i := range puts {
			o.Number++
			w.late = append(w.late, o.AppendPut(nil, fmt.Sprint(i), make([]byte, 50000/puts)))
		}
		w.commit(len(w.late))
		most := shares.Changes.Int(w.m.gateway.memory)
		if w.m.fanOut > most+most/8 {
			t.Errorf("%s: the changes cost %d bytes", name, w.m.fanOut)
		}
		if !modest.copies[1].whole || greedy.copies[1].whole || greedy.copies[2].whole {
			t.Errorf("%s: exactly the copies of the second program must begin again", name)
		}
		for w.due {
			w.input(Input{Kind: InputTime})
		}
		err := w.m.CheckInvariants()
		if err != nil || len(greedy.copies[201].keys) != puts {
			t.Errorf("%s: the last copy has %d keys; %v", name, len(greedy.copies[201].keys), err)
		}
	}
}

// The records of copies take a bounded part of the memory, and programs with many copies leave room for others.
func TestMemoryForCopies(t *testing.T) {
	m := New(1 << 32)
	var fx Effects
	input := func(in Input) {
		fx.Reset()
		m.HandleInput(&in, &fx)
	}
	input(Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000, Memory: smallMemory})
	long := strings.Repeat("k", update.MaxKey)
	open := func(conn ConnID, number uint32) {
		input(Input{Kind: InputOpen, Conn: conn, Open: &Open{
			Copy: number, Kind: uint8(update.Map), Space: "main", Object: "m", From: long, End: long,
		}})
	}
	input(Input{Kind: InputConnOpened, Conn: 1})
	input(Input{Kind: InputConnOpened, Conn: 2})
	for i := range uint32(MaxCopies) {
		open(1, i)
	}
	if m.copyBytes > 12<<20 || !strings.Contains(string(fx.Frames[0].Bytes), "fill the 12 MiB") {
		t.Errorf("%d copies take %d bytes, and the last frame is %q", m.copies, m.copyBytes, fx.Frames[0].Bytes)
	}
	open(2, 1)
	input(Input{Kind: InputConnClosed, Conn: 1})
	err := m.CheckInvariants()
	if err != nil || m.copies != 1 || m.copyBytes > 3000 {
		t.Errorf("%d copies with %d bytes are left, want that of the other program; %v", m.copies, m.copyBytes, err)
	}
}
