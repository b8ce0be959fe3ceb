// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// twins are two states with the same updates. One applies them stepwise, and the other takes the fast paths. Rule WAYS:
// they have the same effects, sums and snapshots.
type twins struct {
	plain, short *State
	run          *Run // nil: none is under way
	inRuns       int  // puts
	bad          string
}

func newTwins(rules uint64) *twins {
	w := &twins{plain: New(1000), short: New(1000)}
	w.plain.SetStepwise(true)
	w.apply(update.AppendRules(nil, rules))
	return w
}

func (w *twins) both(do func(*State)) {
	do(w.plain)
	do(w.short)
}

// apply applies a batch, and returns the effects of its last update.
func (w *twins) apply(updates ...[]byte) (last Applied) {
	follow := func(got *Applied) {
		last = w.compare(updates[0], *got)
		updates = updates[1:]
	}
	for {
		if w.run != nil {
			w.inRuns += w.run.Apply(updates, follow)
		}
		if len(updates) == 0 {
			return last
		}
		got := w.short.Apply(updates[0])
		w.run = new(Run)
		if !w.run.Begin(w.short, updates[0]) {
			w.run = nil
		}
		follow(&got)
	}
}

// compare applies an update stepwise, after the other state has applied it.
func (w *twins) compare(update []byte, got Applied) Applied {
	want := w.plain.Apply(update)
	for _, a := range []*Applied{&want, &got} {
		if len(a.Changes) == 0 {
			a.Changes = nil
		}
	}
	if !reflect.DeepEqual(got, want) || w.short.Sum() != w.plain.Sum() {
		w.fail("%.300q gives\n%.300v, sum %x; want\n%.300v, sum %x", update, got, w.short.Sum(), want, w.plain.Sum())
	}
	return want
}

func (w *twins) fail(format string, args ...any) {
	if w.bad == "" {
		w.bad = fmt.Sprintf("WAYS: position %d: ", w.plain.Index()) + fmt.Sprintf(format, args...)
	}
}

func (w *twins) compareSnapshots() {
	if !bytes.Equal(snapshotOf(w.plain), snapshotOf(w.short)) || w.plain.Locks() != w.short.Locks() {
		w.fail("the snapshots differ")
	}
}

// next returns the next operation of the client with an id. It registers the client if necessary.
func (w *twins) next(id uint64, space, object string) update.Operation {
	if w.plain.Registration(id) == 0 {
		w.apply(update.AppendRegister(nil, id))
	}
	c := w.plain.table.ids[id]
	return update.Operation{Client: c.registration, Number: c.last + 1, Space: space, Object: object}
}

func (w *twins) put(id uint64, key string) update.Outcome {
	o := w.next(id, "main", "m")
	return w.apply(o.AppendPut(nil, key, []byte("value"))).Answer.Outcome
}

// burst applies some puts or transactions of one client and map. A few of them deviate in one respect.
func (w *twins) burst(r *rand.Rand) {
	id := 1 + r.Uint64N(3)
	names := [][2]string{{"main", "m"}, {"main", "n"}, {"mail", "m"}, {"main", "lock:l"},
		{update.StoreSpace, update.StoreMap}}
	name := names[r.IntN(len(names))]
	confirmed := w.next(id, "", "").Number - 1
	if r.IntN(20) == 0 {
		confirmed += 5
	}
	transacts := r.IntN(3) == 0
	for range 1 + r.IntN(12) {
		o := w.next(id, name[0], name[1])
		o.Confirmed = confirmed
		other := names[r.IntN(len(names))]
		switch r.IntN(40) {
		case 0:
			o.Client = w.plain.Registration(1 + id%3)
		case 1:
			o.Number--
		case 2:
			o.Number++
		case 3:
			o.Confirmed = o.Number - 1
		case 4:
			o.Space, o.Object = other[0], other[1]
		}
		u := randomPut(r, &o)
		if transacts {
			u = randomPutsOfMap(r, o, w.plain)
		}
		switch r.IntN(60) {
		case 0:
			u = u[:r.IntN(len(u))]
		case 1:
			u = append(u, 0)
		case 2:
			u = append(update.Root.Append(nil), u...)
		}
		w.apply(u)
	}
}

func randomKeyAndValue(r *rand.Rand) (key string, value []byte) {
	key = fmt.Sprint(r.IntN(20))
	size := 20
	switch r.IntN(40) {
	case 0:
		key = "\xff"
	case 1:
		size = r.IntN(2000)
	case 2:
		size = 0
	}
	return key, bytes.Repeat([]byte{byte(r.Uint32())}, size)
}

func randomPut(r *rand.Rand, o *update.Operation) []byte {
	key, value := randomKeyAndValue(r)
	if r.IntN(30) == 0 {
		return o.AppendDelete(nil, key)
	}
	return o.AppendPut(nil, key, value)
}

// randomPutsOfMap returns a transaction. Most of its writes are puts into the map of the operation.
func randomPutsOfMap(r *rand.Rand, o update.Operation, s *State) []byte {
	var checks []update.Check
	writes := make([]update.Write, 1+r.IntN(4))
	for i := range writes {
		x := &writes[i]
		*x = update.Write{Do: update.WritePut, Kind: update.Map, Object: o.Object}
		x.Key, x.Value = randomKeyAndValue(r)
		switch r.IntN(30) {
		case 0, 1:
			x.Do = update.WriteEphemeral
		case 2:
			x.Do, x.TTL = update.WriteExpiring, time.Second
		case 3:
			x.Do = update.WriteRestore
		case 4:
			x.Kind = update.Log
		case 5:
			x.Object = "n"
		case 6, 7:
			_, version := s.Value(o.Space, o.Object, x.Key)
			checks = append(checks, update.Check{Kind: update.Map, Object: o.Object, Key: x.Key,
				Version: version + r.Uint64N(2)})
		}
	}
	o.Object = ""
	return o.AppendTransact(nil, checks, writes)
}

func TestBothWays(t *testing.T) {
	testseed.Each(t, 8, 400, func(seed uint64) string {
		r := rand.New(rand.NewPCG(seed, 0x3a75))
		w := newTwins(1 + seed%Rules)
		lacksRuns := func() bool { return w.inRuns < 100 && w.plain.Index() < 4*SumEvery }
		for (w.plain.Index() < SumEvery+500 || lacksRuns()) && w.bad == "" {
			w.burst(r)
			switch r.IntN(50) {
			case 0:
				w.apply(update.Port{Name: "a", URL: "http://a", Guarded: r.IntN(2) == 0}.Append(nil))
			case 1:
				base := w.plain.Bytes()
				if w.plain.Limit() == 0 { // empty data would keep that limit for ever
					base = 4000
				}
				w.apply(update.AppendLimit(nil, uint64(base*(2+r.IntN(6))/4)))
			case 2:
				w.apply(AppendTick(nil, 1, w.plain.clock))
			case 3, 4, 5, 6:
				w.compareSnapshots()
			}
		}
		err := w.short.CheckInvariants()
		if err != nil || w.inRuns < 100 {
			w.fail("%d puts in runs; %v", w.inRuns, err)
		}
		return w.bad
	})
}

// batch returns consecutive puts of client 1.
func (w *twins) batch(n int, next func() (key string, value []byte)) (puts [][]byte) {
	o := w.next(1, "main", "m")
	o.Confirmed = o.Number - 1
	for range n {
		key, value := next()
		puts = append(puts, o.AppendPut(nil, key, value))
		o.Number++
	}
	return puts
}

// A run locates many keys at once. New keys, other sizes and longer versions move the entries within a batch. In the
// end, a batch meets a damaged leaf.
func TestBothWaysInLargeMap(t *testing.T) {
	testseed.Each(t, 2, 50, func(seed uint64) (bad string) {
		defer func() {
			p := recover()
			if p != nil {
				bad = fmt.Sprint("WAYS: a panic has left the state: ", p)
			}
		}()
		r := rand.New(rand.NewPCG(seed, 0x3a76))
		w := newTwins(Rules)
		keys := 0
		next := func() (string, []byte) {
			key := keys
			if keys < largeMapKeys || r.IntN(100) == 0 {
				keys++
			} else {
				key = r.IntN([]int{20, keys}[r.IntN(2)])
			}
			return fmt.Sprint(key), bytes.Repeat([]byte{byte(r.Uint32())}, 20+r.IntN(100)/99)
		}
		for w.plain.Index() < 10*largeMapKeys && w.bad == "" {
			plain, short := w.plain.Snapshot(), w.short.Snapshot()
			for range 20 {
				w.apply(w.batch(1+r.IntN(200), next)...)
			}
			if !bytes.Equal(slices.Concat(plain...), slices.Concat(short...)) {
				w.fail("the earlier snapshots differ")
			}
		}
		w.both(func(s *State) { corrupt(s.named("main", "m")) })
		last := w.apply(w.batch(1000, next)...)
		if last.Answer.Outcome != update.Frozen {
			w.fail("the map is not frozen")
		}
		return w.bad
	})
}

// A client with many open answers reuses their memory, and returns it when it has few.
func TestMemoryOfAnswers(t *testing.T) {
	clients := newTable()
	c := clients.register(1, 1)
	slide := func() {
		for range 10_000 {
			clients.add(c, Answer{Version: c.last + 1})
			clients.confirm(c, max(c.last, 1000)-1000)
		}
	}
	if n := testing.AllocsPerRun(5, slide); n > 0 || c.answer(c.first).Version != c.first {
		t.Errorf("%v allocations; answer %d is %v", n, c.first, c.answer(c.first))
	}
	clients.confirm(c, c.last-1)
	if cap(c.memory) > reusedAnswers || c.answer(c.last).Version != c.last {
		t.Errorf("memory for %d answers; answer %d is %v", cap(c.memory), c.last, c.answer(c.last))
	}
}

// These cases are too rare for random updates. Each continues a run.
func TestBothWaysAtLimits(t *testing.T) {
	damage := func(s *State) { corrupt(s.spaces["main"].objects["m"]) }
	for name, test := range map[string]func(*twins) (got, want update.Outcome){
		"open answers of a client": func(w *twins) (_, _ update.Outcome) {
			for range update.MaxOpen - 2 {
				w.put(1, "k")
			}
			return w.put(1, "k"), update.Gone
		},
		"open answers of all clients": func(w *twins) (_, _ update.Outcome) {
			w.both(func(s *State) { s.table.answers = MaxAnswers - 1 })
			w.put(1, "k")
			return w.put(1, "k"), update.Done
		},
		"long value": func(w *twins) (_, _ update.Outcome) {
			o := w.next(1, "main", "m")
			return w.apply(o.AppendPut(nil, "k", make([]byte, update.MaxValue+1))).Answer.Outcome, update.Invalid
		},
		"panic in a run": func(w *twins) (_, _ update.Outcome) {
			w.both(damage)
			w.put(1, "k")
			return w.put(1, "k"), update.Frozen
		},
		"panic in a transaction": func(w *twins) (_, _ update.Outcome) {
			w.both(damage)
			return w.transactPut("value"), update.Frozen
		},
		"transaction in a frozen map": func(w *twins) (_, _ update.Outcome) {
			w.both(func(s *State) { s.spaces["main"].objects["m"].frozen = "by the test" })
			return w.transactPut("value"), update.Frozen
		},
	} {
		w := newTwins(Rules)
		w.put(2, "k")
		w.put(1, "k")
		w.put(1, "k")
		got, want := test(w)
		w.compareSnapshots()
		if got != want || w.bad != "" || w.inRuns == 0 {
			t.Errorf("%s: %v, want %v; %d puts in runs: %s", name, got, want, w.inRuns, w.bad)
		}
	}
}

func (w *twins) transactPut(value string) update.Outcome {
	o := w.next(1, "main", "")
	writes := []update.Write{{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k", Value: []byte(value)}}
	return w.apply(o.AppendTransact(nil, nil, writes)).Answer.Outcome
}

// FuzzBothWays gives both ways any update after a put.
func FuzzBothWays(f *testing.F) {
	begin := func() *twins {
		w := newTwins(Rules)
		w.put(1, "k")
		w.put(1, "l")
		return w
	}
	o := begin().next(1, "main", "m")
	f.Add(o.AppendPut(nil, "k", []byte("other")))
	o.Object = ""
	f.Add(o.AppendTransact(nil, nil, []update.Write{
		{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k", Value: []byte("other")},
		{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "l", Value: []byte("other")},
	}))
	f.Fuzz(func(t *testing.T, update []byte) {
		w := begin()
		w.apply(update)
		w.compareSnapshots()
		if w.bad != "" {
			t.Fatal(w.bad)
		}
	})
}
