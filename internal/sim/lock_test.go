// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// office is programs that share one lock. These rules are checked:
//
//	LOCK    two programs never believe at the same time that they hold the lock
//	ROW     a row of a database that takes the highest token takes no write of an earlier holder
type office struct {
	w        *World
	r        *rand.Rand
	programs []*locker
	turns    int // holders so far
	row      struct {
		token uint64
		turn  int
	}
	refused int // writes of earlier holders
}

// check checks the programs when one of them holds the lock.
func (o *office) check(p *locker) {
	for _, other := range o.programs {
		if other != p && other.holds() {
			o.w.fail("LOCK", "%s holds the lock with version %d until %v, and %s with %d until %v; their clocks show %v and %v",
				p.name, p.mine, p.until, other.name, other.mine, other.until, p.clock(), other.clock())
		}
	}
	if token := p.began + p.mine; token != p.token {
		o.turns++
		p.token = token
		for range 1 + o.r.IntN(3) { // writes can be late
			turn := o.turns
			delay := time.Millisecond
			if o.r.IntN(3) == 0 {
				delay = 5 * time.Second
			}
			o.w.after(time.Duration(o.r.Int64N(int64(delay))), func() { o.write(token, turn) })
		}
	}
}

// write writes to the row.
func (o *office) write(token uint64, turn int) {
	if token < o.row.token {
		o.refused++
		return
	}
	if turn < o.row.turn {
		o.w.fail("ROW", "holder %d writes with token %d behind holder %d with token %d", turn, token, o.row.turn, o.row.token)
	}
	o.row.token, o.row.turn = token, turn
}

// trouble does something to a daemon or a program.
func (o *office) trouble() {
	w, r := o.w, o.r
	h, p := w.hosts[r.IntN(len(w.hosts))], o.programs[r.IntN(len(o.programs))]
	d := time.Duration(r.Int64N(int64(8 * time.Second)))
	switch r.IntN(4) {
	case 0:
		if h.pause(); h.paused {
			w.after(d, h.resume)
		}
	case 1:
		if !p.paused {
			p.paused = true
			w.after(d, p.resume)
		}
	default:
		p.c.hang(true)
		p.c.dialLater(d / time.Duration(1+r.IntN(100)))
	}
}

// breakLock takes the lock from its holder, which is often cut off and cannot learn that.
func (o *office) breakLock() {
	for _, p := range o.programs {
		if !p.holds() {
			continue
		}
		if o.r.IntN(2) == 0 {
			p.c.hang(true)
			p.c.dialLater(5 * time.Second)
		}
		o.w.hosts[o.r.IntN(len(o.w.hosts))].request(&datajson.Request{Do: datajson.DoBreak, Map: sharedLock, Key: p.name})
	}
}

func (p *locker) resume() {
	p.paused = false
	inbox := p.inbox
	p.inbox = nil
	for _, what := range inbox {
		p.do(what) // there may be another connection
	}
}

// runLocks runs one schedule. It returns how often another program got the lock, and how many late writes were refused.
// prepare can change the programs, and add faults until a time.
func runLocks(seed uint64, prepare func(o *office, end time.Duration)) (turns, refused int, bad string) {
	r := rand.New(rand.NewPCG(seed, 0x10c4))
	w, end := newDataWorld(seed, r, 20*time.Second)
	for _, h := range w.hosts {
		h.rate = r.Int64N(101)
	}
	o := &office{w: w, r: r}
	for i := range 3 + r.IntN(3) {
		p := &locker{r: r, c: w.addClient("lock"+strconv.Itoa(i), r.IntN(len(w.hosts))), name: fmt.Sprint(i), rate: r.Int64N(101)}
		o.programs = append(o.programs, p)
		p.wants = func() bool { return p.mine == 0 || !p.holds() || r.IntN(10) == 0 }
		p.holding, p.c.stray = func() { o.check(p) }, true
		p.connect()
		p.c.dialLater(time.Duration(r.Int64N(int64(time.Second))))
		var tick func()
		tick = func() {
			p.do(p.act)
			w.after(time.Duration(r.Int64N(int64(50*time.Millisecond))), tick)
		}
		w.after(0, tick)
	}
	for range 12 {
		w.at(time.Duration(r.Int64N(int64(end))), o.trouble)
	}
	w.replied = func(*dataserver.JSONReply) {}
	for range 2 {
		w.at(time.Duration(r.Int64N(int64(end/2))), o.breakLock)
	}
	prepare(o, end)
	w.endFaults(end)
	o.w.passLongWait()
	before := o.turns
	w.runUntil(w.now + 10*time.Second)
	if w.failure != nil {
		return o.turns, o.refused, w.failure.String()
	}
	if some := w.hosts[0].node.Replica().State() == replica.StateStarted; some && o.turns < before+10 {
		return o.turns, o.refused, fmt.Sprintf("LIVE: without faults, %d programs got the lock in 10 s", o.turns-before)
	}
	return o.turns, o.refused, ""
}

// TestLocks shares a lock in whole clusters with faults.
func TestLocks(t *testing.T) {
	testlong.Test(t, "a long simulation")
	var turns, refused atomic.Uint64
	testseed.Each(t, 2, 10, func(seed uint64) string {
		n, late, bad := runLocks(seed, func(*office, time.Duration) {})
		turns.Add(uint64(n))
		refused.Add(uint64(late))
		return bad
	})
	t.Logf("the lock had %d holders, and %d late writes were refused", turns.Load(), refused.Load())
	if testseed.Several() && (turns.Load() < 100 || refused.Load() < 10) {
		t.Error("too few")
	}
}
