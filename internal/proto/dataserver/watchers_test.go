// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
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
	if !s.ended[s.poll] {
		return nil
	}
	c := s.poll
	s.poll = nil
	return c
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
	add(n.Partial, "partial")
	for _, e := range n.Events {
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
	s.expect("0 +d5; 2 +d5")
}

func TestWatchIsRefused(t *testing.T) {
	s := newListener(t)
	s.create(WatchRequest{ID: 7}, "7 created at 1")
	const refused = "-1 created at 1 canceled "
	s.create(WatchRequest{ID: 7}, refused+duplicateID)
	s.create(WatchRequest{Start: -1}, refused+negativeStart)
	s.create(WatchRequest{Watch: watchOf("b", "b")}, refused+emptyRange)
	s.create(WatchRequest{Watch: watchOf("b", "a")}, refused+emptyRange)
	s.m.watchers.bytes += watcherBytes
	s.create(WatchRequest{}, refused+tooManyWatchers)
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
		s.ask(WatchRequest{Do: WatchNotify})
		s.expect(want)
	}
}

// A large revision comes in parts. No other watcher's events, and no progress, come between them.
func TestWatchOfLargeRevision(t *testing.T) {
	const n = 2 * data.ShortWork / 3
	s := newListener(t)
	s.fill(n)
	s.put("z")
	s.create(WatchRequest{Notify: true}, "0 created at 3")
	s.create(WatchRequest{Notify: true}, "1 created at 3")
	s.deleteAll()
	s.ask(WatchRequest{Do: WatchProgress})
	var parts []string
	events := map[int64]int{}
	for c := s.next(); c != nil; c = s.next() {
		for _, notice := range c.Notices {
			for _, e := range notice.Events {
				if i := events[notice.ID]; i < n && string(e.Key) != fmt.Sprintf("k%05d", i) {
					t.Fatalf("WATCH: event %d is for %s", i, e.Key)
				}
				events[notice.ID]++
			}
			notice.Events = nil
			parts = append(parts, showNotice(&notice, c.Revision))
		}
	}
	got := strings.Join(parts, "; ")
	if got != "0 partial; 0; 1 partial; 1; -1 progress 4" || events[0]+events[1] != 2*n+2 {
		t.Errorf("WATCH: %s, with the events %v", got, events)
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
	s.apply(data.AppendBegin(nil, 5000))
	s.expect("0 canceled below 1000000002")

	s.create(WatchRequest{}, "1 created at 1000000002")
	s.create(WatchRequest{Start: 2_000_000_000}, "2 created at 1000000002")
	s.status.Epoch = 9000
	s.input(s.status)
	s.commit()
	s.expect("1 canceled below 1; 2 canceled below 1")
	s.create(WatchRequest{}, "3 created at 1")
	s.put("b")
	s.expect("3 +b2")
}

// Recovered data yields to the data from which it was copied. Its watchers are told, and its revision does not return.
func TestWatchWhenRecoveredDataYields(t *testing.T) {
	for _, rules := range []uint64{2, 3} {
		s := newListener(t)
		s.apply(data.AppendRules(nil, rules))
		s.put("a")
		older := s.status
		older.Snapshot = s.m.state.Snapshot()
		older.Current = s.m.state.Index()
		s.apply(data.AppendBegin(nil, 5001))
		recovered := s.m.state.Store().Revision()
		s.create(WatchRequest{}, fmt.Sprint("0 created at ", recovered))

		s.input(older)
		s.commit()
		lifted := s.m.state.Store().Revision()
		if lifted <= recovered+1 {
			t.Fatalf("with rules %d, revision %d follows %d", rules, lifted, recovered)
		}
		s.expect(fmt.Sprint("0 canceled below ", lifted))
		s.wait(time.Minute)
		if len(s.updates) > 0 {
			t.Errorf("with rules %d, the daemon lifts the store again", rules)
		}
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
	if ws := &s.m.watchers; ws.count != 0 || ws.bytes != 0 || len(ws.streams) != 0 || ws.ranges.root != nil {
		t.Errorf("%d watchers with %d bytes and %d streams are left", ws.count, ws.bytes, len(ws.streams))
	}
}
