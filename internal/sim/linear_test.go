// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/persist"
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

// readOnly lets programs register and read, and refuses their operations.
var readOnly = &access.Rules{List: []access.Rule{
	{Allow: true, Points: access.PointsOf(access.Read), Space: []access.Pattern{"linear"}},
	{Allow: true, Points: access.PointsOf(access.Change), Space: []access.Pattern{"other"}},
}}

// refuseOperations makes daemons refuse operations for a while: by access rules, or for lack of room on their disks.
func (w *World) refuseOperations(r *rand.Rand, end time.Duration) {
	for i := range 4 {
		from := time.Duration(r.Int64N(int64(end * 7 / 8)))
		for _, h := range w.hosts {
			if r.IntN(4) == 0 {
				continue
			}
			set := func(on bool) {
				if i%2 == 0 {
					h.rules = map[bool]*access.Rules{true: readOnly}[on]
					h.reload()
				} else if h.deliver(); h.data.writer != nil && !h.paused {
					h.data.size = roomyDisk
					h.data.release()
					if on {
						h.data.squeeze(roomyDisk / 128)
					}
					h.node.(present).HandleDiskSpace(h.clock(), measured(h), &h.fx)
					h.perform()
				}
			}
			w.at(from, func() { set(true) })
			w.at(from+end/16, func() { set(false) })
		}
	}
}

// measured returns the present space of a host's disk.
func measured(h *host) persist.Space {
	h.data.writer.Refill()
	return h.data.writer.Space()
}

// linearCounts say what the programs have done.
type linearCounts struct{ ended, paged, joined, refused atomic.Int64 }

// runLinear runs one schedule in which programs call the data.
func runLinear(seed uint64, counts *linearCounts) (bad string) {
	r := rand.New(rand.NewPCG(seed, 0x11ea))
	w, end := newDataWorld(seed, r, 0)
	for _, h := range w.hosts {
		h.rate = r.Int64N(101)
	}
	refusals := r.IntN(2) == 0
	if refusals {
		w.refuseOperations(r, end)
	}
	w.olderData = r.IntN(4) == 0
	var h testlinear.History
	w.committed = func(m *replica.Machine, position uint64) { h.Commit(m, data.Position(position)) }
	var users []*reader
	for i := range 3 {
		u := &reader{Program: testlinear.NewProgram(&h, r, i), c: w.addClient("linear"+strconv.Itoa(i), r.IntN(len(w.hosts)))}
		u.Latest, u.Refusals, u.c.native, u.c.stray = true, refusals, &nativeState{}, true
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
	counts.ended.Add(int64(h.Ended()))
	for _, u := range users {
		counts.paged.Add(int64(u.Paged))
		counts.joined.Add(int64(u.Joined))
		counts.refused.Add(int64(u.Refused))
	}
	if w.failure != nil {
		return w.failure.String()
	}
	if err := h.Check(); err != nil {
		return err.Error()
	}
	return ""
}

// TestLinear checks histories of whole daemons.
func TestLinear(t *testing.T) {
	var n linearCounts
	testseed.Each(t, 5, 50, func(seed uint64) string { return runLinear(seed, &n) })
	t.Logf("%d calls ended, %d of them reads with a page; %d operations joined a shared update, %d were refused",
		n.ended.Load(), n.paged.Load(), n.joined.Load(), n.refused.Load())
	if testseed.Several() && min(n.ended.Load(), n.paged.Load(), n.joined.Load(), n.refused.Load()) == 0 {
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
