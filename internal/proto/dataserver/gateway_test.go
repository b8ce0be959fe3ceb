// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// world is a gateway with a state, and an order that a test can disturb.
type world struct {
	g     *Gateway
	s     *data.State
	now   time.Duration
	fx    Effects
	lose  func() bool // an update that was sent
	again func() bool // sends an update twice
	got   map[uint64]datajson.Answer
}

func never() bool { return false }

func newWorld(id uint64) *world {
	w := &world{g: NewGateway(id), s: data.New(1000), now: time.Second, lose: never, again: never, got: map[uint64]datajson.Answer{}}
	w.s.Apply(liveRules)
	w.g.HandleState(w.now, 0, w.s, &w.fx)
	w.g.HandleStatus(w.now, Status{Commits: true}, &w.fx)
	return w
}

// run applies the updates that are under way, answers questions, and does the same with those that follow from them.
func (w *world) run() {
	for len(w.fx.Updates)+len(w.fx.ReadIndexes) > 0 {
		finds := w.fx.ReadIndexes
		w.fx.ReadIndexes = nil
		for _, id := range finds {
			if !w.lose() {
				w.g.HandleReadIndex(w.now, id, w.s.Index(), &w.fx)
			}
		}
		if len(w.fx.Updates) == 0 {
			continue
		}
		u := w.fx.Updates[0]
		w.fx.Updates = w.fx.Updates[1:]
		if w.again() {
			w.fx.Updates = append(w.fx.Updates, u)
		}
		if w.lose() {
			continue
		}
		a := w.s.Apply(u)
		w.g.HandleApplied(w.now, &a, &w.fx)
	}
}

// pass lets time pass until the gateway has something to do, at most d.
func (w *world) pass(d time.Duration) {
	for end := w.now + d; w.now < end; {
		at := w.g.Deadline()
		if at == 0 || at > end {
			at = end
		}
		w.now = max(w.now, at)
		w.g.Advance(w.now, &w.fx)
		w.run()
	}
}

// ask returns the answer to a request that nothing disturbs.
func (w *world) ask(request string, j *access.Judge, most int) string {
	w.fx.Replies = nil
	w.g.HandleJSONRequest(w.now, &JSONRequest{From: 7, Body: []byte(request), Judge: j, Most: most}, &w.fx)
	w.run()
	if len(w.fx.Replies) != 1 || w.fx.Replies[0].To != 7 {
		return fmt.Sprintf("%d answers", len(w.fx.Replies))
	}
	return string(w.fx.Replies[0].Body)
}

// answers collects the answers to senders. Each request gets one.
func (w *world) answers(t *testing.T) {
	t.Helper()
	for _, r := range w.fx.Replies {
		var a datajson.Answer
		if err := json.Unmarshal(r.Body, &a); err != nil {
			t.Fatal(err)
		}
		if _, twice := w.got[r.To]; twice {
			t.Fatalf("request %d has two answers", r.To)
		}
		w.got[r.To] = a
	}
	w.fx.Replies = nil
}

// TestNoMajority: a request waits for a majority, and is certainly not done if none comes.
func TestNoMajority(t *testing.T) {
	w := newWorld(1)
	w.g.HandleStatus(w.now, Status{Text: "1 of 3 voters is connected"}, &w.fx)
	for i, r := range []string{`{"do":"add","counter":"c"}`, `{"do":"get","counter":"c"}`, `{"do":"get","counter":"c","stale":true}`} {
		w.g.HandleJSONRequest(w.now, &JSONRequest{From: uint64(i), Body: []byte(r), Most: 1 << 20}, &w.fx)
	}
	w.pass(patience - 1)
	if w.answers(t); len(w.got) != 1 || w.got[2].Outcome != datajson.NotFound {
		t.Errorf("early answers %v", w.got)
	}
	w.pass(1)
	w.answers(t)
	for i := range uint64(2) {
		if a := w.got[i]; a.Outcome != datajson.NoMajority || a.Text != "nothing was done: 1 of 3 voters is connected" {
			t.Errorf("request %d: %+v", i, a)
		}
	}
	if w.g.Deadline() != 0 {
		t.Error("the gateway waits for something")
	}
	w.g.HandleJSONRequest(w.now, &JSONRequest{From: 3, Body: []byte(`{"do":"add","counter":"c"}`), Most: 1 << 20}, &w.fx)
	w.pass(patience / 2)
	w.g.HandleStatus(w.now, Status{Commits: true}, &w.fx)
	w.run()
	if w.answers(t); w.got[3].Outcome != datajson.Done || string(w.got[3].Value) != "1" {
		t.Errorf("with a majority in time: %+v", w.got[3])
	}
}

// TestNoData: a daemon without data has nothing stale to give.
func TestNoData(t *testing.T) {
	w := &world{g: NewGateway(1), now: time.Second, got: map[uint64]datajson.Answer{}}
	w.g.HandleStatus(w.now, Status{Text: "it has just started"}, &w.fx)
	if got := w.ask(`{"do":"get","counter":"c","stale":true}`, nil, 1<<20); got != `{"outcome":"no majority","text":"it has just started"}` {
		t.Error(got)
	}
}

// TestBusy: the gateway takes a bounded number of requests.
func TestBusy(t *testing.T) {
	w := newWorld(1)
	w.g.HandleStatus(w.now, Status{}, &w.fx)
	for i := range maxPending + 1 {
		w.g.HandleJSONRequest(w.now, &JSONRequest{From: uint64(i), Body: []byte(`{"do":"add","counter":"c"}`), Most: 1 << 20}, &w.fx)
	}
	if w.answers(t); len(w.got) != 1 || w.got[maxPending].Outcome != datajson.Busy {
		t.Errorf("%d answers, the last one is %v", len(w.got), w.got[maxPending])
	}
	w.pass(patience)
	w.answers(t)
	if len(w.got) != maxPending+1 || w.g.pending != (load{}) {
		t.Errorf("%d answers; %d requests and %d bytes wait", len(w.got), w.g.pending.requests, w.g.pending.bytes)
	}
}

// TestOutcomes: while updates are lost, doubled and late, registrations end and states are replaced, each answer is
// true: a done operation counts once, and one without a majority never.
func TestOutcomes(t *testing.T) {
	seen := map[string]int{}
	for seed := range testseed.Of(t, 100, 1000) {
		r := rand.New(rand.NewPCG(seed, 5))
		w := newWorld(r.Uint64())
		calm := false
		chance := func(n int) func() bool { return func() bool { return !calm && r.IntN(n) == 0 } }
		w.lose, w.again = chance(2+r.IntN(20)), chance(2+r.IntN(20))
		commits := true
		asked := uint64(0)
		for range 60 {
			switch r.IntN(12) {
			case 0:
				commits = !commits
				w.g.HandleStatus(w.now, Status{Commits: commits}, &w.fx)
			case 1:
				w.pass(time.Duration(r.Int64N(int64(3 * time.Second))))
			case 2:
				w.s.Apply(update.AppendLeave(nil, w.g.client)) // as if others had pushed it out
			case 3: // this daemon misses updates, and fetches the state
				for _, u := range w.fx.Updates {
					w.s.Apply(u)
				}
				w.fx.Updates = nil
				if r.IntN(2) == 0 {
					w.s.Apply(update.AppendLeave(nil, w.g.client))
				}
				s, err := data.Restore(w.s.Snapshot(), nil)
				if err != nil {
					t.Fatal(err)
				}
				w.s = s
				w.g.HandleState(w.now, 0, s, &w.fx)
			case 4, 5:
				if commits {
					w.run()
				} else {
					w.fx.Updates = nil // ordered without a majority
				}
			default:
				// Each operation has a key of its own, which shows its effect. Counters show operations that count
				// twice.
				w.g.HandleJSONRequest(w.now, &JSONRequest{From: asked, Body: fmt.Appendf(nil, `{"do":"add","counter":"c%d"}`, asked), Most: 1 << 20}, &w.fx)
				asked++
			}
			if w.answers(t); w.now < 0 {
				t.Fatal("time")
			}
		}
		calm = true
		w.g.HandleStatus(w.now, Status{Commits: true}, &w.fx)
		w.run()
		w.pass(2 * patience)
		w.answers(t)
		if len(w.got) != int(asked) || w.g.underWay() || w.g.pending != (load{}) {
			t.Fatalf("seed %d: %d of %d answers; something is under way: %v", seed, len(w.got), asked, w.g.underWay())
		}
		for i := range asked {
			v, _ := w.s.Value("main", fmt.Sprint("c", i), "")
			n := 0
			if v != nil {
				n = int(v[7])
			}
			a := w.got[i]
			seen[a.Outcome]++
			if a.Outcome == datajson.Done && n != 1 || a.Outcome == datajson.NoMajority && n != 0 || n > 1 || a.Outcome != datajson.Done && a.Outcome != datajson.NoMajority && a.Outcome != datajson.Unknown {
				t.Fatalf("seed %d: operation %d counts %d times, and its sender heard %+v", seed, i, n, a)
			}
		}
	}
	if testseed.Several() && (seen[datajson.Done] == 0 || seen[datajson.NoMajority] == 0 || seen[datajson.Unknown] == 0) {
		t.Errorf("outcomes %v", seen)
	}
	t.Log(seen)
}

// TestReadsAreNew: a read sees every change that was done before it, and many reads share a question.
func TestReadsAreNew(t *testing.T) {
	w := newWorld(1)
	for i := range uint64(10) {
		w.g.HandleJSONRequest(w.now, &JSONRequest{From: i, Body: []byte(`{"do":"get","counter":"c"}`), Most: 1 << 20}, &w.fx)
	}
	if len(w.fx.ReadIndexes) != 1 || len(w.fx.Updates) != 0 {
		t.Fatalf("%d questions and %d updates for the first reads, want 1 and 0", len(w.fx.ReadIndexes), len(w.fx.Updates))
	}
	// Another client's change is done after the answer to that question, and before the next read.
	readID, position := w.fx.ReadIndexes[0], w.s.At()
	w.fx.ReadIndexes = nil
	w.s.Apply(update.AppendRegister(nil, 99))
	o := update.Operation{Client: w.s.Registration(99), Number: 1, Space: "main", Object: "c"}
	w.s.Apply(o.AppendAdd(nil, 5))
	w.g.HandleJSONRequest(w.now, &JSONRequest{From: 10, Body: []byte(`{"do":"get","counter":"c"}`), Most: 1 << 20}, &w.fx)
	w.g.HandleReadIndex(w.now, readID, update.Position(position), &w.fx)
	if w.answers(t); len(w.got) != 1 || len(w.fx.ReadIndexes) != 1 {
		t.Fatalf("%d answers, %d questions", len(w.got), len(w.fx.ReadIndexes))
	}
	// The state here is after the position.
	readID, position = w.fx.ReadIndexes[0], w.s.At()+1
	w.fx.ReadIndexes = nil
	w.g.HandleReadIndex(w.now, readID, update.Position(position), &w.fx)
	if len(w.fx.Replies) > 0 {
		t.Fatal("a read did not wait for the updates before it")
	}
	w.s.Apply(update.AppendRegister(nil, 98))
	w.g.HandleEntries(w.now, &w.fx)
	w.run()
	if w.answers(t); len(w.got) != 11 || string(w.got[10].Value) != "5" {
		t.Errorf("%d answers, the last is %+v", len(w.got), w.got[10])
	}
}

// TestStalledCommits: most voters have a full disk, so updates stay without an answer. The gateway then takes a bounded
// number of requests, and sends few updates again.
func TestStalledCommits(t *testing.T) {
	w := newWorld(1)
	w.ask(`{"do":"add","counter":"c"}`, nil, 1<<20)
	sent := 0
	w.lose = func() bool { sent++; return true }
	asked := uint64(100)
	for range 10 {
		for range 1000 {
			w.g.HandleJSONRequest(w.now, &JSONRequest{From: asked, Body: []byte(`{"do":"put","map":"m","key":"k","value":"long"}`), Most: 1 << 20}, &w.fx)
			asked++
		}
		w.run()
		w.pass(patience)
	}
	w.answers(t)
	kept := 0
	for _, r := range w.g.open.all() {
		if r.writer != nil {
			kept += r.load.bytes
		}
	}
	keepsTooMuch := w.g.open.len() > maxPending || kept > 0
	if keepsTooMuch || w.got[100].Outcome != datajson.Unknown || w.got[asked-1].Outcome != datajson.Busy {
		t.Errorf("%d requests are open, with %d bytes; the last answer is %+v", w.g.open.len(), kept, w.got[asked-1])
	}
	sent = 0
	w.pass(10 * time.Minute)
	if sent > 30*w.g.open.len() {
		t.Errorf("in 10 min, the gateway sent %d updates for %d requests", sent, w.g.open.len())
	}
	w.lose = never
	w.pass(time.Minute)
	if got := w.ask(`{"do":"add","counter":"c"}`, nil, 1<<20); !strings.HasSuffix(got, `,"value":2}`) {
		t.Error(got)
	}
}

// TestLargeReads: answers to many reads of a large value do not come all at once.
func TestLargeReads(t *testing.T) {
	const reads = 20
	w := newWorld(1)
	w.ask(`{"do":"put","map":"m","key":"k","value":"`+strings.Repeat("x", update.MaxSmallValue/2)+`"}`, nil, 1<<20)
	w.fx.Replies = nil
	for i := range uint64(reads) {
		w.g.HandleJSONRequest(w.now, &JSONRequest{From: i, Body: []byte(`{"do":"get","map":"m","key":"k"}`), Most: 1 << 20}, &w.fx)
	}
	for n := 0; n < reads; n = len(w.got) {
		w.run()
		if len(w.fx.Replies) == 0 || len(w.fx.Replies) > 4 {
			t.Fatalf("%d answers at once, after %d", len(w.fx.Replies), n)
		}
		w.answers(t)
		if at := w.g.Deadline(); len(w.got) < reads && (at == 0 || at > w.now) {
			t.Fatalf("now it is %v, and the deadline %v", w.now, at)
		}
		w.g.Advance(w.now, &w.fx)
	}
	if w.got[reads-1].Outcome != datajson.Done || w.g.pending != (load{}) {
		t.Errorf("%v; %d requests wait", w.got[reads-1].Outcome, w.g.pending.requests)
	}
}

// A client that floods the gateway with lists delays only itself, and leaves room for others.
func TestFloodOfLists(t *testing.T) {
	for _, stale := range []bool{false, true} {
		w := newWorld(1)
		w.ask(`{"do":"put","map":"small","key":"k","value":1}`, nil, 1<<20)
		for i := range 8 {
			w.ask(fmt.Sprintf(`{"do":"put","map":"m","key":"%d","value":"%0300000d"}`, i, 0), nil, 1<<20)
		}
		w.fx.Replies = nil
		send := func(from uint64, r datajson.Request) {
			r.Stale = stale
			err := r.Check()
			if err != nil {
				t.Fatal(err)
			}
			w.g.HandleJSONRequest(w.now, &JSONRequest{From: from, Parsed: &r, Most: 16 << 20}, &w.fx)
		}
		count := func(from uint64, outcome string) (n int) {
			for _, r := range w.fx.Replies {
				if r.To == from && r.Answer.Outcome == outcome {
					n++
				}
				if len(r.Answer.Entries) > 2 {
					t.Fatalf("a list has %d large values", len(r.Answer.Entries))
				}
			}
			return n
		}
		for range maxPending {
			send(1, datajson.Request{Do: datajson.DoList, Map: "m"})
		}
		send(2, datajson.Request{Do: datajson.DoGet, Map: "small", Key: "k"})
		send(3, datajson.Request{Do: datajson.DoList, Map: "m"})
		w.run()
		if count(2, datajson.Done) != 1 {
			t.Errorf("stale %t: a small read waits behind the flood", stale)
		}
		w.g.Advance(w.now, &w.fx)
		if count(3, datajson.Done) != 1 || count(1, datajson.Done) > 5 {
			t.Errorf("stale %t: the flood has %d answers, the other list %d",
				stale, count(1, datajson.Done), count(3, datajson.Done))
		}
		w.g.Advance(w.now+patience, &w.fx)
		if count(1, datajson.Done)+count(1, datajson.Busy) != maxPending || len(w.g.senders)+len(w.g.reads.lanes) > 0 {
			t.Errorf("stale %t: %d answers, and %d are busy", stale, len(w.fx.Replies), count(1, datajson.Busy))
		}
	}
}

// TestScout: after changes of the ring, many open writes take effect at once, and only losses cause retransmissions.
func TestScout(t *testing.T) {
	const puts, most = 40, 43 // with two scouts, and one later write
	body := []byte(`{"do":"put","map":"m","key":"k","value":"` + strings.Repeat("x", 16000) + `"}`)
	for _, row := range []struct{ survivors, later int }{{puts, 1}, {30, 1}, {0, 1}, {0, 0}} {
		survivors := row.survivors
		w := newWorld(1)
		w.ask(string(body), nil, 1<<20)
		w.fx.Replies = nil
		put := func(i int) {
			w.g.HandleJSONRequest(w.now, &JSONRequest{From: uint64(i), Body: body, Most: 1 << 20}, &w.fx)
		}
		for i := range puts {
			put(i)
		}
		w.fx.Updates = w.fx.Updates[:survivors]
		w.g.HandleStatus(w.now, Status{Commits: true}, &w.fx)
		w.g.HandleStatus(w.now, Status{Commits: true}, &w.fx)
		for i := range row.later {
			put(puts + i)
		}
		carried := 0
		w.lose = func() bool { carried++; return false }
		w.run()
		w.answers(t)
		for i := range uint64(puts + row.later) {
			if w.got[i].Outcome != datajson.Done {
				t.Fatalf("with %d survivors, write %d ends with %+v", survivors, i, w.got[i])
			}
		}
		if carried > most {
			t.Errorf("GOODPUT: with %d survivors, the ring carries %d updates, want at most %d", survivors, carried, most)
		}
	}
}
