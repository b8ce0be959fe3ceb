// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

// session is a client of a test, which numbers its operations.
type session struct {
	s *State
	update.Operation
}

func enter(s *State, id uint64) *session {
	row := s.Apply(update.AppendRegister(nil, id)).Client
	return &session{s, update.Operation{Client: row, Space: "main", Object: "m"}}
}

func (c *session) next(object string) *update.Operation {
	c.Number++
	c.Object = object
	return &c.Operation
}

func TestOperations(t *testing.T) {
	s := New(1000)
	c := enter(s, 7)
	for _, x := range []struct {
		name   string
		update func() []byte
		want   string
	}{
		{"add", func() []byte { return c.next("n").AppendAdd(nil, 5) }, "done 2 0000000000000005"},
		{"subtract", func() []byte { return c.next("n").AppendAdd(nil, -7) }, "done 3 fffffffffffffffe"},
		{"put", func() []byte { return c.next("m").AppendPut(nil, "k", []byte("v")) }, "done 4 "},
		{"counter as map", func() []byte { return c.next("n").AppendPut(nil, "k", nil) }, "wrong kind 0 "},
		{"swap, other version", func() []byte { return c.next("m").AppendSwap(nil, "k", 3, []byte("w")) }, "conflict 4 "},
		{"swap", func() []byte { return c.next("m").AppendSwap(nil, "k", 4, []byte("w")) }, "done 7 "},
		{"swap what is there already", func() []byte { return c.next("m").AppendSwap(nil, "k", 0, nil) }, "conflict 7 "},
		{"delete", func() []byte { return c.next("m").AppendDelete(nil, "k") }, "done 0 "},
		{"delete again", func() []byte { return c.next("m").AppendDelete(nil, "k") }, "done 0 "},
		{"swap, new", func() []byte { return c.next("m").AppendSwap(nil, "k", 0, nil) }, "done 11 "},
		{"cancel", func() []byte { return c.next("m").AppendCancel(nil) }, "canceled 0 "},
		{"remove, other version", func() []byte { return c.next("m").AppendRemove(nil, "k", 7) }, "conflict 11 "},
		{"put another", func() []byte { return c.next("m").AppendPut(nil, "l", nil) }, "done 14 "},
		{"remove", func() []byte { return c.next("m").AppendRemove(nil, "l", 14) }, "done 0 "},
		{"remove what is not there", func() []byte { return c.next("m").AppendRemove(nil, "l", 14) }, "conflict 0 "},
		{"drop a counter", func() []byte { return c.next("n").AppendDrop(nil) }, "done 0 "},
		{"drop it again", func() []byte { return c.next("n").AppendDrop(nil) }, "done 0 "},
		{"drop a map", func() []byte { return c.next("m").AppendDrop(nil) }, "wrong kind 0 "},
		{"add to a new counter", func() []byte { return c.next("n").AppendAdd(nil, 5) }, "done 20 0000000000000005"},
	} {
		a := s.Apply(x.update())
		if got := fmt.Sprintf("%v %d %x", a.Answer.Outcome, a.Answer.Version, a.Answer.Value); got != x.want || a.Client != c.Client || a.Number != c.Number {
			t.Errorf("%s: %s of client %d, operation %d, want %s", x.name, got, a.Client, a.Number, x.want)
		}
	}
	if v, version := s.Value("main", "m", "k"); v == nil || len(v) != 0 || version != 11 {
		t.Errorf("the key has %q, version %d", v, version)
	}
}

// An operation counts once, however often it comes, and only after its predecessor.
func TestOnce(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	first := c.next("n").AppendAdd(nil, 1)
	second := c.next("n").AppendAdd(nil, 10)
	c.Confirmed = 1
	third := c.next("n").AppendAdd(nil, 100)
	if a := s.Apply(second); a.Answer.Outcome != update.Early {
		t.Errorf("without the first operation the second is %v", a.Answer.Outcome)
	}
	for _, u := range [][]byte{first, first, second, first, third, second, third} {
		s.Apply(u)
	}
	if v, _ := s.Value("main", "n", ""); v[7] != 111 {
		t.Errorf("the counter is %d, want 111", v[7])
	}
	if a := s.Apply(second); a.Answer.Outcome != update.Done || a.Answer.Value[7] != 11 {
		t.Errorf("the answer to the second operation is %+v, want 11", a.Answer)
	}
	if a := s.Apply(first); a.Answer.Outcome != 0 {
		t.Errorf("a confirmed answer is still there: %+v", a.Answer)
	}
	s.Apply(update.AppendLeave(nil, c.Client))
	if a := s.Apply(c.next("n").AppendAdd(nil, 1)); a.Answer.Outcome != update.Gone || len(a.Changes) > 0 {
		t.Errorf("a client that has left changes the data: %+v", a)
	}
}

// A panic freezes one object, or all counters of the space, and nothing else.
func TestFrozen(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	s.Apply(c.next("bad").AppendPut(nil, "k", nil))
	corrupt(s.spaces["main"].objects["bad"]) // the next put panics
	for range 2 {
		a := s.Apply(c.next("bad").AppendPut(nil, "k", nil))
		if a.Answer.Outcome != update.Frozen || !strings.Contains(string(a.Answer.Value), "update 3: runtime error: slice bounds") {
			t.Errorf("%v %s", a.Answer.Outcome, a.Answer.Value)
		}
	}
	if _, err := Restore(s.Snapshot(), nil); err != nil {
		t.Errorf("with a frozen object: %v", err)
	}
	if a := s.Apply(c.next("good").AppendPut(nil, "k", nil)); a.Answer.Outcome != update.Done {
		t.Errorf("another object: %v", a.Answer.Outcome)
	}
	s.Apply(c.next("n").AppendAdd(nil, 1))
	corrupt(s.spaces["main"].objects[""])
	for _, name := range []string{"n", "new"} {
		if a := s.Apply(c.next(name).AppendAdd(nil, 1)); a.Answer.Outcome != update.Frozen {
			t.Errorf("the counter %s: %v", name, a.Answer.Outcome)
		}
	}
	if a := s.Apply(c.next("n").AppendPut(nil, "k", nil)); a.Answer.Outcome != update.Done {
		t.Errorf("a map beside frozen counters: %v", a.Answer.Outcome)
	}
}

// One limit counts for all spaces together. If the data already exceeds it, only operations that need room are refused.
func TestLimit(t *testing.T) {
	s := New(1000)
	s.Apply(update.AppendLimit(nil, 1<<20))
	c := enter(s, 1)
	count := func() { c.Space = fmt.Sprint("s", c.Number) }
	put := func(key string, bytes int) update.Outcome {
		return s.Apply(c.next("m").AppendPut(nil, key, make([]byte, bytes))).Answer.Outcome
	}
	last := update.Done
	for count(); last == update.Done; count() {
		last = put("k", 1000)
	}
	if last != update.Full || s.Bytes() > 1<<20 || s.Bytes() < 1<<20-2000 || len(s.spaces) != int(c.Number)-1 {
		t.Fatalf("%v at %d bytes, %d spaces after %d updates", last, s.Bytes(), len(s.spaces), c.Number)
	}
	c.Space = "s0"
	s.Apply(c.next("n").AppendAdd(nil, 1))
	s.Apply(update.AppendLimit(nil, 1000))
	if c, err := Restore(s.Snapshot(), nil); err != nil || c.Limit() != 1000 || c.Bytes() != s.Bytes() {
		t.Errorf("restored: %v, limit %d, %d bytes instead of %d", err, c.Limit(), c.Bytes(), s.Bytes())
	}
	for _, x := range []struct {
		name string
		got  update.Outcome
		want update.Outcome
	}{
		{"larger value", put("k", 1001), update.Full},
		{"smaller value", put("k", 999), update.Done},
		{"another key", put("l", 0), update.Full},
		{"old counter", s.Apply(c.next("n").AppendAdd(nil, 1)).Answer.Outcome, update.Done},
		{"delete what does not exist", s.Apply(c.next("none").AppendDelete(nil, "k")).Answer.Outcome, update.Done},
		{"the same, of one version", s.Apply(c.next("none").AppendRemove(nil, "k", 7)).Answer.Outcome, update.Conflict},
		{"a counter that does not exist", s.Apply(c.next("none").AppendDrop(nil)).Answer.Outcome, update.Done},
		{"new counter", s.Apply(c.next("o").AppendAdd(nil, 1)).Answer.Outcome, update.Full},
		{"delete", s.Apply(c.next("m").AppendDelete(nil, "k")).Answer.Outcome, update.Done},
	} {
		if x.got != x.want {
			t.Errorf("%s: %v, want %v", x.name, x.got, x.want)
		}
	}
	for i := range c.Number {
		c.Space = fmt.Sprint("s", i)
		s.Apply(c.next("m").AppendDelete(nil, "k"))
	}
	c.Space = "s0"
	s.Apply(c.next("none").AppendSwap(nil, "k", 5, nil)) // it fails, and must not make the map
	if s.Apply(c.next("n").AppendDrop(nil)); len(s.spaces) != 0 || s.Bytes() != 0 {
		t.Errorf("%d bytes and %d spaces after all is deleted", s.Bytes(), len(s.spaces))
	}
}

// random applies n random updates.
func random(s *State, r *rand.Rand, n int) {
	for range n {
		row := update.Registration(0)
		number := uint64(1)
		steps := r.IntN(10)
		for c := s.table.ring.newer; c != nil && c != &s.table.ring && steps >= 0; c, steps = c.newer, steps-1 {
			row, number = c.registration, c.last+1
		}
		o := update.Operation{Client: row, Number: number, Confirmed: number / 2, Space: []string{"a", "b"}[r.IntN(2)],
			Object: fmt.Sprint(r.IntN(3))}
		key, value := fmt.Sprint(r.IntN(5)), make([]byte, r.IntN(30))
		switch r.IntN(8) {
		case 0:
			s.Apply(update.AppendRegister(nil, r.Uint64()))
		case 1:
			s.Apply(o.AppendAdd(nil, r.Int64()))
		case 2:
			s.Apply(o.AppendDelete(nil, key))
		case 3:
			s.Apply(o.AppendSwap(nil, key, uint64(r.IntN(int(s.At())+1)), value))
		case 4:
			s.Skip()
			s.Apply(update.AppendLimit(nil, r.Uint64N(5000)))
		default:
			s.Apply(o.AppendPut(nil, key, value))
		}
	}
}

// A restored state is the same state, and continues in the same way.
func TestSnapshot(t *testing.T) {
	for seed := range uint64(200) {
		s := New(1000)
		random(s, rand.New(rand.NewPCG(seed, 1)), 100)
		c := restored(t, s)
		random(s, rand.New(rand.NewPCG(seed, 2)), 100)
		random(c, rand.New(rand.NewPCG(seed, 2)), 100)
		if s.Sum() != c.Sum() || !bytes.Equal(slices.Concat(s.Snapshot()...), slices.Concat(c.Snapshot()...)) {
			t.Fatalf("seed %d: the restored state goes on in another way", seed)
		}
		for name, sp := range s.spaces {
			if sp.bytes != c.spaces[name].bytes {
				t.Fatalf("seed %d: %d bytes, restored %d", seed, sp.bytes, c.spaces[name].bytes)
			}
		}
	}
}

func TestConsumeFreesPieces(t *testing.T) {
	s := New(1000)
	random(s, rand.New(rand.NewPCG(1, 1)), 100)
	pieces := slices.Collect(slices.Chunk(slices.Concat(s.Snapshot()...), 7))
	c, err := Consume(pieces, nil)
	if err != nil || c.Sum() != s.Sum() {
		t.Fatalf("the state differs: %v", err)
	}
	if slices.ContainsFunc(pieces, func(piece []byte) bool { return piece != nil }) {
		t.Error("the list still has a piece")
	}
}

// FuzzUpdate applies any update of a client to a state with some data. Unless it is done, it changes nothing.
func FuzzUpdate(f *testing.F) {
	o := update.Operation{Client: 1, Number: 1, Confirmed: 0, Space: "main", Object: "m"}
	all := o
	all.Object = ""
	checks := []update.Check{{Kind: update.Map, Object: "m", Key: "k", Version: 2},
		{Kind: update.Counter, Object: "n", Key: "", Version: 0}, {Kind: update.Log, Object: "l", Key: "k", Version: 0}}
	writes := []update.Write{
		put("m", "l", "v"), {Do: update.WriteDelete, Kind: update.Map, Object: "m", Key: "k"}, putEphemeral("m", "t"),
		{Do: update.WriteAdd, Kind: update.Counter, Object: "n", Delta: -1},
		{Do: update.WriteAppend, Kind: update.Log, Object: "l", Value: []byte("v")},
		{Do: update.WriteTrim, Kind: update.Log, Object: "l", Key: "a", End: "b"},
	}
	for _, b := range [][]byte{
		update.AppendRegister(nil, 1), update.AppendLeave(nil, 1), o.AppendAdd(nil, 1), o.AppendPut(nil, "k", nil), o.AppendDelete(nil, "k"),
		o.AppendSwap(nil, "k", 1, nil), o.AppendRemove(nil, "k", 1), o.AppendCancel(nil), o.AppendDrop(nil),
		all.AppendTransact(nil, checks, writes), all.AppendTransact(nil, nil, writes[:1]), all.AppendTransact(nil, checks[:1], writes[4:]),
		all.AppendTransact(nil, nil, []update.Write{expiring("m", "k", time.Second),
			{Do: update.WriteBreak, Kind: update.Map, Object: "lock:l", Key: "k"}}),
		all.AppendTransact(nil, nil, []update.Write{update.DeletePrefix("m", "k")}),
		all.AppendTransact(nil, nil, []update.Write{update.DeleteSpace()}),
		AppendTick(nil, 1, 0), update.AppendAttach(nil, 1, 2), update.AppendPart(nil, 1, 0),
		update.AppendLost(nil, 2, 9),
		update.AppendAttachShort(nil, 1, 2, short1, 0), update.AppendLostShort(nil, 2, 9, short1),
		update.Port{Name: "a", URL: "u"}.Append(nil), update.Port{Name: "a", URL: "ur"}.Append(nil), o.AppendStore(nil, []byte{1, 0, 0, 0}),
	} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s := newWithRules(1 + uint64(len(b)%Rules))
		c, other := enter(s, 1), enter(s, 2)
		other.transact(nil, expiring("m", "e", time.Second), putEphemeral("lock:l", "k"))
		other.transact(nil, put("m", "k", "v"), putEphemeral("m", "t"),
			update.Write{Do: update.WriteAppend, Kind: update.Log, Object: "l"},
			update.Write{Do: update.WriteEphemeral, Kind: update.Log, Object: "l", Key: "a"})
		if len(b) > 8 {
			b = append(binary.BigEndian.AppendUint64(b[:1:1], uint64(c.Client)), b[9:]...) // of a client that there is
		}
		before := show(s)
		_, err := update.Inspect(b)
		appendKeys(make([][]byte, 0, 2), b, "m")
		Work(b)
		a := s.Apply(b)
		if a.Lost && a.Answer.Outcome == update.Gone { // it has confirmed an answer that it cannot have: its registration ends
			before = strings.Replace(before, fmt.Sprintf("%x at 0 since 0, 0 ephemerals\n", uint64(c.Client)), "", 1)
		}
		if a.Number > 0 && a.Answer.Outcome != update.Done && (show(s) != before || len(a.Changes) > 0) {
			t.Errorf("%v, but it has changed\n%s\nto\n%s", a.Answer.Outcome, before, show(s))
		}
		if err == nil && a.Answer.Outcome == 0 && len(a.Changes) == 0 && a.Client == 0 {
			t.Errorf("Inspect accepts %x, which gets no answer", b)
		}
		if again := s.Apply(b); a.Number > 0 && (again.Answer.Outcome != a.Answer.Outcome && again.Answer.Outcome != 0 || len(again.Changes) > 0) {
			t.Errorf("%v, and then %v with %d changes", a.Answer.Outcome, again.Answer.Outcome, len(again.Changes))
		}
		err = s.CheckInvariants()
		if err != nil {
			t.Error(err)
		}
		if r, err := Restore(s.Snapshot(), nil); err != nil || (s.Known() && show(r) != show(s)) {
			t.Errorf("restored: %v", err)
		}
	})
}

func FuzzRestore(f *testing.F) {
	s := New(1000)
	random(s, rand.New(rand.NewPCG(1, 1)), 50)
	f.Add(slices.Concat(s.Snapshot()...))
	f.Add(slices.Concat(New(1000).Snapshot()...))
	leased, _ := withLeases(3, time.Second)
	f.Add(slices.Concat(leased.Snapshot()...))
	f.Add(snapshotOf(usedStore().s))
	f.Add(snapshotOf(stagedStore().s))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := Restore([][]byte{b[:len(b)/3], nil, b[len(b)/3:]}, nil); err == nil {
			if c, err := Restore(s.Snapshot(), nil); err != nil || c.At() != s.At() {
				t.Errorf("a snapshot of a snapshot: %v", err)
			}
			readStore(s)
		}
	})
}

// The table keeps the clients that are alive. A repeated registration is the same one.
func TestTable(t *testing.T) {
	s := New(1000)
	old, alive := enter(s, 1), enter(s, 2)
	if again := enter(s, 2); again.Client != alive.Client || alive.Client == old.Client {
		t.Errorf("registrations %d and %d with one id, %d with another", alive.Client, again.Client, old.Client)
	}
	for id := range uint64(MaxClients - 1) {
		s.Apply(update.AppendRegister(nil, 3+id))
		s.Apply(alive.next("n").AppendAdd(nil, 1))
		alive.Confirmed = alive.Number
	}
	if a := s.Apply(old.next("n").AppendAdd(nil, 1)); a.Answer.Outcome != update.Gone || a.Client != old.Client || len(s.table.rows) != MaxClients {
		t.Errorf("%v, with %d clients", a.Answer.Outcome, len(s.table.rows))
	}
	if a := s.Apply(alive.next("n").AppendAdd(nil, 1)); a.Answer.Outcome != update.Done {
		t.Errorf("%v for the client that is alive", a.Answer.Outcome)
	}
	s.table.answers += MaxAnswers - 10 // as if others had them
	rows := len(s.table.rows)
	for range 20 {
		s.Apply(alive.next("n").AppendAdd(nil, 1))
	}
	if len(s.table.rows) >= rows || s.table.rows[alive.Client] == nil {
		t.Errorf("%d answers are kept, for %d clients", s.table.answers, len(s.table.rows))
	}
}

// A client that never confirms an answer takes neither memory nor the registrations of others.
func TestUnconfirmed(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	for range update.MaxOpen {
		if a := s.Apply(c.next("n").AppendAdd(nil, 1)); a.Answer.Outcome != update.Done {
			t.Fatalf("operation %d: %v", a.Number, a.Answer.Outcome)
		}
	}
	for range 10 {
		if a := s.Apply(c.next("n").AppendCancel(nil)); a.Answer.Outcome != update.Gone {
			t.Errorf("operation %d: %v", a.Number, a.Answer.Outcome)
		}
	}
	if s.table.answers != 0 {
		t.Errorf("%d answers are kept", s.table.answers)
	}
}

// A malformed operation takes its number, so that its client continues.
func TestInvalid(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	b := c.next("").AppendAdd(nil, 1)
	if a := s.Apply(b); a.Answer.Outcome != update.Invalid || a.Number != 1 {
		t.Errorf("%+v", a)
	}
	if a := s.Apply(c.next("n").AppendAdd(nil, 1)); a.Answer.Outcome != update.Done {
		t.Errorf("the next operation: %v", a.Answer.Outcome)
	}
	if i, err := update.Inspect(b); err != nil || i.Client != c.Client || i.Number != 1 || string(i.Space) != "main" {
		t.Errorf("%+v, %v", i, err)
	}
	for _, bad := range [][]byte{nil, {200}, update.AppendLimit(nil, 1), b[:25], append(c.AppendPut(nil, "k", make([]byte, update.MaxValue)), make([]byte, 4000)...)} {
		if _, err := update.Inspect(bad); err == nil {
			t.Errorf("%.30x is an update of a client", bad)
		}
	}
}

// Names and keys are what every language and JSON can write.
func TestNames(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	for _, x := range []struct {
		name, key string
		want      update.Outcome
	}{
		{"limits", "eu", update.Done}, {"é", "a/b \n", update.Done},
		{"m", strings.Repeat("x", update.MaxKey), update.Done},
		{"a/b", "k", update.Invalid}, {"a\n", "k", update.Invalid}, {"a\u0080", "k", update.Invalid},
		{"\xff", "k", update.Invalid}, {"", "k", update.Invalid},
		{"m", "", update.Invalid}, {"m", "\xff", update.Invalid},
		{"m", strings.Repeat("x", update.MaxKey+1), update.Invalid},
	} {
		for _, u := range [][]byte{c.next(x.name).AppendPut(nil, x.key, nil), c.next(x.name).AppendDelete(nil, x.key)} {
			if a := s.Apply(u); a.Answer.Outcome != x.want {
				t.Errorf("key %.10q of the map %q: %v, want %v", x.key, x.name, a.Answer.Outcome, x.want)
			}
		}
	}
}

// The ordered keys against a sorted slice.
func TestKeys(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var k keys[string]
	var want []string
	for step := range 20000 {
		key := fmt.Sprint(r.IntN(4000))
		if step < 3000 {
			key = fmt.Sprintf("%05d", step) // in their order first
		}
		if i, found := slices.BinarySearch(want, key); found {
			want = slices.Delete(want, i, i+1)
			k.remove(key)
		} else {
			want = slices.Insert(want, i, key)
			k.insert(key, key)
		}
		if step%500 > 0 {
			continue
		}
		i, _ := slices.BinarySearch(want, key)
		var got []string
		for s := range k.from(key) {
			got = append(got, s)
		}
		if !slices.Equal(got, want[i:]) {
			t.Fatalf("step %d: %d keys from %q on, want %d", step, len(got), key, len(want)-i)
		}
	}
	for _, key := range want {
		k.remove(key)
	}
	if len(k.blocks) != 0 {
		t.Errorf("%d blocks are left", len(k.blocks))
	}
}

// corrupt damages the memory of an object's first entries, so that an access to them panics.
func corrupt(o *object) {
	b := slices.Collect(o.entries.Pieces)[0]
	for i := range b {
		b[i] = 0xff
	}
	b[len(b)-1] = 0x7f // ends a length that is far too large
}
