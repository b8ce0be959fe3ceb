// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testmutant"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "Test(Far|Large|DeadPath).*") }

// farWindow is the largest personal window with the default settings.
const farWindow = 512

// farNet returns an idle ring of four members with the settings of a wide area, and a given rotation time.
func farNet(t *testing.T, rotation time.Duration) *net {
	w := newNet(t, 1, 4, Config{
		TokenTimeout: 2 * time.Second,
		Tune:         DefaultTune, TuneLong: DefaultTuneLong, TuneGlobal: DefaultTuneGlobal,
	}, false)
	w.Delay = rotation / 4
	w.start()
	w.Pass(20 * rotation)
	return w
}

// window returns the personal window of member 1 after so many more rotations.
func (w *net) window(rotations int) int {
	w.Pass(time.Duration(rotations) * 4 * w.Delay)
	return w.members[1].m.Status().Personal
}

// Only a path beyond a local network gets the largest window. A long one reaches it in few rotations.
func TestFarWindows(t *testing.T) {
	for _, x := range []struct {
		rotation        time.Duration
		rotations, want int
	}{
		{200 * time.Millisecond, 15, farWindow},
		{800 * time.Millisecond, 15, farWindow},
		{20 * time.Millisecond, 15, farWindow},
		{4 * time.Millisecond, 60, farWindow}, // see TestWindowsWithHeadroom
		{localRotation / 2, 60, DefaultTune},
	} {
		w := farNet(t, x.rotation)
		w.submit(1, 1<<20)
		if got := w.window(x.rotations); got != x.want {
			t.Errorf("far-window: %+v: the window is %d", x, got)
		}
	}
}

// Slow rotations first lower the window. If the delay remains, the route is longer, and the window returns.
func TestFarAfterLongerRoute(t *testing.T) {
	for _, rotation := range []time.Duration{4 * time.Millisecond, 200 * time.Millisecond} {
		w := farNet(t, rotation)
		w.submit(1, 1<<20)
		before := w.window(30)
		w.Delay += 100 * time.Millisecond
		least := before
		for range 8 {
			least = min(least, w.window(1))
		}
		if got := w.window(40); 2*least > before || got != farWindow {
			t.Errorf("far-load: rotations of %v become 400 ms longer; the windows are %d, %d and %d",
				rotation, before, least, got)
		}
	}
}

// A token that skips members comes back early. That does not make the path short.
func TestFarAfterHandOver(t *testing.T) {
	const rotation = 200 * time.Millisecond
	w := farNet(t, rotation)
	skips := 0
	for i := range 20 {
		holder := w.members[w.members[0].m.newest.sender]
		w.submit((holder.i+3)%4, 1)
		w.Pass(w.Delay + time.Millisecond)
		if holder.m.rest.skipped {
			skips++
		}
		w.Pass(2*time.Second + time.Duration(i)*37*time.Millisecond)
	}
	if skips == 0 {
		t.Fatal("the token has skipped no member")
	}
	for i, m := range w.members {
		if got := m.m.distance(); got != rotation {
			t.Errorf("far-skip: member %d measures %v, want %v", i, got, rotation)
		}
	}
}

// Beside a member that fills a long path, a member with fixed windows sends in each rotation.
func TestFarLeavesRoom(t *testing.T) {
	w := farNet(t, 200*time.Millisecond)
	old := w.members[2]
	cfg := old.m.Config()
	cfg.Tune = 0
	cfg.GlobalWindow = DefaultTuneGlobal
	old.m.Reconfigure(w.Now, cfg)
	w.Loss = 0.001
	w.submit(1, 1<<20)
	w.submit(2, 1<<20)
	w.window(15)
	before := old.src.next
	if got := w.window(50); got != farWindow || old.src.next-before < 45*40 {
		t.Errorf("far-room: %d packets in 50 rotations, beside a window of %d", old.src.next-before, got)
	}
}

// While lost packets hold the aru back, two members with large windows leave room in the gap for a third one.
func TestFarLeavesGap(t *testing.T) {
	w := farNet(t, 200*time.Millisecond)
	w.Loss = 0.03
	w.submit(1, 1<<20)
	w.submit(3, 1<<20)
	w.window(20)
	const rotations = 80
	missed := 0
	for range rotations {
		w.submit(2, 1)
		w.window(1)
		if w.members[2].src.waiting > 0 {
			missed++
		}
	}
	if missed > rotations/10 { // a lost token also delays a visit
		t.Errorf("far-gap: a message misses %d of %d rotations", missed, rotations)
	}
}

// distantNet returns an idle ring whose token timeout allows for a round trip between any two members.
func distantNet(t *testing.T, members int, trip time.Duration, cfg Config) *net {
	rotation := time.Duration(members) * trip / 2
	cfg = cfg.WithDefaults()
	cfg.TokenTimeout = max(cfg.TokenTimeout, cfg.TokenTimeout/2+4*rotation) // as package membership does
	w := newNet(t, 1, members, cfg.AtDistance(rotation), true)
	w.Delay = trip / 2
	w.start()
	w.Pass(20 * rotation)
	return w
}

// datagrams returns how many datagrams of a kind all members have sent.
func (w *net) datagrams(kind packet.Kind) (sum int) {
	for _, m := range w.members {
		sum += m.sent[kind][0]
	}
	return sum
}

// timeSafe sends a Safe message, and returns the time until its sender knows it to be stable.
func (w *net) timeSafe(member int) time.Duration {
	m := w.members[member]
	begin := w.Now
	m.src.safe = true
	w.submit(member, 1)
	for m.src.waiting > 0 || m.m.Stable() < m.m.High() {
		w.Pass(w.Delay / 50)
		if len(w.lost) > 0 {
			w.t.Fatalf("far-lost: %v", w.lost)
		}
	}
	return w.Now - begin
}

// Without loss, a distant ring sends no copies of the token, few hurries, and one probe for each path.
func TestFarSendsNoCopies(t *testing.T) {
	for _, members := range []int{3, 7} {
		for _, trip := range []time.Duration{2 * time.Millisecond, 20 * time.Millisecond, 300 * time.Millisecond} {
			w := distantNet(t, members, trip, Config{})
			const messages = 20
			for i := range messages {
				w.timeSafe(i * i % members)
				w.Pass(time.Duration(i) * 3 * trip)
			}
			copies := w.datagrams(packet.KindToken) - 1 // one may be under way
			for _, accepted := range w.tokens {
				copies -= int(accepted)
			}
			hurries := w.datagrams(packet.KindHurry)
			if copies > 0 || hurries > 2*messages {
				t.Errorf("far-copies: %d members, %v: %d copies of the token, %d hurries",
					members, trip, copies, hurries)
			}
			for _, m := range w.members {
				if m.probes > members || m.m.path.Single() {
					t.Errorf("%d members, %v: %d probes and answers, %+v", members, trip, m.probes, m.m.Status().Path)
				}
			}
		}
	}
}

// The time that an operator has set for retransmissions stays.
func TestFarKeepsSetRetransmit(t *testing.T) {
	const set = 40 * time.Millisecond
	m := distantNet(t, 3, 100*time.Millisecond, Config{TokenRetransmit: set, FixedRetransmit: true}).members[0].m
	if m.Retransmit() != set || m.repeatInterval() > set {
		t.Errorf("far-set: the first copy follows after %v, and others after %v", m.Retransmit(), m.repeatInterval())
	}
}

// A lost token costs a few rotations, also if a member without own packets has sent it.
func TestFarLostToken(t *testing.T) {
	const trip = 2 * time.Millisecond
	w := distantNet(t, 3, trip, Config{})
	w.submit(0, 2*lingerBurst)
	w.Pass(time.Second)
	w.submit(0, 2*lingerBurst)
	w.Pass(trip / 4)
	w.sever(tokenTo(2))
	begin := w.Now
	for before := w.members[2].m.accepted; w.members[2].m.accepted == before; {
		w.Pass(trip / 10)
	}
	if w.Now-begin > 5*trip {
		t.Errorf("far-token: the copy arrives after %v", w.Now-begin)
	}
}

// Seven members at 300 ms keep their ring for ten minutes of loss, whether they are idle or one is busy.
func TestFarSurvivesLoss(t *testing.T) {
	w := distantNet(t, 7, 300*time.Millisecond, Config{})
	w.Loss = 0.01
	for i := 0; w.Now < 10*time.Minute; i++ {
		for range 10 {
			w.timeSafe(i % 7)
		}
		w.Pass(10 * time.Second)
	}
}

// A member that receives no data leaves after few of the long rotations.
func TestFarDeafMember(t *testing.T) {
	w := distantNet(t, 7, 300*time.Millisecond, Config{})
	w.Drop = func(_, to int, s *packet.Send) bool { return to == 3 && s.Kind == packet.KindData }
	w.submit(0, 1)
	w.Pass(30 * time.Second)
	if len(w.lost) == 0 || w.lost[0] != "3: "+CannotReceive.String() {
		t.Errorf("far-deaf: %q", w.lost)
	}
}

// A lone sender keeps the token from one Safe message to the next. The others get it within their token timeout, and
// within a rotation if they ask.
func TestFarLoneSender(t *testing.T) {
	const trip = 40 * time.Millisecond
	w := distantNet(t, 3, trip, Config{})
	other := w.members[2].m
	var all time.Duration
	for range 100 {
		all += w.timeSafe(0)
		if other.TokenAge(w.Now) > other.cfg.TokenTimeout {
			t.Fatalf("far-overstay: no token for %v", other.TokenAge(w.Now))
		}
	}
	if all > 115*trip {
		t.Errorf("far-lone: a message takes %v", all/100)
	}
	for i := range 20 {
		for range 5 + i {
			w.timeSafe(0)
		}
		took := w.timeSafe(1 + i%2)
		if took > trip*5/2 {
			t.Errorf("far-asked: the message of another member takes %v", took)
		}
	}
}

// A member that has retransmitted a packet sends no hurry, so the token must not wait at a lone sender.
func TestFarAfterRetransmission(t *testing.T) {
	w := distantNet(t, 3, 40*time.Millisecond, Config{})
	w.timeSafe(0)
	w.submit(0, 1)
	w.sever(func(d virtual.Datagram) bool { return d.To == 1 && d.Kind() == packet.KindData })
	for w.members[2].m.last.quiet {
		w.Pass(time.Millisecond)
	}
	// The sender learns early that all have its packet, as it does if the token is slower than the acknowledgment.
	w.Lose(tokenTo(0))
	w.Pass(2*w.Delay + time.Millisecond)
	w.timeSafe(0)
	if w.members[0].m.rest.held {
		t.Error("far-unasked: the token waits, although a member would not ask for it")
	}
}

// A queue that lasts does not become distance, but a longer route does.
func TestFarFollowsRoute(t *testing.T) {
	w := farNet(t, 40*time.Millisecond)
	w.submit(1, 1<<20)
	w.Delay = 100 * time.Millisecond
	w.Pass(30 * time.Second)
	m := w.members[1]
	if m.m.distance() != 40*time.Millisecond {
		t.Errorf("far-queue: the distance is %v under load", m.m.distance())
	}
	m.src.waiting = 0
	for range 15 {
		w.submit(1, 1)
		w.Pass(2 * time.Second)
	}
	for i, m := range w.members {
		if m.m.distance() != 4*w.Delay {
			t.Errorf("far-route: member %d measures %v", i, m.m.distance())
		}
	}
}

// A long path gets no packets in fragments.
func TestFarAvoidsFragments(t *testing.T) {
	for _, isCut := range []bool{false, true} {
		w := distantNet(t, 3, 20*time.Millisecond, Config{Larger: 8832, LargerCut: isCut})
		w.members[0].src.bulk = true
		w.submit(0, 400)
		w.Pass(time.Second)
		if isCut != (w.members[0].long == 0) {
			t.Errorf("far-fragments: in fragments %v: %d larger packets", isCut, w.members[0].long)
		}
	}
}

// A request for acknowledgments acknowledges all earlier packets, so a member that lacks one must not ask.
func TestFarAsksWithoutHole(t *testing.T) {
	w := distantNet(t, 3, 40*time.Millisecond, Config{})
	w.Drop = func(_, to int, s *packet.Send) bool { return to == 1 && s.Kind == packet.KindData }
	w.timeSafe(1)
	w.submit(0, 1)
	for w.members[0].src.waiting > 0 {
		w.Pass(time.Millisecond)
	}
	w.submit(1, 1)
	for w.members[1].src.waiting > 0 {
		w.Pass(time.Millisecond)
	}
	if w.members[1].m.Asking() {
		t.Error("far-hole: a member that lacks a packet asks for acknowledgments")
	}
}

// After a route has become short, members shorten their timers one after the other. The idle ring stays.
func TestFarBecomesNear(t *testing.T) {
	w := distantNet(t, 7, 300*time.Millisecond, Config{})
	w.Delay = 50 * time.Microsecond
	w.Pass(3 * time.Second)
	w.members[3].m.Reconfigure(w.Now, Config{}.WithDefaults())
	w.Pass(3 * time.Second)
	if len(w.lost) > 0 {
		t.Errorf("far-near: %q", w.lost)
	}
}
