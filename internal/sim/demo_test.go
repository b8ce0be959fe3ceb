// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// watcher collects the scenes of a demo, as the page does.
type watcher struct {
	t   *testing.T
	d   *Demo
	all Scene
}

func watch(t *testing.T, seed uint64, actions string) *watcher {
	t.Helper()
	list, err := ParseActions(actions)
	if err != nil {
		t.Fatal(err)
	}
	d, err := NewDemo(seed, list)
	if err != nil {
		t.Fatal(err)
	}
	return &watcher{t: t, d: d}
}

func (w *watcher) advance(to time.Duration) {
	w.t.Helper()
	w.d.Advance(to)
	w.look()
}

func (w *watcher) look() {
	w.t.Helper()
	s := w.d.Scene()
	if s.Failure != "" {
		w.t.Fatal(s.Failure)
	}
	w.all.Now = s.Now
	w.all.Flights = append(w.all.Flights, s.Flights...)
	w.all.Hosts = append(w.all.Hosts, s.Hosts...)
	w.all.Said = append(w.all.Said, s.Said...)
	w.all.Receipts = append(w.all.Receipts, s.Receipts...)
	w.all.Locks = append(w.all.Locks, s.Locks...)
	w.all.Events = append(w.all.Events, s.Events...)
}

func (w *watcher) text() string {
	b, err := json.Marshal(w.all)
	if err != nil {
		w.t.Fatal(err)
	}
	return string(b)
}

// randomDemo simulates a visitor who watches and changes a history at random, frame by frame.
func randomDemo(t *testing.T, seed uint64, first string, until time.Duration) *watcher {
	t.Helper()
	r := rand.New(rand.NewPCG(seed, 1))
	w := watch(t, seed, first)
	words := []string{"say", "say", "kill", "start", "start", "pause", "resume", "resume", "cut", "heal", "heal", "lose"}
	if hasData(w.d.actions) {
		words = append(words, "lock", "lock", "lock", "unlock", "heal", "start", "resume")
	}
	for now := time.Duration(0); now < until; {
		now = min(now+time.Duration(r.Int64N(int64(40*time.Millisecond))), until)
		w.advance(now)
		if now == until || r.IntN(12) != 0 {
			continue
		}
		do := words[r.IntN(len(words))]
		if do != "heal" {
			hosts := r.Perm(len(DemoHosts))[:1+r.IntN(2)]
			do += "." + DemoHosts[hosts[0]].Daemon
			if len(hosts) > 1 {
				do += DemoHosts[hosts[1]].Daemon
			}
		}
		if _, err := w.d.Do(do); err != nil {
			t.Fatal(err)
		}
		w.look()
		now = w.d.Now()
	}
	return w
}

// TestDemoRepeats: the link of a history that a visitor has made gives the same history, in frames of any length.
func TestDemoRepeats(t *testing.T) {
	for seed := range testseed.Of(t, 2, 10) {
		live := randomDemo(t, seed, []string{"0talk", "0data,0lock.ad"}[seed%2], 8*time.Second)
		again := watch(t, seed, ActionsText(live.d.Actions()))
		for now := time.Duration(0); now < 8*time.Second; now += 333 * time.Millisecond {
			again.advance(now)
		}
		again.advance(8 * time.Second)
		if got, want := again.text(), live.text(); got != want {
			i := 0
			for i < min(len(got), len(want)) && got[i] == want[i] {
				i++
			}
			t.Fatalf("seed %d, %s: the histories differ:\n%.300s\n%.300s", seed, ActionsText(live.d.Actions()), got[max(0, i-100):], want[max(0, i-100):])
		}
	}
}

// TestDemoBranches: a visitor steps back and acts there. Earlier events stay, and later actions are removed.
func TestDemoBranches(t *testing.T) {
	again := watch(t, 3, "0talk,300cut.a,900heal")
	again.advance(200 * time.Millisecond)
	if a, err := again.d.Do("kill.b"); err != nil || a.String() != "200kill.b" {
		t.Fatal(a, err)
	}
	again.advance(2 * time.Second)
	if got := ActionsText(again.d.Actions()); got != "0talk,200kill.b" {
		t.Error(got)
	}
}

// lanes are what each program has received, as text.
func (w *watcher) lanes() [][]string {
	lanes := make([][]string, len(DemoHosts))
	for _, r := range w.all.Receipts {
		text := r.Message
		if r.View != "" {
			text = "view " + r.View
		}
		lanes[r.Host] = append(lanes[r.Host], text)
	}
	return lanes
}

// TestDemoSays: the page's statements about views are true. Programs that pass from one view to the next together have
// received the same messages in between.
func TestDemoSays(t *testing.T) {
	compared := 0
	for seed := range testseed.Of(t, 4, 10) {
		w := randomDemo(t, 100+seed, "0talk", 12*time.Second)
		between := map[string]string{} // messages by the two views around them
		for i, lane := range w.lanes() {
			last := -1
			for k, x := range lane {
				if !strings.HasPrefix(x, "view ") {
					continue
				}
				if last >= 0 {
					key, text := lane[last]+" "+x, strings.Join(lane[last+1:k], " ")
					if have, ok := between[key]; ok {
						compared++
						if have != text {
							t.Errorf("seed %d, program %d, %s: %q, others %q", seed, i, key, text, have)
						}
					}
					between[key] = text
				}
				last = k
			}
		}
	}
	if testseed.Several() && compared < 30 {
		t.Errorf("only %d programs went along with others", compared)
	}
}

// momentEvents are events that each prepared moment must have, in this order.
var momentEvents = map[string][]string{
	"turn": {"Ada sends a1.", "Ben sends b1.", "Dee sends d1.", "All programs have received d1"},
	"loss": {"Daemon b has the token, so it sends b1", "Daemon a has the token, so it sends a1", "sends b1 again", "All programs have received b1", "All programs have received a1"},
	"crash": {"Daemon c has the token, so it sends c1", "Host c crashes", "has c1, and sends it to those who have missed it", "New view of Ada, Ben, Dee and Eli.",
		"Host c starts again", "New view of all five"},
	"cut": {"The network is cut", "New view of Dee and Eli.", "New view of Ada, Ben and Cem.", "Dee and Eli have received e1", "Ada, Ben and Cem have received a1",
		"The network is whole again", "New view of all five"},
	"pause": {"Daemon b is paused", "New view of Ada, Cem, Dee and Eli.", "Daemon b goes on", "New view of all five"},
	"lock": {"Dee holds the lock.", "Ada asks for the lock.", "The network is cut", "Daemon d has no quorum",
		"Dee stops working and gives up the lock.", "Ada gets the lock", "New view of all five"},
}

// TestMoments: each prepared moment shows what its text says, until its end. There, all programs are together again.
func TestMoments(t *testing.T) {
	for _, m := range Moments() {
		t.Run(m.Name, func(t *testing.T) {
			w := watch(t, m.Seed, m.Actions)
			w.advance(time.Duration(m.End) * time.Millisecond)
			var story strings.Builder
			want := momentEvents[m.Name]
			for _, e := range w.all.Events {
				fmt.Fprintf(&story, "%6d %-8s %s\n", e.At/1000, e.Kind, e.Text)
				if len(want) > 0 && strings.Contains(e.Text, want[0]) {
					want = want[1:]
				}
			}
			if len(want) > 0 || momentEvents[m.Name] == nil {
				t.Errorf("no %q in:\n%s", want, story.String())
			}
			for i, h := range w.d.hosts {
				if h.State != "ring" || len(h.Members) != len(DemoHosts) {
					t.Errorf("host %d ends as %+v", i, h)
				}
			}
			// Ada and Ben receive the same. So do Dee and Eli.
			if lanes := w.lanes(); m.Name != "pause" && !slices.Equal(lanes[0], lanes[1]) || !slices.Equal(lanes[3], lanes[4]) {
				t.Errorf("the programs have received %q", lanes)
			}
		})
	}
}

// TestDemoLock: whatever a visitor does, the page never shows two holders, nor a holder after the end of its lease.
// When the faults have ended, a program gets the lock.
func TestDemoLock(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 2), 10) {
		w := randomDemo(t, 200+seed, "0data,0lock.ad", 10*time.Second)
		for _, action := range []string{"heal", "start.abcde", "resume.abcde", "unlock.abcde", "lock.bc"} {
			if _, err := w.d.Do(action); err != nil {
				t.Fatal(err)
			}
		}
		w.advance(22 * time.Second)
		var holder *LockState
		for _, s := range w.all.Locks {
			switch {
			case holder != nil && (s.At > holder.Until || s.Host != holder.Host && s.State == lockHolds):
				t.Fatalf("seed %d: %+v while %+v", seed, s, *holder)
			case s.State == lockHolds:
				holder = &s
			case holder != nil && s.Host == holder.Host:
				holder = nil
			}
		}
		if holder == nil {
			t.Errorf("seed %d, %s: no program has the lock at the end", seed, ActionsText(w.d.Actions()))
		}
	}
}

func TestParseActions(t *testing.T) {
	for _, good := range []string{"", "0talk", "100say.abc,100kill.a,300000heal", "5cut.de", "5lose.ab", "0data,1lock.ab,2unlock.a"} {
		if list, err := ParseActions(good); err != nil || ActionsText(list) != good {
			t.Errorf("%q: %q, %v", good, ActionsText(list), err)
		}
	}
	for _, bad := range []string{
		",", "talk", "-1talk", "1", "1.a", "1dance", "1say", "1say.", "1say.x", "1say.aa", "1say.ab.c", "1cut.abcde", "1heal.a", "5say.a,4say.a", "300001heal",
		"1lock.a", "1data", "0talk,0data", "99999999999say.a", "1say.\xff", strings.Repeat("1heal,", 500) + "1heal",
	} {
		if list, err := ParseActions(bad); err == nil {
			t.Errorf("%.40q gives %v", bad, list)
		}
	}
}
