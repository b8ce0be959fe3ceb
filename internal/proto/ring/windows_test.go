// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/congestion"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
	"evensong/internal/testing/testseed"
)

// tuned returns a net of n members with small windows, which may grow to four times their size. A rotation takes some
// three milliseconds, and senders never run out of messages.
func tuned(t *testing.T, seed uint64, n int, senders ...int) *net {
	w := newNet(t, seed, n, Config{PersonalWindow: 4, GlobalWindow: 16, AcceleratedWindow: 2, Tune: 16}, true)
	w.Jitter = time.Millisecond
	w.start()
	w.Pass(100 * time.Millisecond) // into operation
	for _, i := range senders {
		w.submit(i, 1<<20)
	}
	w.Pass(300 * time.Millisecond)
	return w
}

// Windows without configured values grow under load without loss, up to their limit.
func TestWindowsGoUp(t *testing.T) {
	w := tuned(t, 1, 4, 1)
	for i, m := range w.members {
		s, want := m.m.Status(), 4
		if i == 1 {
			want = 16
		}
		if s.Personal != want || s.Global != 64 || s.AcceleratedWindow != want/2 || (m.m.flow.control.Reason() == congestion.Initial) == (i == 1) {
			t.Errorf("member %d, of which 1 sends: %+v", i, s)
		}
	}
	w.submitAll(1 << 20)
	w.Pass(300 * time.Millisecond)
	for i, m := range w.members {
		if s := m.m.Status(); s.Personal < 12 {
			t.Errorf("window of member %d is %d after 100 full visits of all", i, s.Personal)
		}
	}
}

// Between busy hosts, a visit takes more Safe messages, and the clients may queue more. Other windows keep their limit.
func TestWindowsForBatches(t *testing.T) {
	for _, isSafe := range []bool{false, true} {
		cfg := Config{PersonalWindow: 4, GlobalWindow: 16, AcceleratedWindow: 2, Tune: 16}
		w := idleNet(t, 1, 3, cfg, true)
		m, quick := w.members[1], w.Delay
		m.src.safe = isSafe
		w.submit(1, 1<<20)
		for _, w.hostTime = range []time.Duration{0, 5 * time.Millisecond, 0} {
			w.Delay = quick + w.hostTime
			w.Pass(20*time.Millisecond + 300*w.Delay)
			want := 1
			if isSafe && w.hostTime > 0 {
				want = 2
			}
			if got := m.m.Status().Personal; got != 16*want || m.m.WindowScale() != want {
				t.Errorf("Safe %t, %v in each host: window %d, scale %d", isSafe, w.hostTime, got, m.m.WindowScale())
			}
		}
	}
}

// On a path without queues, windows exceed Config.Tune. Senders share the global window, and leave its last eighth to
// others.
func TestWindowsWithHeadroom(t *testing.T) {
	for _, x := range []struct{ senders, want int }{{1, 32}, {2, 28}, {3, 18}, {4, 16}} {
		cfg := Config{PersonalWindow: 4, GlobalWindow: 16, AcceleratedWindow: 2, Tune: 16}
		w := newNet(t, 1, 4, cfg, true)
		w.Delay = 250 * time.Microsecond
		w.start()
		w.Pass(100 * time.Millisecond)
		for i := range x.senders { // later senders find the room taken
			w.submit(i, 1<<20)
			w.Pass(400 * w.Delay)
		}
		for i, m := range w.members[:x.senders] {
			s, scale := m.m.Status(), m.m.WindowScale()
			if s.Personal != x.want || s.AcceleratedWindow != x.want-8 || scale != (x.want+15)/16 {
				t.Errorf("%+v: member %d has the windows %d and %d, scale %d", x, i, s.Personal, s.AcceleratedWindow, scale)
			}
		}
	}
}

// While long messages wait, windows grow until six of them fit, up to the limit. They shrink with shorter messages.
func TestWindowsForLongMessages(t *testing.T) {
	cfg := Config{PersonalWindow: 4, GlobalWindow: 16, AcceleratedWindow: 2, Tune: 16, TuneLong: 40}
	w := idleNet(t, 1, 3, cfg, true)
	m := w.members[1]
	w.submit(1, 1<<20)
	for _, x := range []struct{ packets, want int }{{0, 16}, {2, 16}, {3, 18}, {5, 30}, {4, 24}, {7, 40}, {1000, 40}, {0, 16}} {
		m.src.mean = x.packets * 1472
		for tries := 0; tries < 100 && m.m.Status().Personal != x.want; tries++ { // from time to time a packet counts as lost
			w.Pass(20 * time.Millisecond)
		}
		if s := m.m.Status(); s.Personal != x.want || s.AcceleratedWindow != x.want/2 {
			t.Errorf("messages of %d packets: %+v, want a window of %d", x.packets, s, x.want)
		}
		if most := m.m.cfg.top(m.src.mean); most != x.want {
			t.Errorf("messages of %d packets: windows go to %d, want %d", x.packets, most, x.want)
		}
	}
	if s := m.m.Status(); m.m.flow.control.Reason() != congestion.Ceiling {
		t.Errorf("windows that came down for shorter messages say %v", s.Windows)
	}
	if s := w.members[0].m.Status(); s.Personal != 4 {
		t.Errorf("a member that sends nothing: %+v", s)
	}
}

// A loss of more than a sixteenth shrinks the windows at all members, and they grow again. A bad line does not. Chance
// moves windows as small as these, so the test takes means over time and seeds.
func TestWindowsGoDown(t *testing.T) {
	losses := []float64{0.02, 0.15, 0}
	var means [3][3]float64 // by loss and member
	looks := 0.0
	for seed := range testseed.Of(t, 6, 6) {
		looks += 200
		w := tuned(t, seed, 3, 0, 1, 2)
		for k, loss := range losses {
			w.Loss = loss
			w.Pass(300 * time.Millisecond)
			for range 200 {
				w.Pass(time.Millisecond)
				for i, m := range w.members {
					s := m.m.Status()
					means[k][i] += float64(s.Personal)
					if s.Windows == "as configured" {
						t.Fatalf("member %d: %v", i, s.Windows)
					}
				}
			}
		}
	}
	if !testseed.Several() {
		return
	}
	for i := range 3 {
		for k := range means {
			means[k][i] /= looks
		}
		if means[0][i] < 12 || means[1][i] > 6 || means[2][i] < 12 {
			t.Errorf("member %d: windows of %.1f, %.1f, %.1f on average with losses of %v; want at least 12, at most 6, at least 12 again",
				i, means[0][i], means[1][i], means[2][i], losses)
		}
	}
}

// Rotations that come near the token timeout shrink the windows.
func TestWindowsSlowRotations(t *testing.T) {
	w := tuned(t, 3, 3, 0)
	w.Jitter = 40 * time.Millisecond
	w.Pass(2 * time.Second)
	lowered := false
	for range 100 { // from time to time a few rotations in a row are quick
		w.Pass(10 * time.Millisecond)
		s := w.members[0].m.Status()
		lowered = lowered || strings.HasPrefix(s.Windows, "lowered")
		if s.Personal > 6 {
			t.Fatalf("window %d (%v) with rotations of some 60 ms", s.Personal, s.Windows)
		}
	}
	if !lowered {
		t.Error("nothing ever lowered the window")
	}
}

// Configured windows stay.
func TestWindowsStay(t *testing.T) {
	w := tuned(t, 5, 2, 0)
	m := w.members[0].m
	cfg := m.Config()
	if s := m.Status(); s.Personal <= 4 {
		t.Fatalf("%+v", s)
	}
	chosen, err := cfg.WithWindows(0, 3, 0)
	if err != nil {
		t.Fatal(err)
	}
	m.Reconfigure(w.Now, chosen)
	w.Pass(100 * time.Millisecond)
	if s := m.Status(); s.Personal != 3 || s.Global != 16 || s.AcceleratedWindow != 2 || s.Windows != "as configured" {
		t.Errorf("%+v after somebody chose a window", s)
	}
	m.Reconfigure(w.Now, cfg)
	if s := m.Status(); s.Personal != 4 || s.Global != 64 || m.flow.control.Reason() != congestion.Initial {
		t.Errorf("%+v after it was left to the ring", s)
	}
	w.Pass(300 * time.Millisecond)
	if s := m.Status(); s.Personal <= 4 {
		t.Errorf("%+v some visits later", s)
	}
}

// If more members always send than full windows fit into the global one, each gets its share.
func TestWindowsAreShared(t *testing.T) {
	for _, tune := range []int{0, 16} {
		w := newNet(t, 5, 8, Config{PersonalWindow: 4, GlobalWindow: 16, AcceleratedWindow: 2, Tune: tune}, true)
		w.Jitter = time.Millisecond
		w.start()
		w.Pass(100 * time.Millisecond)
		w.submitAll(1 << 20)
		w.Pass(500 * time.Millisecond)
		total := 0
		for _, m := range w.members {
			total += int(m.src.next)
		}
		for i, m := range w.members {
			if share := total / len(w.members); int(m.src.next) < share/2 || int(m.src.next) > 2*share {
				t.Errorf("tuning up to %d: member %d has sent %d packets of %d by all, want about %d", tune, i, int(m.src.next), total, share)
			}
		}
	}
}

// Retransmissions count against the personal window, long packets by their length. A quarter is reserved for new
// packets.
func TestAnswersCountInTheWindow(t *testing.T) {
	for _, x := range []struct{ bytes, asked, again, fresh int }{
		{1000, 5, 5, 35}, {1000, 29, 29, 11}, {1000, 31, 31, 10}, {1000, 60, 60, 10},
		{5000, 2, 2, 6}, {5000, 8, 8, 2}, // of five units each, and no room for a third one
	} {
		m := representative(Config{PacketBytes: 1000, Larger: 5000})
		m.Start(0)
		load := 0
		if x.bytes > 1000 {
			load = x.bytes
		}
		pathKnown(m, load)
		src := &script{waiting: 1 << 20, bulk: true}
		var fx Effects
		second := seq.Num(0) // first packet of the second visit
		for now := time.Duration(1); ; now++ {
			if now == 2 {
				second = m.token.Seq + 1
			}
			fx = Effects{}
			before := src.next
			m.Visit(now, src, &fx)
			if now == 5 {
				if again, fresh := fx.Retried, int(src.next-before); again != x.again || fresh != x.fresh {
					t.Errorf("packets of %d bytes, %d asked for: %d again and %d new ones with a window of %d", x.bytes, x.asked, again, fresh, m.cfg.PersonalWindow)
				}
				break
			}
			back := m.token
			back.TokenSeq, back.Sender, back.ARU, back.ARUID = back.TokenSeq+1, 1, 0, 1
			if back.RTR = nil; now == 4 {
				back.RTR = []packet.Range{{First: second, Count: uint32(x.asked)}}
			}
			if v := m.Accept(now, &back); v != Accepted {
				t.Fatal(v)
			}
		}
	}
}
