// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// twins are two machines with the same inputs. Only the second one has runs. Rule WAYS: they have the same effects.
type twins struct {
	machines [2]*Machine
	updates  [][]byte // that the machines have proposed
	bad      string
}

func (w *twins) input(in Input) {
	var seen [2][]any
	for i, m := range w.machines {
		var fx Effects
		m.HandleInput(&in, &fx)
		seen[i] = []any{fx.Frames, fx.Updates, fx.Replies, fx.Usage, fx.Progress, m.watchers.seen, m.fullness}
		if i == 0 {
			w.updates = append(w.updates, fx.Updates...)
		}
	}
	if w.bad == "" && !reflect.DeepEqual(seen[0], seen[1]) {
		w.bad = fmt.Sprintf("WAYS: position %d:\n%.500s\nwant\n%.500s", w.machines[0].state.Index(),
			fmt.Sprint(seen[1]), fmt.Sprint(seen[0]))
	}
}

func (w *twins) apply(entries ...[]byte) { w.input(Input{Kind: InputEntries, Entries: entries}) }

func TestBothWays(t *testing.T) {
	testseed.Each(t, 3, 100, func(seed uint64) string {
		r := rand.New(rand.NewPCG(seed, 0x3a75))
		w := &twins{machines: [2]*Machine{New(1), New(1)}}
		w.machines[0].SetStepwise(true)
		w.input(Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1 << 20})
		w.apply(update.AppendRules(nil, data.Rules), update.AppendRegister(nil, 7))
		w.apply(update.Port{Name: "a", URL: "http://a"}.Append(nil))
		state := w.machines[0].state
		o := update.Operation{Client: state.Registration(7)}
		names := []object{{"main", "whole"}, {"main", "parts"}, {"main", "uncopied"},
			{update.StoreSpace, update.StoreMap}}
		for i, open := range []Open{
			{Space: "main", Object: "whole"},
			{Space: "main", Object: "parts", End: "5"},
			{Space: "main", Object: "parts", From: "3"},
			{Space: update.StoreSpace, Object: update.StoreMap},
		} {
			open.Copy, open.Kind = 1, uint8(update.Map)
			w.input(Input{Kind: InputConnOpened, Conn: ConnID(1 + i)})
			w.input(Input{Kind: InputOpen, Conn: ConnID(1 + i), Open: &open})
		}
		w.input(Input{Kind: InputClient, Conn: 1, Client: o.Client, Shares: seed%2 == 0})
		for state.Index() < 2*data.SumEvery+100 && w.bad == "" {
			name := names[r.IntN(len(names))]
			o.Space, o.Object = name.space, name.name
			o.Confirmed = o.Number
			entries := w.updates
			w.updates = nil
			for range r.IntN(40) {
				o.Number++
				entries = append(entries, o.AppendPut(nil, fmt.Sprint(r.IntN(10)), make([]byte, 100*r.IntN(4))))
			}
			w.apply(entries...)
			switch r.IntN(20) {
			case 0:
				w.apply(update.AppendLimit(nil, uint64(state.Bytes()+r.IntN(2000))))
			case 1: // as if a write of etcd's clients had lacked room
				for _, m := range w.machines {
					m.fullness.needed = state.Room() + 100
				}
			case 2:
				w.askForPuts()
			}
		}
		return w.bad
	})
}

// The status says "full" from the refusal of a native write until the data has room for it.
func TestNativeRefusalIsFull(t *testing.T) {
	w := &twins{machines: [2]*Machine{New(1), New(1)}}
	w.input(Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1 << 20})
	w.apply(update.AppendRules(nil, data.Rules), update.AppendRegister(nil, 7), update.AppendLimit(nil, 1<<20))
	m := w.machines[0]
	o := update.Operation{Client: m.state.Registration(7), Space: "main", Object: "m"}
	large := make([]byte, 600<<10)
	for i, step := range []struct {
		key    string
		value  []byte
		isFull bool
	}{{"a", large, false}, {"b", large, true}, {"c", large[:1], true}, {"a", large[:1], false}} {
		o.Number++
		w.apply(o.AppendPut(nil, step.key, step.value))
		if got := m.fullness.isFull(m.state); got != step.isFull {
			t.Errorf("step %d: full is %t", i, got)
		}
	}
}

// askForPuts makes the gateway send some consecutive updates.
func (w *twins) askForPuts() {
	for i := range uint64(3) {
		body := datajson.Request{Do: datajson.DoPut, Space: "main", Map: "whole", Key: "1", Value: []byte("1")}
		w.input(Input{Kind: InputJSONRequest, JSON: &JSONRequest{From: 1 + i, Body: body.Encode(), Most: 1 << 20}})
	}
}
