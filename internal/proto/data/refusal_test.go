// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"testing"

	"evensong/internal/proto/update"
)

func TestWithoutRoom(t *testing.T) {
	o := update.Operation{Client: 1, Number: 1, Space: "s", Object: "m"}
	transact := func(writes ...update.Write) []byte {
		return (&update.Operation{Client: 1, Number: 1, Space: "s"}).AppendTransact(nil, nil, writes)
	}
	remove, put := update.Write{Do: update.WriteDelete, Kind: update.Map, Object: "m", Key: "k"},
		update.Write{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "l"}
	for i, c := range []struct {
		update  []byte
		refused bool
	}{
		{o.AppendPut(nil, "k", nil), true}, {o.AppendSwap(nil, "k", 0, nil), true}, {o.AppendAdd(nil, 1), true},
		{transact(remove, put), true}, {transact(update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: "m",
			Key: "k"}), true},
		{o.AppendDelete(nil, "k"), false}, {o.AppendRemove(nil, "k", 1), false}, {o.AppendDrop(nil), false},
		{o.AppendCancel(nil), false}, {update.AppendRegister(nil, 1), false}, {update.AppendKeepalive(nil, 1, 1), false}, {transact(remove), false},
		{transact(update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: "lock:job", Key: "k"}), false},
	} {
		if refused := !bytes.Equal(WithoutRoom(c.update), c.update); refused != c.refused {
			t.Errorf("update %d: refused: %v", i, refused)
		}
	}
}

// TestRefusal: a refused operation never takes effect, and a refusal does not undo one that has. With rules 1, the
// state is the one after an invalid operation.
func TestRefusal(t *testing.T) {
	for rules := range uint64(2) {
		s, plain := New(1), New(1)
		both := func(update []byte) Applied { plain.Apply(update); return s.Apply(update) }
		both(update.AppendRules(nil, rules+1))
		o := update.Operation{Client: both(update.AppendRegister(nil, 5)).Client, Number: 1, Space: "s", Object: "m"}
		done := o.AppendPut(nil, "k", nil)
		both(done)
		if a := both(WithoutRoom(done)).Answer; a.Outcome != update.Done {
			t.Errorf("rules %d: the repeated operation has %v", rules+1, a.Outcome)
		}
		o.Number++
		put := o.AppendPut(nil, "l", nil)
		plain.Apply(o.AppendPut(nil, "", nil))
		for _, a := range []Answer{s.Apply(WithoutRoom(put)).Answer, both(put).Answer, s.Answer(o.Client, 2)} {
			if a.Outcome != update.Full || string(a.Value) != refusalText || s.Bytes() != plain.Bytes() {
				t.Errorf("rules %d: got %v, %q", rules+1, a.Outcome, a.Value)
			}
		}
		same := bytes.Equal(bytes.Join(s.Snapshot(), nil), bytes.Join(plain.Snapshot(), nil))
		if same != (rules == 0) {
			t.Errorf("RULES: rules %d: the state is as after an invalid operation: %v", rules+1, same)
		}
	}
}

func FuzzDescribe(f *testing.F) {
	o := update.Operation{Client: 1, Number: 1, Space: "s"}
	f.Add(o.AppendTransact(nil, []update.Check{{Kind: update.Map, Object: "m", Key: "k", Version: 1}},
		[]update.Write{{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k"}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if without := WithoutRoom(b); !bytes.Equal(without, b) && Describe(without) != nil {
			t.Error("a refusal asks for a change")
		}
		for _, i := range Describe(b) {
			if !update.IsName([]byte(i.Space)) || !update.IsName([]byte(i.Object)) {
				t.Errorf("%+v", i)
			}
		}
	})
}
