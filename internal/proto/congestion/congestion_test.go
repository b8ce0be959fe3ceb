// SPDX-License-Identifier: Apache-2.0

package congestion

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestModel.*") }

const milli = time.Millisecond

var usual = Limits{Usual: 40, Most: 512, Budget: 33 * milli}

// A model is a ring in which one member sends over one link.
type model struct {
	*Controller
	base     time.Duration
	linkTime time.Duration // for each packet
	hostTime time.Duration // for each packet
	hostWait time.Duration // for each rotation
	queue    time.Duration // of the link; zero: endless
	rival    int           // the fixed window of another member
	demand   int           // packets for each visit; zero: endless
	lost     float64       // share of the packets that some member loses at random
	limits   Limits        // zero: usual

	rotations uint64
	behind    time.Duration // the link's work for packets behind the last token
	last      Sample
}

// modelResult has the means of some rotations.
type modelResult struct {
	window, paced, lost float64
	busy                float64 // share of the time in which the link works
	excess              time.Duration
}

func (m *model) rotate() {
	m.rotations++
	m.Begin(m.now+m.last.Rotation, m.rotations)
	s := Sample{Sent: m.Window(), IsFull: true, Largest: float64(m.rival)}
	if m.demand != 0 && m.demand <= s.Sent {
		s.Sent, s.IsFull = m.demand, false
	}
	s.Load, s.Burst = s.Sent+m.rival, s.Sent
	if s.Sent > m.Burst() {
		s.Burst = m.Head()
	}
	wait := max(m.behind-m.base, 0) + time.Duration(s.Burst+m.rival)*m.linkTime
	if m.queue != 0 && wait > m.queue {
		s.Lost, wait = int((wait-m.queue)/m.linkTime), m.queue
	}
	s.Lost += int(m.lost * float64(s.Load))
	m.behind = time.Duration(s.Sent-s.Burst) * m.linkTime
	s.InHosts = time.Duration(s.Load)*m.hostTime + m.hostWait
	s.Rotation = m.base + wait + s.InHosts
	m.last = s
	m.HandleRotation(s, m.base, cmp.Or(m.limits, usual))
}

// run lets the window settle for some rotations, and then measures as many.
func (m *model) run(rotations int) (r modelResult) {
	if m.Controller == nil {
		m.Controller = New(3, true, usual)
	}
	for range rotations {
		m.rotate()
	}
	var took time.Duration
	n := float64(rotations)
	for range rotations {
		m.rotate()
		r.window += float64(m.last.Sent) / n
		r.paced += float64(m.last.Sent-m.last.Burst) / n
		r.lost += float64(m.last.Lost) / n
		took += m.last.Rotation
	}
	r.busy = (r.window - r.lost) * n * float64(m.linkTime) / float64(took)
	r.excess = took/time.Duration(rotations) - m.base
	return r
}

// The window fills a link with a short queue, also after the route or the link has changed.
func TestModelFollowsPath(t *testing.T) {
	m := model{base: 40 * milli, linkTime: milli}
	for _, step := range []struct {
		name           string
		base, linkTime time.Duration
	}{
		{"start", 40 * milli, milli}, {"longer", 120 * milli, milli}, {"narrower", 120 * milli, 4 * milli},
		{"wider", 120 * milli, milli / 2}, {"shorter", 60 * milli, milli / 2},
	} {
		m.base, m.linkTime = step.base, step.linkTime
		r := m.run(300)
		if r.busy < 0.9 || r.excess > 15*milli || m.Bottleneck(false) != Link {
			t.Errorf("path-%s: %+v, limited by %q", step.name, r, m.Bottleneck(false))
		}
	}
}

// A queue that is shorter than the target loses few packets.
func TestModelShortQueue(t *testing.T) {
	m := model{base: 20 * milli, linkTime: milli / 10, queue: 4 * milli}
	if r := m.run(300); r.busy < 0.8 || r.lost > r.window/10 {
		t.Errorf("overflow: %+v", r)
	}
}

// Busy hosts get large windows without pacing, as far as the budget allows.
func TestModelBusyHosts(t *testing.T) {
	m := model{base: milli, hostTime: milli / 10}
	if r := m.run(100); r.window < 300 || r.paced > 0 || r.excess > usual.Budget || m.Bottleneck(false) != CPU {
		t.Errorf("hosts: %+v, limited by %q", r, m.Bottleneck(false))
	}
}

func TestModelBusyHostsOnFullLink(t *testing.T) {
	m := model{base: 40 * milli, linkTime: 4 * milli, queue: 20 * milli, hostWait: 20 * milli}
	if r := m.run(500); r.lost > r.window/10 || r.window < 8 {
		t.Errorf("%+v", r)
	}
}

// The time that busy members need for sending looks like a link's. A large ring keeps its batches all the same.
func TestModelLargeRing(t *testing.T) {
	for _, row := range []struct {
		name            string
		members         int
		hostWait, queue time.Duration
		lost            float64
		keepsBatches    bool
	}{
		{"busy", 64, 20 * milli, 0, 0, true},
		{"busy, and each member loses 1.7 %", 64, 20 * milli, 0, 0.67, true},
		{"busy, and the link overflows", 64, 20 * milli, 20 * milli, 0, false},
		{"idle", 64, 8 * milli, 0, 0, false},
		{"busy, but small", 16, 20 * milli, 0, 0, false},
	} {
		m := model{Controller: New(row.members, true, usual), base: 5 * milli, linkTime: 4 * milli}
		m.hostWait = row.hostWait
		m.queue = row.queue
		m.lost = row.lost
		r := m.run(300)
		if (r.window > 39 && r.paced == 0) != row.keepsBatches {
			t.Errorf("batches: %s: %+v", row.name, r)
		}
	}
}

// Although busy hosts hide a narrow link, occasional long messages do not raise the window.
func TestModelLargeRingOnNarrowLink(t *testing.T) {
	m := model{Controller: New(20, true, usual), base: 5 * milli, linkTime: 4 * milli, hostWait: 6 * milli}
	for i := range 100 {
		m.demand = []int{1, 1, 1, 0}[i%4]
		m.rotate()
		if m.last.Sent > usual.Usual {
			t.Fatalf("batches: rotation %d has %d packets", i, m.last.Sent)
		}
	}
}

// Congestion is forgotten under light traffic, and the window then follows a wider link.
func TestModelAfterLightTraffic(t *testing.T) {
	m := model{base: 40 * milli, linkTime: 4 * milli}
	m.run(100)
	m.demand = 1
	m.run(200)
	m.demand, m.linkTime = 0, milli/10
	if r := m.run(100); r.busy < 0.9 {
		t.Errorf("%+v", r)
	}
	m.Begin(m.now+time.Minute, m.rotations+1)
	if m.IsCongested() {
		t.Error("an idle ring is congested")
	}
}

func TestModelBesideFixedWindow(t *testing.T) {
	m := model{base: 20 * milli, linkTime: milli, rival: 60}
	if r := m.run(10); r.window < 35 {
		t.Errorf("share: %+v", r)
	}
}

// A visit that takes all waiting messages precedes the token.
func TestModelShortVisits(t *testing.T) {
	m := model{base: 30 * milli, linkTime: milli / 10, demand: 120}
	if r := m.run(100); r.paced > 0 || r.window < 119.9 {
		t.Errorf("visit: %+v", r)
	}
}

func TestModelLongFastPath(t *testing.T) {
	m := model{base: 100 * milli, linkTime: time.Microsecond}
	if r := m.run(8); r.window != 512 || m.Bottleneck(false) != Distance || m.Bottleneck(true) != Setting {
		t.Errorf("%+v, limited by %q", r, m.Bottleneck(false))
	}
}

// On a short path, the window exceeds Limits.Most only while links and hosts are mostly idle, and buffers have room.
func TestModelHeadroom(t *testing.T) {
	const micro = time.Microsecond
	short := Limits{Usual: 40, Most: 132, Idle: 512, Budget: 33 * milli}
	for _, row := range []struct {
		name        string
		model       model
		least, most float64
	}{
		{"idle", model{base: 2 * milli, linkTime: micro}, 512, 512},
		{"few messages", model{base: 2 * milli, linkTime: micro, demand: 100}, 100, 100},
		{"loopback", model{base: 50 * micro, linkTime: micro}, 132, 132},
		{"narrow link", model{base: 2 * milli, linkTime: 16 * micro}, 132, 132},
		{"narrow link, longer path", model{base: 8 * milli, linkTime: 20 * micro}, 132, 132},
		{"busy hosts", model{base: 2 * milli, hostTime: 5 * micro}, 132, 132},
		{"shallow buffer", model{base: 2 * milli, linkTime: micro, queue: 200 * micro}, 132, 200},
		{"lossy link", model{base: 2 * milli, linkTime: micro, lost: 0.02}, 132, 132},
	} {
		m := row.model
		m.limits = short
		r := m.run(128)
		isInRange := r.window >= row.least && r.window <= row.most
		overflows := m.lost == 0 && r.lost > 0
		if !isInRange || overflows || (m.Headroom() > 0) != (row.most > 132) {
			t.Errorf("headroom: %s: %+v, headroom %d", row.name, r, m.Headroom())
		}
		m.hostTime = 5 * micro
		m.run(32)
		if m.Headroom() > 0 {
			t.Errorf("headroom: %s: %d packets remain between busy hosts", row.name, m.Headroom())
		}
	}
}

// No sequence of samples brings a result out of its range.
func TestAnySamples(t *testing.T) {
	for seed := range testseed.Of(t, 20, 1000) {
		r := rand.New(rand.NewPCG(seed, 1))
		some := func(bits int) int { return r.IntN(1 << r.IntN(bits)) }
		c := New(1+some(8), seed%2 == 0, usual)
		for round := range uint64(1000) {
			s := Sample{Rotation: time.Duration(some(22)) * time.Microsecond, Load: some(12), Lost: some(8)}
			s.InHosts = s.Rotation >> some(4)
			s.Largest = float64(some(12))
			s.Sent = some(10)
			s.IsFull = r.IntN(2) == 0
			s.Burst = s.Sent >> some(3)
			c.Begin(c.now+s.Rotation, round)
			c.HandleRotation(s, s.Rotation, usual)
			packets := float64(c.Window()) * min(c.Length(), 1)
			isValid := packets >= leastWindow && packets <= 513 && c.Burst() >= max(c.Head(), 1) && c.Span() >= 0
			if !isValid {
				t.Fatalf("round %d: %+v", round, c)
			}
		}
	}
}

func TestReport(t *testing.T) {
	var r Report
	now := time.Minute
	for i, step := range []struct {
		length      time.Duration
		cause, want Bottleneck
	}{
		{1100 * milli, Link, None}, {5000 * milli, None, None}, {3000 * milli, Link, Link}, {500 * milli, CPU, Link},
		{3000 * milli, CPU, CPU}, {2000 * milli, None, None},
	} {
		for end := now + step.length; now < end; now += 10 * milli {
			r.Note(now, step.cause)
		}
		if r.Cause() != step.want {
			t.Errorf("step %d: got %q, want %q", i, r.Cause(), step.want)
		}
	}
}
