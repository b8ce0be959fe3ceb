// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/testing/testlinear"
	"evensong/internal/testing/testseed"
)

// linearProfiles are the profiles with the most faults that concern data.
var linearProfiles = [...]string{"mixed", "partition", "restart", "primary"}

// reader is a program with replicated data, at a client of the simulator.
type reader struct {
	*testlinear.Program
	c    *client
	conn *conn
	page *shown // of the daemon that it is or was connected to
}

// sync informs the program of a new session, or of the end of one.
func (u *reader) sync() {
	if u.c.state == clientOpen && u.c.conn == u.conn {
		return
	}
	u.Lose()
	if u.conn = nil; u.c.state == clientOpen {
		u.conn, u.page = u.c.conn, u.c.conn.h.page
		u.Connect()
	}
}

// do lets the program act, and sends its messages. Without a session it can only read: a page is valid until its lease
// ends.
func (u *reader) do(what func()) {
	if u.sync(); u.conn == nil {
		u.ReadOne()
		return
	}
	what()
	u.c.push(u.Out)
	u.Out = nil
}

// newDataWorld returns a schedule in which all daemons have data, and the end of its faults. length is the time with
// faults; zero: that of the profile.
func newDataWorld(seed uint64, r *rand.Rand, length time.Duration) (w *World, end time.Duration) {
	p, err := profileByName(linearProfiles[seed%uint64(len(linearProfiles))])
	if err != nil {
		panic(err)
	}
	p.clients, p.messages = [2]int{2, 4}, [2]int{10, 20}
	p.length = cmp.Or(length, p.length)
	w = newWorld(seed)
	end = w.build(&p)
	w.voters, w.mixed, w.forgetful = nil, false, true
	for _, h := range w.hosts[:1+r.IntN(min(len(w.hosts), 5))] {
		w.voters = append(w.voters, h.name)
	}
	w.dataLog = 1 + r.IntN(2000)
	return w, end
}

// endFaults waits for the end of the faults, and then until the daemons are together.
func (w *World) endFaults(end time.Duration) {
	w.runUntil(end)
	if w.failure == nil {
		w.guard(w.dismiss)
	}
	if w.failure == nil {
		w.guard(w.settle)
	}
}

// runLinear runs one schedule in which programs call the data. It returns how many calls ended.
func runLinear(seed uint64) (ended, paged int, bad string) {
	r := rand.New(rand.NewPCG(seed, 0x11ea))
	w, end := newDataWorld(seed, r, 0)
	for _, h := range w.hosts {
		h.rate = r.Int64N(101)
	}
	var h testlinear.History
	w.committed = func(m *replica.Machine, position uint64) { h.Commit(m, data.Position(position)) }
	var users []*reader
	for i := range 3 {
		u := &reader{Program: testlinear.NewProgram(&h, r, i), c: w.addClient("linear"+strconv.Itoa(i), r.IntN(len(w.hosts)))}
		u.Latest, u.c.native, u.c.stray = true, &nativeState{}, true
		u.Page = func() (data, position uint64, ok bool) {
			if u.page == nil {
				return 0, 0, false
			}
			return u.page.read()
		}
		u.c.data = func(t frame.NativeType, body []byte) frame.NativeFault {
			u.do(func() {
				if err := u.Frame(t, body); err != nil {
					w.fail("DATA-2", "%v", err)
				}
			})
			return frame.NativeFine
		}
		u.c.dialLater(time.Duration(r.Int64N(int64(700 * time.Millisecond))))
		users = append(users, u)
		for range 150 {
			w.at(time.Duration(r.Int64N(int64(end))), func() { u.do(u.Act) })
		}
	}
	for range 60 {
		h := w.hosts[r.IntN(len(w.hosts))]
		w.at(time.Duration(r.Int64N(int64(end))), func() { h.hangs = time.Duration(r.Int64N(int64(80 * time.Millisecond))) })
	}
	w.endFaults(end)
	for _, u := range users { // all faults are over
		w.after(0, func() { u.do(u.Read) })
	}
	w.runUntil(w.now + 4*w.ring.TokenTimeout)
	for _, u := range users {
		paged += u.Paged
	}
	if w.failure != nil {
		return h.Ended(), paged, w.failure.String()
	}
	if err := h.Check(); err != nil {
		return h.Ended(), paged, err.Error()
	}
	return h.Ended(), paged, ""
}

// TestLinear checks histories of whole daemons.
func TestLinear(t *testing.T) {
	var ended, paged atomic.Uint64
	testseed.Each(t, 5, 50, func(seed uint64) string {
		calls, pages, bad := runLinear(seed)
		ended.Add(uint64(calls))
		paged.Add(uint64(pages))
		return bad
	})
	t.Logf("%d calls ended, %d of them reads with a page", ended.Load(), paged.Load())
	if testseed.Several() && (ended.Load() == 0 || paged.Load() == 0) {
		t.Error("the programs did nothing")
	}
}

// A process that hangs with messages to deliver leaves when it continues.
func TestLeaveWhilePaused(t *testing.T) {
	w, _ := newDataWorld(1, rand.New(rand.NewPCG(1, 2)), 0)
	h := w.hosts[0]
	for !h.paused || !h.busy {
		h.hangs = time.Hour
		if w.runUntil(w.now + time.Millisecond); w.failure != nil || w.now > time.Minute {
			t.Fatalf("the daemon does not hang: %v", w.failure)
		}
	}
	h.leave()
	w.runUntil(w.now + time.Millisecond)
	if h.node == nil {
		t.Fatal("the daemon has left while it was paused")
	}
	h.resume()
	for end := w.now + time.Minute; h.node != nil && w.failure == nil && w.now < end; {
		w.runUntil(w.now + time.Millisecond)
	}
	if h.node != nil || w.failure != nil {
		t.Errorf("the daemon still runs: %t; %v", h.node != nil, w.failure)
	}
}
