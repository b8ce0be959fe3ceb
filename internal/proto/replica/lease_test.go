// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// waitTime is the wait for a lease on a local network.
const waitTime = leaseTime + leaseTime/10

// timing has the clocks of the model, and its latest reads.
type timing struct {
	now      time.Duration
	rates    []time.Duration   // of the daemons' clocks, in tenths
	runs     []evs.Incarnation // of the daemons, which change with each start
	leased   bool              // programs use latest reads; else time passes fast
	distant  bool              // the estimates of the daemons change at random, and pages are judged at each step
	asked    []asked
	answered int
	ended    func(d int, r Read) // gets the reads of sessions
	found    func(d int, f ReadIndexResult)
	reader   func(d int) // reads instead of the model
	pages    []*shown
	seen     int // pages that were judged while they held
}

// shown is the page of a daemon. It stays when the daemon crashes.
type shown struct {
	Page
	d int
}

// asked is a latest read.
type asked struct {
	epoch update.Epoch
	least int // entries that any program may have seen when it began
}

func newTiming(r *rand.Rand, daemons int) timing {
	t := timing{now: time.Second, leased: r.IntN(2) == 0}
	for d := range daemons {
		t.rates = append(t.rates, 10+time.Duration(r.IntN(2)))
		t.runs = append(t.runs, evs.Incarnation(d+1))
	}
	return t
}

func (w *world) clock(d int) time.Duration { return w.now * w.rates[d] / 10 }

// arrival returns when a message has reached daemon d. A tick arrives at once, which makes the wait for its lease
// shortest.
func (w *world) arrival(d int, m *sent) time.Duration {
	p, err := parse(m.b)
	if err != nil || (p.kind != kindTick && p.kind != kindLongTick) {
		return w.clock(d)
	}
	return min(w.clock(d), (p.at+1)*w.rates[d]/w.rates[m.from])
}

// moment is the time for a round of messages.
func (w *world) moment() time.Duration {
	if !w.leased {
		return 2 * waitTime
	}
	return time.Duration(w.r.IntN(3)) * time.Millisecond
}

// pass lets time pass.
func (w *world) pass(t time.Duration) {
	w.now += t
	for d := range w.daemons {
		if at := w.daemons[d].replica.Deadline(); at != 0 && w.clock(d) >= at && w.bad == "" {
			var fx Effects
			w.daemons[d].replica.Advance(w.clock(d), &fx)
			w.perform(d, &fx)
		}
	}
}

// wait lets time pass, often until a replica may continue.
func (w *world) wait() {
	t := time.Duration(w.r.IntN(30)) * time.Millisecond
	for d := range w.daemons {
		if at := w.daemons[d].replica.Deadline(); at != 0 && w.r.IntN(2) == 0 {
			t = (at-w.clock(d))*10/w.rates[d] + 1
		}
	}
	w.pass(max(t, 0))
}

// latest begins a latest read at daemon d.
func (w *world) latest(d int) {
	dm := &w.daemons[d]
	if w.reader == nil {
		w.askIndex(d)
	}
	if !w.leased && w.reader == nil || dm.reading == nil || w.bad != "" {
		return
	}
	if w.reader != nil {
		w.reader(d)
		return
	}
	w.judgePages()
	epoch := dm.replica.epoch
	w.asked = append(w.asked, asked{epoch, len(w.committed[epoch])})
	w.read(d, Read{Request: uint32(len(w.asked) - 1)})
}

func (w *world) newPage(d int) *shown {
	p := &shown{d: d}
	w.pages = append(w.pages, p)
	return p
}

// show updates the page of daemon d, before other daemons learn of the position.
func (w *world) show(d int) {
	if dm := &w.daemons[d]; dm.reading != nil {
		dm.page.Page = dm.replica.Page(w.clock(d), uint64(dm.reading.has[d]), uint64(dm.read))
	}
}

// holds reports whether programs may rely on a page.
func (w *world) holds(p *shown) bool {
	return w.clock(p.d) < p.Until && p.Epoch != 0 && p.Position != NoPosition
}

// judgePages demands that all pages that hold have everything that any program may have seen.
func (w *world) judgePages() {
	for _, p := range w.pages {
		if !w.holds(p) {
			continue
		}
		w.seen++
		if least := len(w.committed[update.Epoch(p.Epoch)]); p.Position < uint64(least) {
			w.fail("PAGE: that of daemon %s has position %d, but a program has seen %d entries before", w.names[p.d], p.Position, least)
		}
	}
}

// read reports whether daemon d can answer a latest read.
func (w *world) read(d int, r Read) bool {
	dm := &w.daemons[d]
	if dm.reading == nil {
		return false
	}
	var fx Effects
	if w.distant {
		w.misjudge(dm.replica)
	}
	ok := dm.replica.Read(w.clock(d), r, uint64(dm.reading.has[d]), &fx)
	if w.distant {
		w.preview(d)
	}
	dm.replica.HandleDelivered(uint64(dm.read), &fx)
	w.perform(d, &fx)
	return ok
}

// find lets the owner of a replica ask which entries a read must see.
func (w *world) find(d int, id uint64) {
	var fx Effects
	if dm := &w.daemons[d]; dm.reading != nil {
		dm.replica.ReadIndex(w.clock(d), id, uint64(dm.reading.has[d]), &fx)
	}
	w.sendDirects(d, fx.Directs)
	for _, s := range fx.Sends {
		w.daemons[d].out = append(w.daemons[d].out, &sent{d, s.Service == evs.Safe, s.Payload})
	}
}

func (w *world) judgeReads(d int, reads []Read) {
	for _, r := range reads {
		if r.Conn != 0 {
			w.ended(d, r)
			continue
		}
		if r.Position == 0 {
			continue
		}
		w.answered++
		if a := w.asked[r.Request]; a.epoch == w.daemons[d].replica.epoch && r.Position < update.Position(a.least) {
			w.fail("DATA-10: daemon %s reads up to %d, but a program has seen %d entries before", w.names[d], r.Position, a.least)
		}
	}
}

// relay lets a majority form of daemons that know a lease only from others: one crashes, and the rest was away.
func (w *world) relay(one int) {
	n := len(w.daemons)
	if n < 5 {
		return
	}
	at := func(i int) int { return (one + i) % n }
	group := func(rounds int, members ...int) *conf {
		set := uint8(0)
		for _, i := range members {
			set |= 1 << at(i)
		}
		c := w.regroup(set)
		w.settle(c, rounds)
		return c
	}
	w.late = 0
	w.pass(2 * waitTime) // no lease is left from before
	c := group(5, 0, 1, 2)
	w.latest(one)
	w.settle(c, 2)
	w.crash(at(2))
	group(4, 1, 2, 3, 4)
	c = group(4, 2, 3, 4)
	w.update(at(3))
	w.settle(c, 3)
	w.latest(one)
}

var leaseActions = []action{
	{1, (*world).relay},
	{6, func(w *world, d int) { w.wait() }},
	{10, func(w *world, d int) {
		if w.r.IntN(2) == 0 {
			w.latest(d)
			w.settle(w.daemons[d].c, 1)
		}
		for d := range w.daemons {
			w.latest(d)
		}
	}},
}

// A message arrives after the leases of a restart have run out, but before the owner's timer has fired.
func TestMessageBeforeTimer(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	a.cfg.Now = r.now() + time.Second // the time of the next configuration
	b.cfg.Now = a.cfg.Now
	a, b = restarted(a, Sound), restarted(b, Sound)
	r.form(a, b, c)
	due := a.Deadline()
	if a.State() != StateHolding || due == 0 {
		t.Fatalf("a is %v until %v", a.State(), due)
	}
	var fx Effects
	b.HandleNotice(true, &fx)
	if err := a.HandleMessage(due, due, "b", fx.Sends[0].Payload, &Effects{}); err != nil {
		t.Fatal(err)
	}
	if a.Deadline() != 0 {
		a.Advance(due, &Effects{})
	}
	if a.State() != StateStarted || a.Deadline() != 0 {
		t.Errorf("DATA-1: a is %v, with the deadline %v", a.State(), a.Deadline())
	}
}
