// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// changeShortest sometimes gives a daemon a longer expected pause, or all daemons the default pause.
func (w *cluster) changeShortest() {
	slow, how := w.daemons[w.r.IntN(len(w.daemons))], w.r.IntN(3)
	for _, d := range w.daemons {
		switch {
		case how == 0 && d == slow:
			d.least = time.Second + time.Duration(w.r.IntN(25))*leaseStep
		case how == 1:
			d.least = time.Second
		default:
			continue
		}
		if d.m != nil {
			w.status(d)
		}
	}
}

// TestShortSessions is TestSessions with mixed leases.
func TestShortSessions(t *testing.T) {
	runs, short := 0, 0
	for seed := range testseed.Of(t, 30, 60) {
		runs++
		w := newCluster(t, seed, 3, 5, 0)
		for i, lease := range []time.Duration{0, time.Second, 2 * time.Second, time.Second, 1500 * time.Millisecond} {
			w.programs[i].requested = lease
		}
		for range 80 {
			w.trouble()
			w.changeShortest()
			if seed%3 == 0 {
				w.changeTimers()
			}
			w.run(time.Duration(w.r.Int64N(int64(2 * time.Second))))
			if w.broken != "" {
				t.Fatalf("seed %d: SESSION: %s", seed, w.broken)
			}
			if w.state.ShortLease(w.programs[1].client) != 0 {
				short++
			}
		}
		w.checkShortAgain(seed)
		w.heal(seed)
	}
	if testseed.Several() && short < 5*runs {
		t.Errorf("a session had a short lease in only %d steps", short)
	}
}

// checkShortAgain demands that each session gets back the lease that its program wants, after all timers are usual.
func (w *cluster) checkShortAgain(seed uint64) {
	w.calm, w.lossless = true, true
	defer func() { w.lossless = false }()
	for _, d := range w.daemons {
		d.paused, d.slow = 0, 0
		d.cut, d.least = false, time.Second
		if d.m == nil {
			w.start(d)
		}
		w.status(d)
	}
	for i, p := range w.programs {
		if !p.dead {
			w.connect(p, w.daemons[i%len(w.daemons)])
		}
	}
	w.run(later(slowLease) + 3*time.Second)
	for _, p := range w.programs {
		if got := time.Duration(w.state.ShortLease(p.client)); !p.dead && got != p.requested {
			w.t.Errorf("seed %d: LIVE: client %d has the lease %v, and wants %v", seed, p.id, got, p.requested)
		}
	}
}

// newestDaemon returns a daemon and a holder. Its timers are the default ones.
func newestDaemon(t *testing.T) (*oneDaemon, update.Registration) {
	w := newDaemon(t)
	return w, w.holder(time.Minute, 7)
}

// answers returns the frames that an input causes.
func (w *oneDaemon) answers(now time.Duration, in Input) string {
	w.got = nil
	w.input(now, in)
	return fmt.Sprint(w.got)
}

// pauses returns the status of a ring with a longest expected pause.
func pauses(pause time.Duration) Input {
	return Input{
		Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000,
		Lease: LeaseFor(pause), Shortest: ShortestLeaseFor(pause),
	}
}

// A lease is at least twice the expected pause, and at most that of all sessions. GRANT and KEPT agree on it.
func TestShortLeaseFollowsPause(t *testing.T) {
	const ms = time.Millisecond
	w, client := newestDaemon(t)
	now := time.Minute
	for _, step := range []struct {
		requested, pause time.Duration
		want             int
	}{
		{1 * ms, 100 * ms, 1000},
		{1000 * ms, 900 * ms, 1800},
		{1000 * ms, 2010 * ms, 4100},
		{1290 * ms, 450 * ms, 1200},
		{time.Hour, 450 * ms, 3000},
	} {
		now += 300 * ms
		w.input(now, pauses(step.pause))
		w.keep(now, 1, client)
		got := w.answers(now, Input{Kind: InputTerms, Conn: 1, Terms: &Terms{Lease: step.requested}})
		now += 700 * ms
		got += w.keep(now, 1, client)
		if want := fmt.Sprintf(`[grant %d false ""][kept 1 %[1]d]`, step.want); got != want {
			t.Errorf("%+v: %s", step, got)
		}
	}
}

// A client learns of its short lease only when the data has rules that know one.
func TestShortLeaseWaitsForRaise(t *testing.T) {
	w := &oneDaemon{t: t, m: New(1 << 32)}
	w.input(time.Second, pauses(0))
	w.input(time.Second, Input{Kind: InputConnOpened, Conn: 1})
	got := w.answers(time.Second, Input{Kind: InputTerms, Conn: 1, Terms: &Terms{Lease: time.Second}})
	got += w.answers(time.Second, Input{Kind: InputEntries, Entries: [][]byte{update.AppendRules(nil, 3)}})
	if got != "[][]" {
		t.Errorf("before the raise: %s", got)
	}
	got = w.answers(time.Second, Input{Kind: InputEntries, Entries: [][]byte{liveRules}})
	if !strings.Contains(got, `grant 1000 false ""`) {
		t.Errorf("after the raise: %s", got)
	}
}

// A client with a short lease that hangs keeps its session only for the granted lease.
func TestSilentShortClient(t *testing.T) {
	for _, x := range []struct{ requested, granted time.Duration }{
		{time.Second, time.Second},
		{time.Millisecond, time.Second},
		{8 * time.Second, SessionTime},
		{time.Hour, SessionTime},
	} {
		w, client := newestDaemon(t)
		w.input(time.Minute, Input{Kind: InputTerms, Conn: 1, Terms: &Terms{Lease: x.requested}})
		w.keep(time.Minute, 1, client)
		for _, after := range []time.Duration{later(x.granted) - 1, later(x.granted)} {
			w.input(time.Minute+after, Input{Kind: InputTime})
			if w.holds(client) != (after < later(x.granted)) {
				t.Errorf("%v requested: after %v, the client holds: %t", x.requested, after, w.holds(client))
			}
		}
	}
}

// The registration of an exited process ends as soon as updates commit, wherever its session is.
func TestExit(t *testing.T) {
	w, client := newestDaemon(t)
	other := w.holder(time.Minute, 8)
	w.input(time.Minute, Input{Kind: InputEntries, Entries: [][]byte{update.AppendAttach(nil, client, 99)}})
	w.input(time.Minute, Input{Kind: InputStatus, Epoch: 1000})
	w.input(time.Minute, Input{Kind: InputExit, Client: client})
	w.input(time.Minute, Input{Kind: InputExit, Client: 12345})
	w.input(time.Minute, pauses(0))
	w.input(time.Minute, Input{Kind: InputTime})
	if w.holds(client) || !w.holds(other) {
		t.Errorf("the ended process holds: %t; the other one: %t", w.holds(client), w.holds(other))
	}
	w.input(time.Minute+retryTime, Input{Kind: InputTime})
	if n := len(w.m.leases.clients); n > 0 {
		t.Errorf("the daemon keeps %d leases", n)
	}
}

// The timers grow while the update that lowers a lease is under way. The daemon must not promise the old lease again.
func TestLoweringUnderWay(t *testing.T) {
	w, client := newestDaemon(t)
	w.keep(time.Minute, 1, client)
	w.input(time.Minute, Input{Kind: InputTerms, Conn: 1, Terms: &Terms{Lease: time.Second}})
	const now = time.Minute + SessionTime
	w.m.HandleInput(&Input{Kind: InputKeepalive, Now: now, Conn: 1, Request: 2, Client: client}, &w.fx)
	lowers := w.fx.Updates[len(w.fx.Updates)-1]
	w.fx.Reset()
	slower := pauses(time.Second)
	slower.Now = now
	w.m.HandleInput(&slower, &w.fx)
	keepalive, attach := w.fx.Updates[0], w.fx.Updates[1]
	w.fx.Reset()
	if got := w.answers(now, Input{Kind: InputEntries, Entries: [][]byte{keepalive}}); got != "[]" {
		t.Errorf("before the bound falls to 1 s: SESSION: %s", got)
	}
	w.input(now, Input{Kind: InputEntries, Entries: [][]byte{lowers, attach}})
	if got := fmt.Sprint(w.got); got != "[kept 2 2000]" {
		t.Error(got)
	}
}
