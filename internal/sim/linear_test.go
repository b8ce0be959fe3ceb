// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/node"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/slots"
	"evensong/internal/proto/update"
	"evensong/internal/shared/shm"
	"evensong/internal/testing/testlinear"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// linearProfiles are the profiles with the most faults that concern data.
var linearProfiles = [...]string{"mixed", "partition", "restart", "primary"}

// reader is a program with replicated data, at a client of the simulator.
type reader struct {
	*testlinear.Program
	c     *client
	conn  *conn
	pages map[*shown]*sharedPage // of all readers

	asksAtOnce bool // for the secret of its slots
}

// sharedPage is the memory that a daemon shares with programs.
type sharedPage struct {
	*shown
	memory *shm.Reader
}

// pageOf returns the page of a host's daemon. As in a real daemon, the first program makes it.
func (u *reader) pageOf(h *host) *sharedPage {
	if u.pages[h.page] == nil {
		w := shm.NewWriter(make([]byte, shm.Size))
		h.page.share = func(fx *node.Effects) { w.Show(shm.Values(fx.Page), fx.Slots) }
		u.pages[h.page] = &sharedPage{h.page, w.Reader()}
	}
	return u.pages[h.page]
}

func (p *sharedPage) Read() (epoch, position uint64, ok bool) { return p.judge(p.memory.Read()) }

func (p *sharedPage) ReadSlots(of slots.Pair) (epoch, position uint64, ok bool) {
	return p.judge(p.memory.ReadSlots(of))
}

// judge checks the lease on the clock of the host.
func (p *sharedPage) judge(v shm.Values, isWhole bool) (epoch, position uint64, ok bool) {
	return v.Epoch, v.Position, isWhole && p.h.since(p.born) < v.Until
}

// sync informs the program of a new session, or of the end of one.
func (u *reader) sync() {
	if u.c.state == clientOpen && u.c.conn == u.conn {
		return
	}
	u.Lose()
	if u.conn = nil; u.c.state == clientOpen {
		u.conn = u.c.conn
		u.Page = u.pageOf(u.conn.h)
		u.Connect()
		if u.asksAtOnce {
			u.AskSecret()
		}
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
	return newDataWorldOf(linearProfiles[seed%uint64(len(linearProfiles))], seed, r, length)
}

// newDataWorldOf is newDataWorld with a given profile.
func newDataWorldOf(profile string, seed uint64, r *rand.Rand, length time.Duration) (w *World, end time.Duration) {
	p := mustProfile(profile)
	p.clients, p.messages = [2]int{2, 4}, [2]int{10, 20}
	p.length = cmp.Or(length, p.length)
	w = newWorld(seed)
	w.rollCall = rollCalls[seed%3]
	end = w.build(&p)
	w.forgetful = true
	w.drawVoters(r)
	w.dataLog = 1 + r.IntN(2000)
	return w, end
}

// endFaults waits for the end of the faults, and then until the daemons are together.
func (w *World) endFaults(end time.Duration) {
	w.runUntil(end)
	w.runPhase(true, w.dismiss)
	w.runPhase(true, w.settle)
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
type linearCounts struct{ ended, paged, slotted, replaced, joined, refused atomic.Int64 }

// addReader adds a program at any host.
func (w *World) addReader(p *testlinear.Program, name string, r *rand.Rand, pages map[*shown]*sharedPage) *reader {
	u := &reader{Program: p, c: w.addClient(name, r.IntN(len(w.hosts))), pages: pages}
	u.Latest = true
	u.c.native = &nativeState{}
	u.c.stray = true
	u.c.data = func(t frame.NativeType, body []byte) frame.NativeFault {
		u.do(func() {
			if err := u.Frame(t, body); err != nil {
				w.fail("DATA-2", "%v", err)
			}
		})
		return frame.NativeFine
	}
	u.c.dialLater(time.Duration(r.Int64N(int64(700 * time.Millisecond))))
	return u
}

// keepLease lets a program renew the lease of its daemon, except in some pauses.
func (w *World) keepLease(u *reader, r *rand.Rand, end time.Duration) {
	for at := time.Duration(0); at < end; at += 60 * time.Millisecond {
		if r.IntN(30) == 0 {
			at += time.Duration(r.Int64N(int64(time.Second)))
		}
		w.at(at, func() {
			if u.c.state == clientOpen {
				u.do(u.Renew)
			}
		})
	}
}

// addStranger lets any daemons submit the updates of a stranger. At about the same time, readers get or lose their
// secrets.
func (w *World) addStranger(x *testlinear.Stranger, users []*reader, r *rand.Rand, end time.Duration) {
	for range 100 {
		h := w.hosts[r.IntN(len(w.hosts))]
		at := time.Duration(r.Int64N(int64(end)))
		w.at(at, func() {
			for _, update := range x.Updates() {
				h.soon(0, func() {
					h.node.Update(h.clock(), update, &h.fx)
					h.perform()
				})
			}
		})
		w.at(at+time.Duration(r.Int64N(int64(time.Millisecond))), func() {
			switch u := users[r.IntN(len(users))]; r.IntN(8) {
			case 0:
				w.clientGone(u.c)
			case 1:
				u.c.slow = 20 * time.Millisecond
				w.after(u.c.slow, u.c.hasten)
				w.hosts[u.c.host].reload()
			default:
				for _, u := range users {
					u.do(u.AskSecret)
				}
			}
		})
	}
}

// runLinear runs one schedule in which programs call the data.
func runLinear(seed uint64, counts *linearCounts) (bad string) {
	r := rand.New(rand.NewPCG(seed, 0x11ea))
	w, end := newDataWorld(seed, r, 0)
	return w.playLinear(r, end, counts)
}

// playLinear adds the programs to a schedule, runs it, and checks their history.
func (w *World) playLinear(r *rand.Rand, end time.Duration, counts *linearCounts) (bad string) {
	for _, h := range w.hosts {
		h.rate = r.Int64N(101)
	}
	refusals := r.IntN(2) == 0 && w.net.delays == nil && !hasRelease()
	if refusals {
		w.refuseOperations(r, end)
	}
	if r.IntN(4) == 0 && w.raise == nil {
		w.planRaise()
	}
	h := testlinear.History{InStore: !refusals && r.IntN(3) == 0}
	pages := map[*shown]*sharedPage{}
	var users []*reader
	for i := range 3 {
		u := w.addReader(testlinear.NewProgram(&h, r, i), "linear"+strconv.Itoa(i), r, pages)
		u.Refusals = refusals
		users = append(users, u)
		for range 150 {
			w.at(time.Duration(r.Int64N(int64(end))), func() { u.do(u.Act) })
		}
		w.keepLease(u, r, end)
		for at := time.Duration(0); w.net.delays != nil && at < end; at += 50 * time.Millisecond {
			w.at(at, u.ReadLocally)
		}
	}
	if !refusals { // it reads another space, so its daemon marks slots when the other readers there have left
		other := testlinear.NewProgram(&testlinear.History{InStore: !h.InStore}, r, 0)
		u := w.addReader(other, "bystander", r, pages)
		u.c.home = users[0].c.home
		u.asksAtOnce = true
		w.keepLease(u, r, end)
	}
	w.addStranger(testlinear.NewStranger(&h, r), users, r, end)
	w.committed = func(m replicaView, position uint64) {
		isFirst := h.Commit(m, update.Position(position))
		if isFirst { // a stale read is most likely at this moment
			for _, u := range users {
				u.ReadLocally()
			}
		}
	}
	bad = w.finishReaders(&h, users, r, end)
	counts.ended.Add(int64(h.Ended()))
	counts.replaced.Add(int64(h.Replaced))
	for _, u := range users {
		counts.paged.Add(int64(u.Paged))
		counts.slotted.Add(int64(u.Slotted))
		counts.joined.Add(int64(u.Joined))
		counts.refused.Add(int64(u.Refused))
	}
	return bad
}

// finishReaders lets daemons hang now and then, and runs the schedule. The programs then read everything, and it checks
// their history.
func (w *World) finishReaders(h *testlinear.History, users []*reader, r *rand.Rand, end time.Duration) (bad string) {
	below := func(most time.Duration) time.Duration { return time.Duration(r.Int64N(int64(most))) }
	for range 60 {
		host := w.hosts[r.IntN(len(w.hosts))]
		w.at(below(end), func() { host.hangs = below(80 * time.Millisecond) })
	}
	w.endFaults(end)
	for _, u := range users { // all faults are over
		w.after(0, func() { u.do(u.Read) })
	}
	w.runUntil(w.now + 4*w.ring.TokenTimeout)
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
	testseed.Each(t, testlong.Size[uint64](t, 2, 5), 50, func(seed uint64) string { return runLinear(seed, &n) })
	t.Logf("%d calls ended, %d of them reads with a page, %d by its slots; %d changes were no calls",
		n.ended.Load(), n.paged.Load(), n.slotted.Load(), n.replaced.Load())
	t.Logf("%d operations joined a shared update, %d were refused", n.joined.Load(), n.refused.Load())
	if testseed.Several() && min(n.slotted.Load(), n.replaced.Load(), n.joined.Load(), n.refused.Load()) == 0 {
		t.Error("the programs did nothing")
	}
}

// TestRaise lets programs call data with old rules, while faults surround its raise. All checkers read the history.
func TestRaise(t *testing.T) {
	var n linearCounts
	var mu sync.Mutex
	steps := map[string]int{}
	testseed.Each(t, testlong.Size[uint64](t, 2, 5), 100, func(seed uint64) string {
		p := mustProfile("raise")
		w := newWorld(seed)
		bad := w.playLinear(rand.New(rand.NewPCG(seed, 0x4a15)), w.build(&p), &n)
		w.landMessages()
		if r := w.judge(); bad == "" && r.Failed() {
			bad = r.Violations[0].String()
		}
		mu.Lock()
		defer mu.Unlock()
		for _, what := range raiseSteps {
			steps[what] += w.stats.Steps[what]
		}
		return bad
	})
	t.Logf("%d calls ended; %v", n.ended.Load(), steps)
	if testseed.Several() && (n.ended.Load() == 0 || steps[raiseFaults] == 0) {
		t.Error("no fault has hit a raise beside calls")
	}
}

// raiseSteps must occur in the schedules with old rules.
var raiseSteps = []string{raised, raiseFaults, lostRaises, cutRaises, oldSnapshots}

// cutLongLeases crashes daemons while they have a long read lease. Their programs go on reading by the page.
func (w *World) cutLongLeases(r *rand.Rand, end time.Duration, cuts *atomic.Int64) {
	var calmUntil time.Duration
	for at := time.Second; at < end-time.Second; at += 100 * time.Millisecond {
		w.at(at, func() {
			h := w.hosts[r.IntN(len(w.hosts))]
			if w.now < calmUntil || h.node == nil || h.page.Until-h.clock() <= 2*data.MinReadLease {
				return
			}
			cuts.Add(1)
			calmUntil = w.now + 5*time.Second
			w.demandWait(h)
			h.crash()
			w.after(data.MaxReadLease/2, func() { ensureRunning(h) })
		})
	}
}

// demandWait fails if a later term commits while the present lease of a daemon lasts. The daemon is about to crash.
func (w *World) demandWait(h *host) {
	page := *h.page
	holder := replicaOf(h)
	next := w.committed
	w.committed = func(m replicaView, position uint64) {
		isLater := m.Epoch() == holder.Epoch() && m.TermStart() > holder.TermStart() && m.Committed() >= m.TermStart()
		left := page.Until - h.since(page.born)
		if isLater && left > 0 {
			w.fail("DATA-10", "an update commits %v before the end of the lease of %s", left, h.name)
		}
		next(m, position)
	}
}

// TestLinearDelays checks such histories while the delays change, and the read leases with them.
func TestLinearDelays(t *testing.T) {
	testlong.Test(t, "a long simulation")
	var n linearCounts
	var cuts atomic.Int64
	testseed.Each(t, 3, 12, func(seed uint64) string {
		r := rand.New(rand.NewPCG(seed, 0xde1a))
		w, end := newDataWorldOf("delay", seed, r, 0)
		if seed%3 != 0 { // most schedules begin at a distance that needs long leases
			w.net.delays.separate(time.Duration(30+r.IntN(70)) * time.Millisecond)
		}
		w.cutLongLeases(r, end, &cuts)
		return w.playLinear(r, end, &n)
	})
	t.Logf("%d calls ended, %d of them reads with a page; %d daemons crashed with a long lease",
		n.ended.Load(), n.paged.Load(), cuts.Load())
	if testseed.Several() && (n.paged.Load() == 0 || cuts.Load() == 0) {
		t.Error("no program has read with a long lease")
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
