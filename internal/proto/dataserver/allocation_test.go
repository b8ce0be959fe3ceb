// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// putter sends updates of one object to a machine. Its connection has a copy of the object, and gets the answers.
type putter struct {
	m       *Machine
	fx      Effects
	o       update.Operation
	kind    update.Kind
	keys    string // each has keyBytes, in random order
	next    int
	value   []byte
	writes  []update.Write // of a transaction; none: the putter sends puts
	log     []byte
	entries [][]byte
}

const (
	keyBytes = 8
	together = 32 // updates in an input
)

func newPutter(kind update.Kind, keys, writes int) *putter {
	w := &putter{m: New(1), kind: kind, value: make([]byte, 100), writes: make([]update.Write, writes)}
	w.m.HandleInputs(0, []Input{
		{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1 << 20},
		{Kind: InputConnOpened, Conn: 1},
		{Kind: InputOpen, Conn: 1, Open: &Open{Copy: 1, Kind: uint8(kind), Space: "main", Object: "values"}},
		{Kind: InputEntries, Entries: [][]byte{update.AppendRules(nil, data.Rules), update.AppendRegister(nil, 7)}},
	}, &w.fx)
	w.o = update.Operation{Client: w.m.state.Registration(7), Space: "main"}
	w.m.HandleInput(&Input{Kind: InputClient, Conn: 1, Client: w.o.Client}, &w.fx)
	var all []byte
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(keys) {
		all = fmt.Appendf(all, "%0*d", keyBytes, i)
	}
	w.keys = string(all)
	return w
}

// run applies one input with updates.
func (w *putter) run() {
	key := func() string {
		w.next = (w.next + keyBytes) % len(w.keys)
		return w.keys[w.next : w.next+keyBytes]
	}
	w.log, w.entries, w.o.Confirmed = w.log[:0], w.entries[:0], w.o.Number
	for range together {
		w.o.Number++
		at := len(w.log)
		for i := range w.writes {
			w.writes[i] = update.Write{Do: update.WriteAppend, Kind: update.Log, Object: "values", Value: w.value}
			if x := &w.writes[i]; w.kind == update.Map {
				x.Do = update.WritePut
				x.Kind = update.Map
				x.Key = key()
			}
		}
		if len(w.writes) > 0 {
			w.log = w.o.AppendTransact(w.log, nil, w.writes)
		} else {
			w.o.Object = "values"
			w.log = w.o.AppendPut(w.log, key(), w.value)
		}
		w.entries = append(w.entries, w.log[at:])
	}
	w.fx.Reset()
	w.m.HandleInput(&Input{Kind: InputEntries, Entries: w.entries}, &w.fx)
}

// Puts of existing keys allocate nothing, alone or in transactions.
func TestPutsDoNotAllocate(t *testing.T) {
	for _, writes := range []int{0, 10} {
		w := newPutter(update.Map, 300, writes)
		for range 20 {
			w.run()
		}
		if n := testing.AllocsPerRun(50, w.run); n > 0 {
			t.Errorf("%d updates with %d writes allocate %v times", together, writes, n)
		}
	}
}

// Effects reuse their buffers for batches of changes with answers in between, and keep a bounded number.
func TestBuffersOfFrames(t *testing.T) {
	var fx Effects
	copies, caller := []ConnID{1, 2}, []ConnID{1}
	encode := func(b []byte) []byte { return append(b, "a change or an answer"...) }
	fill := func(batches int) {
		for range batches {
			for range 2000 {
				fx.build(copies, 32, true, encode)
			}
			fx.build(caller, 32, true, encode)
		}
		fx.Reset()
	}
	fill(100)
	if n := len(fx.spare[1].list); n > spareBytes/joinBytes {
		t.Errorf("%d full-sized buffers are spare", n)
	}
	if n := testing.AllocsPerRun(50, func() { fill(7) }); n > 0 {
		t.Errorf("seven batches allocate %v times", n)
	}
}
