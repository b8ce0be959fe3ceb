// SPDX-License-Identifier: Apache-2.0

package health

import (
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/testing/testseed"
)

const timeout = 250 * time.Millisecond

// daemon drives a monitor as package membership does.
type daemon struct {
	Monitor
	t      *testing.T
	now    time.Duration
	others Others
}

func newDaemon(t *testing.T) *daemon {
	return &daemon{Monitor: New(), t: t, now: time.Minute, others: Others{Sound: true}}
}

func (d *daemon) time() Time { return Time{d.now, timeout, timeout} }

func (d *daemon) judge(isUnsound bool) {
	if isUnsound {
		d.MaybeLeave(d.time(), d.others)
	}
	err := d.CheckInvariants()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *daemon) pass(length time.Duration) {
	end := d.now + length
	for d.Deadline() != 0 && d.Deadline() <= end {
		d.now = max(d.now, d.Deadline())
		d.Watch(d.time(), d.others, true)
		d.judge(false)
	}
	d.now = end
}

// stall lets the daemon stall, and the others wait for it.
func (d *daemon) stall(length time.Duration) {
	d.now += length
	d.Late(d.time(), length)
	d.judge(d.Waited(d.time(), length >= timeout))
}

func (d *daemon) stalls(count int, gap time.Duration) {
	for range count {
		d.pass(gap)
		d.stall(2 * timeout)
	}
}

func (d *daemon) accusations(count int, gap time.Duration) {
	for range count {
		d.pass(gap)
		d.judge(d.Accused(d.time()))
		d.judge(d.Accused(d.time())) // each member calls the roll
		d.Installed(d.time(), !d.StaysOut(), false)
	}
}

func (d *daemon) links(links, poor int, hasFailed bool) {
	d.judge(d.Links(links, poor, hasFailed))
}

func TestInputs(t *testing.T) {
	flaps := func(d *daemon) { d.stalls(3, time.Second) }
	loses := func(d *daemon) { d.links(4, 3, true) }
	losesOnHalf := func(d *daemon) { d.links(4, 2, true) }
	stallsOnce := func(d *daemon) { d.stalls(1, 0) }
	wait := func(length time.Duration) func(*daemon) { return func(d *daemon) { d.pass(length) } }
	beside := func(o Others) func(*daemon) { return func(d *daemon) { d.others = o } }
	shortStall := func(isExplained bool) func(*daemon) {
		return func(d *daemon) {
			d.pass(time.Second)
			d.stall(timeout / 2)
			d.Installed(d.time(), true, isExplained)
		}
	}
	// No timer runs late in the stalls that cause these timeouts.
	timeoutsAfter := func(lateTimers int, gap time.Duration, timeouts int) func(*daemon) {
		return func(d *daemon) {
			d.pass(3 * time.Second)
			for range lateTimers {
				d.pass(timeout)
				d.Late(d.time(), timeout/3)
			}
			for range timeouts {
				d.pass(gap)
				d.judge(d.Waited(d.time(), false))
			}
		}
	}
	starves := timeoutsAfter(2, 2*timeout, 1)
	type steps []func(*daemon)
	for _, row := range []struct {
		name  string
		steps steps
		out   bool
	}{
		{"two stalls", steps{func(d *daemon) { d.stalls(2, time.Second) }}, false},
		{"three stalls", steps{flaps}, true},
		{"rare stalls", steps{func(d *daemon) { d.stalls(9, 9*time.Second) }}, false},
		{"short stalls with timeouts", steps{shortStall(false), shortStall(false), shortStall(false)}, true},
		{"timeouts that a silent member explains", steps{shortStall(true), shortStall(true), shortStall(true)}, false},
		{"timeouts of a starved daemon", steps{starves, starves, starves}, true},
		{"timeouts after the same late timer", steps{timeoutsAfter(2, 2*timeout, 3)}, false},
		{"a timeout long after one late timer", steps{starves, starves, timeoutsAfter(1, 2*timeout, 1)}, false},
		{"a timeout after starvation", steps{starves, starves, timeoutsAfter(2, 9*timeout, 1)}, false},
		{"not calm for long", steps{flaps, wait(1900 * time.Millisecond)}, true},
		{"calm", steps{flaps, wait(2100 * time.Millisecond)}, false},
		{"a further stall doubles the time", steps{flaps, wait(3 * time.Second), flaps, wait(3 * time.Second)}, true},
		{"quick accusations", steps{func(d *daemon) { d.accusations(4, timeout) }}, true},
		{"three accusations", steps{func(d *daemon) { d.accusations(3, timeout) }}, false},
		{"rare accusations", steps{func(d *daemon) { d.accusations(50, 2*timeout) }}, false},
		{"needed before", steps{beside(Others{Sound: true, Need: true}), flaps}, false},
		{"needed later", steps{flaps, beside(Others{Need: true}), wait(timeout / 4)}, false},
		{"needed despite loss", steps{loses, beside(Others{Need: true}), wait(timeout / 4)}, false},
		{"most are starved", steps{beside(Others{}), flaps}, false},
		{"loss on most links", steps{loses, wait(time.Minute)}, true},
		{"loss without a failed link", steps{func(d *daemon) { d.links(4, 4, false) }}, false},
		{"loss on half of the links", steps{losesOnHalf}, false},
		{"loss on the only link", steps{func(d *daemon) { d.links(1, 1, true) }}, false},
		{"loss ends", steps{loses, wait(time.Minute), losesOnHalf, wait(timeout / 4)}, false},
		{"loss at all daemons", steps{beside(Others{}), loses, beside(Others{Sound: true}), stallsOnce}, false},
		{"the others starve later", steps{loses, beside(Others{}), wait(5 * time.Second)}, false},
	} {
		d := newDaemon(t)
		for _, step := range row.steps {
			step(d)
		}
		if d.StaysOut() != row.out {
			t.Errorf("%s: LIVE-13: the daemon stays out: %t", row.name, d.StaysOut())
		}
	}
}

// Random inputs keep the invariants. Without further trouble, each daemon is back within 10 s (LIVE-13).
func TestRandomInputs(t *testing.T) {
	for seed := range testseed.Of(t, 200, 10_000) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		d := newDaemon(t)
		some := func() time.Duration { return time.Duration(rnd.Int64N(int64(timeout << rnd.IntN(6)))) }
		yes := func() bool { return rnd.IntN(3) > 0 }
		inputs := []func(){
			func() { d.pass(some()) },
			func() { d.stall(some()) },
			func() { d.accusations(1, some()) },
			func() { d.links(4, rnd.IntN(5), yes()) },
			func() { d.Installed(d.time(), yes(), yes()) },
			func() { d.others = Others{Sound: yes(), Need: !yes()} },
			func() { d.SlowDown(d.time()) },
			func() { d.Announced() },
			func() { d.Token(d.time(), some(), timeout) },
			func() { d.Overdue(d.time(), 24, timeout) },
			func() {
				if d.Level() > 0 {
					d.SpeedUp(d.time())
				}
			},
		}
		for range 100 {
			inputs[rnd.IntN(len(inputs))]()
			d.judge(false)
		}
		d.links(4, 0, false)
		d.pass(10 * time.Second)
		if d.StaysOut() {
			t.Fatalf("LIVE-13: the daemon still stays out: %+v", d.Monitor)
		}
	}
}

// A loss of 10 % lets no link fail in a day of probes, and a link is seldom poor then. At 50 %, it nearly always fails.
func TestLink(t *testing.T) {
	const probes = 5 * 60 * 60 * 24
	for _, row := range []struct{ loss, leastPoor, mostPoor, leastFailed, mostFailed float64 }{
		{0, 0, 0, 0, 0}, {0.1, 0, 0.01, 0, 0}, {0.3, 0.7, 1, 0, 0.3}, {0.5, 0.95, 1, 0.9, 1},
	} {
		rnd := rand.New(rand.NewPCG(1, 1))
		var l Link
		var poor, failed float64
		for range probes {
			missing := 0
			for rnd.Float64() < row.loss {
				missing++
			}
			l.Note(missing)
			if l.IsPoor() {
				poor += 1.0 / probes
			}
			if l.HasFailed() {
				failed += 1.0 / probes
			}
		}
		isPoorInRange := poor >= row.leastPoor && poor <= row.mostPoor
		isFailedInRange := failed >= row.leastFailed && failed <= row.mostFailed
		if !isPoorInRange || !isFailedInRange {
			t.Errorf("with a loss of %v, the link is poor for %v of the time, and has failed for %v",
				row.loss, poor, failed)
		}
	}
}
