// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/testing/testseed"
)

// office is programs that share one lock. Each ties an entry of a map to its session. The lowest version holds the
// lock, for as long as KEPT says by the clock of the program. These rules are checked:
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

const officeLock = "lock:row"

// locker is a program. It implements section 7 of evensong-protocol.
type locker struct {
	o      *office
	c      *client
	conn   *conn
	name   string
	rate   int64 // by how many per mille its clock is faster than the slowest one
	paused bool
	inbox  []func() // events during the pause

	began, position uint64 // of the data, and newest position seen
	commits         bool
	id, client      uint64 // registration
	last            uint64 // number of the last operation
	open            []data.Write
	mine            uint64 // version of its entry; zero: it has none
	copy, shown     map[string]uint64
	whole           bool // copy is; then it is shown

	request uint32
	asked   time.Duration // when the last KEEP was sent
	until   time.Duration // the session holds

	token uint64 // of the last time that it held the lock
	turn  int
}

func (p *locker) clock() time.Duration { return p.o.w.now * time.Duration(1000+p.rate) / 1000 }

// holds reports whether the program believes that it holds the lock.
func (p *locker) holds() bool {
	if p.mine == 0 || p.shown[p.name] != p.mine || p.clock() >= p.until {
		return false
	}
	for _, version := range p.shown {
		if version != 0 && version < p.mine {
			return false
		}
	}
	return true
}

// do performs an action of the program, after its pause if there is one.
func (p *locker) do(what func()) {
	if p.paused {
		p.inbox = append(p.inbox, what)
		return
	}
	if p.c.state != clientOpen || p.c.conn != p.conn {
		p.conn, p.commits, p.whole, p.copy = nil, false, false, nil
		if p.c.state != clientOpen {
			return
		}
		p.conn = p.c.conn
	}
	what()
	if p.holds() {
		p.check()
	}
}

// check checks the programs when one of them holds the lock.
func (p *locker) check() {
	o := p.o
	for _, other := range o.programs {
		if other != p && other.began == p.began && other.holds() {
			o.w.fail("LOCK", "%s holds the lock with version %d until %v, and %s with %d until %v; their clocks show %v and %v",
				p.name, p.mine, p.until, other.name, other.mine, other.until, p.clock(), other.clock())
		}
	}
	if token := p.began + p.mine; token != p.token {
		o.turns++
		p.token, p.turn = token, o.turns
		for range 1 + o.r.IntN(3) { // writes can be late
			turn := p.turn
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

// frame takes a frame about data.
func (p *locker) frame(t frame.NativeType, body []byte) {
	switch t {
	case frame.NativeData:
		d, _ := frame.ParseNativeData(body)
		if d.Epoch != 0 && d.Epoch != p.began {
			*p = locker{o: p.o, c: p.c, conn: p.conn, name: p.name, rate: p.rate, began: d.Epoch}
		}
		if p.commits = d.Epoch != 0 && d.Flags&frame.NativeDataCommits != 0; !p.commits {
			return
		}
		if p.copy == nil {
			p.copy = map[string]uint64{}
			p.c.push(frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{Copy: 1, Kind: uint8(data.Map), Epoch: p.began, Position: p.position, Space: []byte("main"), Object: []byte(officeLock)}))
		}
		p.send()
		p.keep()
	case frame.NativeAnswer:
		a, _ := frame.ParseNativeAnswer(body)
		p.answer(&a)
	case frame.NativeCopy:
		c, _ := frame.ParseNativeCopy(body)
		if c.Flags&frame.NativeCopyFirst != 0 {
			p.copy, p.whole = map[string]uint64{}, false
		}
		for e := range c.Entries.All() {
			p.copy[string(e.Key)] = max(p.copy[string(e.Key)], e.Version)
		}
		p.position = max(p.position, c.Position)
		if c.Flags&frame.NativeCopyLast == 0 {
			p.c.push(frame.AppendNativeMore(nil, 1))
			return
		}
		p.whole, p.shown = true, p.copy
	case frame.NativeChange:
		i, _ := frame.ParseNativeChange(body)
		p.position = max(p.position, i.Position)
		for c := range i.Changes.All() {
			if p.copy[string(c.Key)] = c.Position; c.Deleted {
				delete(p.copy, string(c.Key))
			}
		}
	case frame.NativeKept:
		k, _ := frame.ParseNativeKept(body)
		switch {
		case k.Request != p.request:
		case k.Time == 0:
			p.register()
		case p.clock() < p.until || p.whole: // the session may have ended in between, and only a new copy shows that
			p.until = max(p.until, p.asked+time.Duration(k.Time)*time.Millisecond)
		}
	default:
	}
}

// register begins with a new registration.
func (p *locker) register() {
	p.id, p.client, p.last, p.open, p.mine, p.until = p.o.r.Uint64(), 0, 0, nil, 0, 0
	p.send()
}

// send sends a request without an answer.
func (p *locker) send() {
	switch o := (&data.Operation{Client: data.Registration(p.client), Number: p.last, Confirmed: p.last - 1, Space: "main"}); {
	case !p.commits:
	case p.id == 0:
		p.register()
	case p.client == 0:
		p.c.push(frame.AppendNativeUpdate(nil, 0, data.AppendRegister(nil, p.id)))
	case p.open != nil:
		p.c.push(frame.AppendNativeUpdate(nil, 0, o.AppendTransact(nil, nil, p.open)))
	}
}

func (p *locker) answer(a *frame.NativeAnswerInfo) {
	switch {
	case a.Number == 0 && a.Version == p.id:
		p.client = a.Client
	case a.Client != p.client || a.Number != p.last || p.open == nil || data.Outcome(a.Outcome) == data.Early:
	case data.Outcome(a.Outcome) == data.Gone:
		p.register()
	default:
		if p.open[0].Do == data.WriteEphemeral {
			p.mine = a.Version
		}
		p.open = nil
	}
}

// keep requests the remaining time of the session.
func (p *locker) keep() {
	if p.client != 0 && p.commits && (p.mine != 0 || p.open != nil) {
		p.request++
		p.asked = p.clock()
		p.c.push(frame.AppendNativeKeep(nil, p.request, p.client))
	}
}

// act takes the lock, or releases it.
func (p *locker) act() {
	if p.mine != 0 && p.whole && p.copy[p.name] != p.mine {
		p.mine = 0 // its session has ended
	}
	if p.clock() >= p.asked+time.Second {
		p.keep()
	}
	if !p.commits || p.client == 0 || p.open != nil {
		return
	}
	w := data.Write{Do: data.WriteEphemeral, Kind: data.Map, Object: officeLock, Key: p.name}
	if p.mine != 0 {
		if !p.holds() || p.o.r.IntN(10) == 0 {
			return
		}
		w.Do, p.mine = data.WriteDelete, 0
	}
	p.last++
	p.open = []data.Write{w}
	p.send()
	if p.asked == 0 {
		p.keep()
	}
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
		o.w.hosts[o.r.IntN(len(o.w.hosts))].request(&dataserver.Request{Do: dataserver.DoBreak, Map: officeLock, Key: p.name})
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
func runLocks(seed uint64) (turns, refused int, bad string) {
	r := rand.New(rand.NewPCG(seed, 0x10c4))
	w, end := newDataWorld(seed, r, 20*time.Second)
	for _, h := range w.hosts {
		h.rate = r.Int64N(101)
	}
	o := &office{w: w, r: r}
	for i := range 3 + r.IntN(3) {
		p := &locker{o: o, c: w.addClient("lock"+strconv.Itoa(i), r.IntN(len(w.hosts))), name: fmt.Sprint(i), rate: r.Int64N(101)}
		o.programs = append(o.programs, p)
		p.c.native, p.c.stray = &nativeState{}, true
		p.c.data = func(t frame.NativeType, body []byte) frame.NativeFault {
			conn, body := p.c.conn, bytes.Clone(body)
			p.do(func() {
				if conn == p.conn {
					p.frame(t, body)
				}
			})
			return frame.NativeFine
		}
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
	w.endFaults(end)
	before := o.turns
	w.runUntil(w.now + 10*time.Second)
	if w.failure != nil {
		return o.turns, o.refused, w.failure.String()
	}
	if some := w.hosts[0].node.(keeper).Replica().State() == replica.StateStarted; some && o.turns < before+10 {
		return o.turns, o.refused, fmt.Sprintf("LIVE: without faults, %d programs got the lock in 10 s", o.turns-before)
	}
	return o.turns, o.refused, ""
}

// TestLocks shares a lock in whole clusters with faults.
func TestLocks(t *testing.T) {
	var turns, refused atomic.Uint64
	testseed.Each(t, 2, 10, func(seed uint64) string {
		n, late, bad := runLocks(seed)
		turns.Add(uint64(n))
		refused.Add(uint64(late))
		return bad
	})
	t.Logf("the lock had %d holders, and %d late writes were refused", turns.Load(), refused.Load())
	if testseed.Several() && (turns.Load() < 100 || refused.Load() < 10) {
		t.Error("too few")
	}
}
