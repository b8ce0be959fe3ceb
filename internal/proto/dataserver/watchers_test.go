// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// listener is a stream of watchers at a porter.
type listener struct {
	*porter
	id   uint64
	poll *Call // that waits
}

func newListener(t *testing.T) *listener { return &listener{porter: openPorter(t), id: 1} }

// next returns the next poll that has ended; nil: it waits.
func (s *listener) next() *Call {
	if s.poll == nil {
		s.poll = s.begin(&Call{Do: CallPoll, Stream: s.id})
	}
	for !s.ended[s.poll] && len(s.m.watchers.ready) > 0 && s.m.watchers.work <= 0 {
		s.wait(0)
	}
	if !s.ended[s.poll] {
		return nil
	}
	c := s.poll
	s.poll = nil
	return c
}

// other returns a further stream with one watcher.
func (s *listener) other(id uint64, w data.Watch) *listener {
	o := &listener{porter: s.porter, id: id}
	o.create(WatchRequest{Watch: w}, fmt.Sprint("0 created at ", s.m.state.Store().Revision()))
	return o
}

// batches returns the batches of the next poll, which has one notice.
func (s *listener) batches() []*Batch { return slices.Clone(s.next().Notices[0].Batches) }

// read returns the events of a span, and the number of its pieces.
func (s *listener) read(span *Span) (events []data.Event, pieces int) {
	for next := (data.Moment{Revision: span.First}); next.Revision <= span.Last; pieces++ {
		c := s.do(&Call{Do: CallEvents, Span: span, Next: next})
		s.wantError(c, nil)
		events = append(events, c.Events...)
		next = c.Next
	}
	return events, pieces
}

func (s *listener) ask(r WatchRequest) { s.begin(&Call{Do: CallWatch, Stream: s.id, Watch: &r}) }

// expect polls until the stream has no more notices.
func (s *listener) expect(want string) {
	s.t.Helper()
	var got []string
	for c := s.next(); c != nil; c = s.next() {
		for i := range c.Notices {
			got = append(got, showNotice(&c.Notices[i], c.Revision))
		}
	}
	if text := strings.Join(got, "; "); text != want {
		s.t.Errorf("WATCH: %s\nwant: %s", text, want)
	}
}

func (s *listener) create(r WatchRequest, want string) {
	s.t.Helper()
	r.Do = WatchCreate
	if r.Key == nil {
		r.Keys = everyKey
	}
	s.ask(r)
	s.expect(want)
}

func showNotice(n *Notice, revision int64) string {
	words := []string{fmt.Sprint(n.ID)}
	add := func(is bool, format string, args ...any) {
		if is {
			words = append(words, fmt.Sprintf(format, args...))
		}
	}
	add(n.Created, "created at %d", revision)
	add(n.Canceled, "canceled")
	add(n.Reason != "", "%s", n.Reason)
	add(n.Compacted != 0, "below %d", n.Compacted)
	add(n.Progress, "progress %d", revision)
	if n.Span != nil {
		add(true, "span %d to %d", n.Span.First, n.Span.Last)
	}
	var events []data.Event
	for _, b := range n.Batches {
		events = append(events, b.Events...)
	}
	for _, e := range events {
		add(!e.Deleted, "+%s%d", e.Key, e.Mod)
		add(e.Deleted, "-%s%d", e.Key, e.Mod)
		if e.Previous != nil {
			add(true, "was %d", e.Previous.Mod)
		}
	}
	return strings.Join(words, " ")
}

func watchOf(key, end string) data.Watch {
	return data.Watch{Keys: data.Keys{Key: []byte(key), End: []byte(end)}}
}

func (w *porter) deleteAll() { w.do(writeCall(data.Op{Kind: data.OpDelete, Keys: everyKey})) }

func TestWatchStarts(t *testing.T) {
	s := newListener(t)
	s.put("a")
	s.put("b", "a")
	s.create(WatchRequest{}, "0 created at 3")
	s.create(WatchRequest{ID: 1, Start: 2}, "1 created at 3; 1 +a2 +b3 +a3")
	s.create(WatchRequest{Start: 5}, "2 created at 3")
	s.put("c")
	s.expect("0 +c4; 1 +c4")
	s.ask(WatchRequest{Do: WatchCancel, ID: 1})
	s.expect("1 canceled")
	s.ask(WatchRequest{Do: WatchCancel, ID: 1})
	s.expect("")
	s.put("d")
	s.expect("2 +d5; 0 +d5")
}

func TestWatchIsRefused(t *testing.T) {
	s := newListener(t)
	s.create(WatchRequest{ID: 7}, "7 created at 1")
	const refused = "-1 created at 1 canceled "
	s.create(WatchRequest{ID: 7}, refused+duplicateID)
	s.create(WatchRequest{Start: -1}, refused+negativeStart)
	s.create(WatchRequest{Watch: watchOf("b", "b")}, refused+emptyRange)
	s.create(WatchRequest{Watch: watchOf("b", "a")}, refused+emptyRange)
	s.m.SetWatcherBytes(s.m.watchers.bytes + watcherCost)
	s.create(WatchRequest{Watch: watchOf("a", "")}, refused+tooManyWatchers)
	s.create(WatchRequest{}, "0 created at 1")
	s.create(WatchRequest{}, refused+tooManyWatchers)
}

// Bounds that are longer than any key select the right keys, and cannot take the memory of all watchers.
func TestWatchOfLongKeys(t *testing.T) {
	testlong.Test(t, "large data")
	s := newListener(t)
	longest := strings.Repeat("k", data.MaxStoreKey)
	beyond := longest + strings.Repeat("k", 1<<20)
	for i, w := range []data.Watch{
		watchOf(beyond, ""), watchOf(beyond, "l"), watchOf(beyond, beyond+"k"),
		watchOf("k", beyond), watchOf(longest, ""),
	} {
		s.create(WatchRequest{Watch: w}, fmt.Sprint(i, " created at 1"))
	}
	s.put(longest)
	s.expect(fmt.Sprintf("3 +%s2; 4 +%[1]s2", longest))

	s.m.SetWatcherBytes(4 << 20)
	created := 0
	for reason := ""; reason == ""; created++ {
		s.ask(WatchRequest{Do: WatchCreate, Watch: watchOf(fmt.Sprint(created, beyond), "")})
		reason = s.next().Notices[0].Reason
	}
	if created < 4 {
		t.Errorf("only %d watchers of long keys fit", created)
	}
	for i := range 500 {
		id := int64(100 + i)
		s.create(WatchRequest{ID: id, Watch: watchOf(fmt.Sprint(i), "")}, fmt.Sprint(id, " created at 2"))
	}
}

func TestWatchSelects(t *testing.T) {
	s := newListener(t)
	for i, w := range []data.Watch{
		watchOf("a", ""), watchOf("a", "b"), watchOf("b", "\x00"),
		{Keys: everyKey, NoPut: true}, {Keys: everyKey, NoDelete: true, Previous: true},
	} {
		s.create(WatchRequest{Watch: w}, fmt.Sprint(i, " created at 1"))
	}
	s.put("aa")
	s.expect("4 +aa2; 1 +aa2")
	s.put("b")
	s.expect("4 +b3; 2 +b3")
	s.put("b")
	s.expect("4 +b4 was 3; 2 +b4")
	s.deleteAll()
	s.expect("3 -aa5 -b5; 1 -aa5; 2 -b5")
}

func TestWatchAndCompaction(t *testing.T) {
	s := newListener(t)
	s.create(WatchRequest{Watch: watchOf("idle", "")}, "0 created at 1")
	s.create(WatchRequest{Watch: watchOf("a", "")}, "1 created at 1")
	s.put("a")
	s.put("a") // the client is slow: it does not poll again
	s.deleteAll()
	s.compact(4)
	s.expect("1 +a2; 1 canceled below 4")
	s.create(WatchRequest{Start: 3}, "2 created at 4; 2 canceled below 4")
	s.create(WatchRequest{Start: 4, Watch: data.Watch{Keys: everyKey, Previous: true}}, "3 created at 4; 3 -a4")
	s.put("idle")
	s.expect("3 +idle5; 0 +idle5")
}

func TestWatchProgress(t *testing.T) {
	s := newListener(t)
	progress := func(want string) {
		t.Helper()
		s.ask(WatchRequest{Do: WatchProgress})
		s.expect(want)
	}
	progress("")
	s.create(WatchRequest{Watch: watchOf("a", "")}, "0 created at 1")
	s.put("a")
	s.put("a")
	s.put("b")
	progress("0 +a2; 0 +a3; -1 progress 4")
	s.create(WatchRequest{Start: 5, Watch: watchOf("a", "")}, "1 created at 4")
	progress("")
	s.put("b")
	progress("-1 progress 5")
}

// Requests that wait together keep their order: a later one does not change the answer to a request for progress.
func TestWatchProgressAmongRequests(t *testing.T) {
	s := newListener(t)
	s.create(WatchRequest{Watch: watchOf("a", "")}, "0 created at 1")
	s.put("a")
	s.next() // no poll waits now
	s.ask(WatchRequest{Do: WatchProgress})
	s.ask(WatchRequest{Do: WatchProgress})
	s.ask(WatchRequest{Do: WatchCreate, Start: 3, Watch: watchOf("a", "")})
	s.expect("-1 progress 2; -1 progress 2; 1 created at 2")
}

func TestWatchNotify(t *testing.T) {
	s := newListener(t)
	for i, r := range []WatchRequest{
		{Notify: true}, {Notify: true, Watch: watchOf("b", "")}, {Notify: true, Start: 9}, {},
	} {
		s.create(r, fmt.Sprint(i, " created at 1"))
	}
	s.put("a")
	s.expect("0 +a2; 3 +a2")
	for _, want := range []string{"1 progress 2", "0 progress 2; 1 progress 2"} {
		s.do(&Call{Do: CallNotify})
		s.expect(want)
	}
}

// A large revision is one span for all watchers of a feed, also for a late one. No progress comes before it is sent.
func TestWatchOfLargeRevision(t *testing.T) {
	const n = data.ShortWork / 2
	s := newListener(t)
	s.fill(n)
	s.create(WatchRequest{}, "0 created at 2")
	late := s.other(2, data.Watch{Keys: everyKey})
	s.put("z")
	s.expect("0 +z3")
	s.put("z")
	s.deleteAll()
	s.ask(WatchRequest{Do: WatchProgress})
	s.next()
	notices := s.next().Notices
	span := notices[len(notices)-1].Span
	if span == nil || span.First != 5 || span.Last != 5 {
		t.Fatalf("WATCH: the poll ends with %+v", notices[len(notices)-1])
	}
	events, pieces := s.read(span)
	isSorted := slices.IsSortedFunc(events, func(a, b data.Event) int { return slices.Compare(a.Key, b.Key) })
	if len(events) != n+1 || !isSorted || pieces < 2 {
		t.Errorf("WATCH: %d events in %d pieces", len(events), pieces)
	}
	s.expect("-1 progress 5")

	s.put("a")
	var lateSpan *Span
	for lateSpan == nil {
		notices := late.next().Notices
		lateSpan = notices[len(notices)-1].Span
	}
	if lateSpan.ID != span.ID {
		t.Errorf("WATCH: the spans are %+v and %+v", span, lateSpan)
	}
	late.expect("0 +a6")
}

// A watcher whose client misses a span ends, and hears where it can go on.
func TestWatchMissesSpan(t *testing.T) {
	s := newListener(t)
	s.fill(data.ShortWork / 4)
	s.create(WatchRequest{}, "0 created at 2")
	s.create(WatchRequest{}, "1 created at 2")
	s.deleteAll()
	s.next()
	s.poll = s.begin(&Call{Do: CallPoll, Stream: s.id, Missed: errors.New("too large")})
	notices := s.next().Notices
	got := showNotice(&notices[0], 0)
	if got != "0 canceled too large below 4" {
		t.Errorf("WATCH: %s", got)
	}
	s.put("a")
	s.compact(4)
	s.wantError(s.do(&Call{Do: CallEvents, Span: notices[1].Span, Next: data.Moment{Revision: 3}}), data.ErrCompacted)
	s.poll = s.begin(&Call{Do: CallPoll, Stream: s.id, Missed: data.ErrCompacted})
	s.expect("1 canceled below 4")
}

// Watchers of a feed get the same batches, also one that lags while other keys change.
func TestWatchersShareBatches(t *testing.T) {
	w := watchOf("a", "b")
	fast := newListener(t).other(1, w)
	slow := fast.other(2, w)
	var want []*Batch
	for range 5 {
		fast.put("a")
		want = append(want, fast.batches()...)
		fast.expect("")
		fast.put("other")
	}
	got := append(slow.batches(), slow.batches()...)
	if !slices.Equal(got, want) {
		t.Errorf("WATCH: the batches are %v and %v", got, want)
	}

	// A batch from before the compaction has the previous keys of that revision, so no watcher gets it again.
	w.Previous = true
	first := fast.other(3, w)
	second := fast.other(4, w)
	fast.put("a")
	first.expect("0 +a12 was 10")
	second.expect("0 +a12 was 10")
	fast.compact(12)
	second.create(WatchRequest{Watch: w, Start: 12}, "1 created at 12; 1 +a12")
}

// Paused streams fill the memory for batches. Then other streams get small events as usual, and spans for larger ones.
func TestPausedStreamsHoldLittle(t *testing.T) {
	const memory = 4 << 20
	s := newListener(t)
	s.m.SetWatcherBytes(memory)
	s.create(WatchRequest{Watch: watchOf("h", "i")}, "0 created at 1")
	for i := range uint64(200) {
		s.other(2+i, watchOf("p", fmt.Sprint("q", i)))
	}
	s.put("p" + strings.Repeat("x", 5000))
	for len(s.m.watchers.ready) > 0 {
		s.wait(0)
	}
	held := s.m.watchers.batches.heldBytes
	if held > memory/heldShare || held < memory/heldShare/2 {
		t.Errorf("WATCH: the batches have %d bytes", held)
	}
	s.put("h")
	s.expect("0 +h3")
	s.put("h" + strings.Repeat("x", 6000))
	events, _ := s.read(s.next().Notices[0].Span)
	if len(events) != 1 {
		t.Errorf("WATCH: the span has %d events", len(events))
	}
}

// A delete of many keys wakes no watcher of other keys, and costs a watcher of one key only its event.
func TestWatcherCostsWhatItWatches(t *testing.T) {
	const n = data.ShortWork / 2
	s := newListener(t)
	s.fill(n)
	other := s.other(2, watchOf("other", ""))
	s.create(WatchRequest{Watch: watchOf("k04000", "")}, "0 created at 2")
	s.create(WatchRequest{Watch: watchOf("k05000", "k05002")}, "1 created at 2")
	s.wait(0)
	s.deleteAll()
	s.expect("0 -k040003; 1 -k050003 -k050013")
	other.expect("")
	used := data.ShortWork - s.m.watchers.work
	if used > 50 {
		t.Errorf("WATCH: three events have cost the work %d", used)
	}
}

// Many streams of different ranges take several turns for a large delete. A later event does not wait for all of them.
func TestWatchersTakeTurns(t *testing.T) {
	s := newListener(t)
	s.fill(data.ShortWork / 8)
	s.create(WatchRequest{Watch: watchOf("h", "")}, "0 created at 2")
	for i := range uint64(40) {
		s.other(2+i, watchOf("k", fmt.Sprint("l", i)))
	}
	s.deleteAll()
	s.put("h")
	got := showNotice(&s.next().Notices[0], 0)
	waiting := len(s.m.watchers.ready)
	if got != "0 +h4" || waiting < 20 {
		t.Errorf("WATCH: %s, while %d streams wait for their turn", got, waiting)
	}
}

func TestWatchAcrossSnapshots(t *testing.T) {
	s := newListener(t)
	s.put("a")
	old := s.status
	old.Snapshot = s.m.state.Snapshot()
	old.Current = s.m.state.Index() + 2
	s.create(WatchRequest{}, "0 created at 2")
	s.begin(writeCall(putsOf("b")...))
	s.begin(writeCall(putsOf("c")...))
	again := s.updates
	s.skip()
	s.expect("0 +b3 +c4")

	s.input(old) // the daemon applies old entries again
	s.ask(WatchRequest{Do: WatchProgress})
	s.expect("")
	s.apply(again...)
	s.expect("-1 progress 4")

	s.begin(writeCall(putsOf("d")...))
	s.begin(writeCall(putsOf("e")...))
	s.begin(&Call{Do: CallUpdate, Update: data.StoreUpdate{Do: data.StoreCompact, Revision: 6}})
	s.skip()
	s.expect("0 canceled below 6")
}

func TestWatchOfOtherData(t *testing.T) {
	s := newListener(t)
	s.put("a")
	s.create(WatchRequest{}, "0 created at 2")
	s.apply(update.AppendBegin(nil, 5000))
	s.expect("0 canceled below 1000000002")

	s.create(WatchRequest{}, "1 created at 1000000002")
	s.create(WatchRequest{Start: 2_000_000_000}, "2 created at 1000000002")
	s.status.Epoch = 9000
	s.input(s.status)
	s.apply(liveRules)
	s.commit()
	s.expect("1 canceled below 1; 2 canceled below 1")
	s.create(WatchRequest{}, "3 created at 1")
	s.put("b")
	s.expect("3 +b2")
}

// Recovered data yields to the data from which it was copied. Its watchers are told, and its revision does not return.
func TestWatchWhenRecoveredDataYields(t *testing.T) {
	const clock = 1_800_000_000_000_000 // in 2027
	s := newListener(t)
	s.put("a")
	s.apply(update.AppendRaise(nil, clock))
	const epoch = 5001 + clock
	older := s.status
	older.Snapshot = s.m.state.Snapshot()
	older.Current = s.m.state.Index()
	s.apply(update.AppendBegin(nil, epoch))
	recovered := s.m.state.Store().Revision()
	s.create(WatchRequest{}, fmt.Sprint("0 created at ", recovered))

	s.input(older)
	s.commit()
	lifted := s.m.state.Store().Revision()
	if lifted <= recovered+1 || lifted >= data.LongRevision {
		t.Fatalf("revision %d follows %d", lifted, recovered)
	}
	s.expect(fmt.Sprint("0 canceled below ", lifted))
	s.wait(time.Minute)
	if len(s.updates) > 0 {
		t.Error("the daemon lifts the store again")
	}
}

func TestHangUp(t *testing.T) {
	s := newListener(t)
	other := &listener{porter: s.porter, id: 2}
	s.create(WatchRequest{}, "0 created at 1")
	other.create(WatchRequest{}, "0 created at 1")
	s.wantError(s.begin(&Call{Do: CallPoll, Stream: s.id}), ErrBusy)
	s.wantError(s.begin(&Call{Do: CallHangUp, Stream: s.id}), nil)
	s.wantError(s.poll, ErrUnknown)
	s.put("a")
	other.expect("0 +a2")
	s.begin(&Call{Do: CallHangUp, Stream: other.id})
	ws := &s.m.watchers
	hasWatchers := ws.count != 0 || ws.bytes != 0
	if hasWatchers || len(ws.streams) != 0 || ws.feeds.root != nil {
		t.Errorf("%d watchers with %d bytes and %d streams are left", ws.count, ws.bytes, len(ws.streams))
	}
}
