// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"testing"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlinear"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// Programs read and write the data of the abstract ring's daemons, over the machine that serves real clients. Each
// history of their calls must be linearizable.

// station has the layers above a daemon's replica. It connects them as package node does.
type station struct {
	replica *Machine
	serve   *dataserver.Machine
	busy    bool // committed updates wait
	told    bool
	commits bool
	ring    evs.RingID
	epoch   update.Epoch
	next    update.Position
	page    *shown
	resets  uint64
	state   dataserver.Progress

	notedEpoch update.Epoch
	noted      update.Position // the history has the entries of data up to this position
}

// user is a program and its session.
type user struct {
	*testlinear.Program
	d     int
	at    *station // nil: no session
	id    uint64
	inbox []byte

	shares bool // the session has sent a shared update
}

type linear struct {
	w        *world
	r        *rand.Rand
	history  testlinear.History
	stations []*station
	users    []*user
	ids      uint64
	latest   int // reads that a lease has answered
}

// pageFunc is a page without slots.
type pageFunc func() (epoch, position uint64, ok bool)

func (f pageFunc) Read() (epoch, position uint64, ok bool) { return f() }

func newLinear(seed uint64, verbose bool) *linear {
	l := &linear{w: newWorld(seed, verbose), r: rand.New(rand.NewPCG(seed, 0x11ea))}
	l.stations = make([]*station, len(l.w.daemons))
	for i := range 2 + l.r.IntN(2) {
		l.users = append(l.users, &user{Program: testlinear.NewProgram(&l.history, l.r, i)})
		u := l.users[i]
		if u.Latest = l.w.leased; u.Latest {
			u.Page = pageFunc(func() (epoch, position uint64, ok bool) {
				if u.at == nil || !l.w.holds(u.at.page) {
					return 0, 0, false
				}
				s := u.at
				return uint64(s.state.Epoch), s.page.Position + s.state.Skipped, uint64(s.epoch) == s.page.Epoch && s.state.Index >= s.replica.TermStart()
			})
		}
	}
	l.w.ended, l.w.found, l.w.reader = l.handRead, l.found, l.race
	l.w.performed = func(d int) {
		s := l.station(d)
		if l.r.IntN(8) == 0 {
			s.busy = !s.busy
		}
		if !s.busy {
			l.serve(d)
		}
	}
	for d := range l.w.daemons { // which have committed something, and not dropped it
		l.serve(d)
	}
	return l
}

// judgedLog has all committed entries of an epoch. A replica can lack some: recovered data can begin with a snapshot.
type judgedLog struct {
	epoch   update.Epoch
	entries [][]byte
}

func (j judgedLog) Epoch() update.Epoch { return j.epoch }

func (j judgedLog) Update(p update.Position) []byte { return updateOf(j.entries[p]) }

// station stores the committed updates of a daemon.
func (l *linear) station(d int) *station {
	m, s := l.w.daemons[d].replica, l.stations[d]
	if s == nil || s.replica != m { // it has started
		l.ids++
		s = &station{replica: m, serve: dataserver.New(l.ids << 32), page: l.w.daemons[d].page}
		l.stations[d] = s
	}
	if m.Epoch() != s.notedEpoch {
		s.notedEpoch, s.noted = m.Epoch(), 0
	}
	for ; s.noted < m.Committed(); s.noted++ {
		l.history.Commit(judgedLog{m.Epoch(), l.w.committed[m.Epoch()]}, s.noted)
	}
	return s
}

// serve passes new updates of a daemon to its clients.
func (l *linear) serve(d int) *station {
	s := l.station(d)
	m := s.replica
	commits, ring := m.State() == StateStarted, evs.RingID{}
	if commits {
		ring = m.ring
	}
	if m.Resets() != s.resets {
		s.resets, s.epoch = m.Resets(), 0
		l.hand(d, dataserver.Input{Kind: dataserver.InputStatus})
	}
	if m.Epoch() != s.epoch {
		s.next = 0
	}
	var state [][]byte
	if old := m.Snapshot(); old != nil && s.next < old.At {
		state, s.next = old.State, old.At
	}
	if !s.told || commits != s.commits || ring != s.ring || m.Epoch() != s.epoch || state != nil {
		s.told, s.commits, s.ring, s.epoch = true, commits, ring, m.Epoch()
		l.hand(d, dataserver.Input{Kind: dataserver.InputStatus, Status: dataserver.Status{Commits: commits}, Epoch: s.epoch, Snapshot: slices.Clone(state), EpochStart: m.EpochStart()})
	}
	var entries [][]byte
	for ; s.next < m.Committed(); s.next++ {
		entries = append(entries, m.Update(s.next))
	}
	if entries != nil {
		l.hand(d, dataserver.Input{Kind: dataserver.InputEntries, Entries: entries})
	}
	return s
}

// hand gives an input to what serves the clients of a daemon, and does what that wants.
func (l *linear) hand(d int, in dataserver.Input) {
	var fx dataserver.Effects
	s := l.stations[d]
	s.serve.HandleInput(&in, &fx)
	s.state = fx.Progress
	if err := s.serve.CheckInvariants(); err != nil {
		l.w.fail("INVARIANT: %v", err)
	}
	for _, u := range fx.Updates {
		l.submit(d, u, false)
	}
	for _, id := range fx.ReadIndexes {
		l.w.find(d, id)
	}
	for _, f := range fx.Frames {
		for _, id := range f.Conns {
			for _, u := range l.users {
				if u.id == uint64(id) {
					u.inbox = append(u.inbox, f.Bytes...)
				}
			}
		}
	}
}

// race lets programs read at daemon d when others have written.
func (l *linear) race(d int) {
	for _, here := range []bool{false, true} {
		for _, u := range l.users {
			if u.at == nil || u.at.replica != l.w.daemons[u.d].replica || here != (u.d == d) {
				continue
			}
			l.receive(u, len(u.inbox))
			if here {
				u.ReadOne()
			} else {
				u.Act()
			}
			l.frames(u)
		}
	}
}

// handRead gives back a latest read.
func (l *linear) handRead(d int, r Read) {
	if r.Position != 0 {
		l.latest++
	}
	if s := l.stations[d]; s != nil && s.replica == l.w.daemons[d].replica {
		l.hand(d, dataserver.Input{Kind: dataserver.InputRead, Conn: dataserver.ConnID(r.Conn), Request: r.Request, Position: r.Position})
	}
}

// found gives the daemon the entries that its reads must see.
func (l *linear) found(d int, f ReadIndexResult) {
	if s := l.stations[d]; s != nil && s.replica == l.w.daemons[d].replica {
		l.hand(d, dataserver.Input{Kind: dataserver.InputReadIndex, ReadID: f.ID, Position: f.Position})
	}
}

func (l *linear) submit(d int, encoded []byte, isOperation bool) {
	switch {
	case l.w.daemons[d].replica.State() != StateStarted:
	case isOperation:
		l.w.operate(d, encoded)
	default:
		l.w.send(d, encoded)
	}
}

// step lets a program connect to daemon d, or continue.
func (l *linear) step(u *user, d int) {
	switch {
	case u.at == nil:
		l.ids++
		u.d, u.at, u.id, u.inbox = d, l.serve(d), l.ids, nil
		u.Connect()
		l.hand(d, dataserver.Input{Kind: dataserver.InputConnOpened, Conn: dataserver.ConnID(u.id)})
	case u.at.replica != l.w.daemons[u.d].replica: // the daemon has crashed; the last bytes may still come
		if l.r.IntN(2) == 0 {
			l.receive(u, l.r.IntN(len(u.inbox)+1))
		}
		l.lose(u)
	case l.r.IntN(30) == 0:
		l.hand(u.d, dataserver.Input{Kind: dataserver.InputConnClosed, Conn: dataserver.ConnID(u.id)})
		l.lose(u)
	case l.r.IntN(2) == 0:
		l.receive(u, len(u.inbox))
		l.frames(u)
	default:
		u.Act()
		l.frames(u)
	}
}

func (l *linear) lose(u *user) {
	u.at, u.id, u.shares = nil, 0, false
	u.Lose()
}

func (l *linear) receive(u *user, n int) {
	b := u.inbox[:n]
	u.inbox = u.inbox[n:]
	if err := u.Receive(b); err != nil {
		l.w.fail("%v", err)
	}
}

// frames passes the frames of a program to its daemon.
func (l *linear) frames(u *user) {
	out := u.Out
	u.Out = nil
	for len(out) > 0 {
		h, _ := frame.ParseNativeHeader(out)
		body := out[frame.NativeHeaderSize:][:h.Length]
		out = out[frame.NativeHeaderSize+h.Length:]
		in := dataserver.Input{Conn: dataserver.ConnID(u.id)}
		switch h.Type {
		case frame.NativeUpdate:
			i, err := update.Inspect(body)
			if err != nil {
				l.w.fail("PROTOCOL: %v", err)
				return
			}
			in.Kind, in.Client = dataserver.InputClient, i.Client
			u.shares = u.shares || i.Shared > 0
			in.Shares = u.shares
			if i.Client == 0 {
				in.Kind, in.ClientID = dataserver.InputRegister, i.Number
			}
			l.hand(u.d, in)
			l.submit(u.d, body, body[0] != byte(update.VerbRegister) && body[0] != byte(update.VerbLeave))
			continue
		case frame.NativeOpen:
			o, _ := frame.ParseNativeOpen(body)
			in.Kind = dataserver.InputOpen
			in.Open = &dataserver.Open{Copy: o.Copy, Kind: o.Kind, Epoch: update.Epoch(o.Epoch), Position: o.Position, Space: string(o.Space), Object: string(o.Object)}
		case frame.NativeRead:
			request, flags, _ := frame.ParseNativeRead(body)
			if flags&frame.NativeReadLatest != 0 && l.w.read(u.d, Read{Conn: u.id, Request: request}) {
				continue
			}
			in.Kind, in.Request = dataserver.InputRead, request
		case frame.NativeMore:
			in.Kind = dataserver.InputMore
			n, _ := frame.ParseNativeNumber(body)
			in.Copy = n
		default:
			panic("a program sends " + h.Type.String())
		}
		l.hand(u.d, in)
	}
}

// finish lets the programs read everything after the faults.
func (l *linear) finish() {
	l.w.heal()
	l.runPrograms()
}

// runPrograms lets the programs work without faults, and read everything.
func (l *linear) runPrograms() {
	w := l.w
	if w.healed && w.recoveries > 0 {
		l.deleteInherited()
	}
	for i := range 24 {
		for _, u := range l.users {
			for range 4 {
				if u.at != nil && i == 12 {
					u.Read()
				}
				l.step(u, l.r.IntN(len(w.daemons)))
			}
		}
		for d := range w.daemons {
			if c := w.daemons[d].c; w.together(c)>>d == 1 { // once for each configuration
				w.settle(c, 3)
			}
		}
		for d := range w.daemons {
			l.serve(d)
		}
	}
}

// deleteInherited deletes the programs' space after a recovery, before they continue. Package testlinear expects each
// epoch to begin empty. The judge of operator_test.go checks the inherited entries.
func (l *linear) deleteInherited() {
	const id = 1 << 62 // no other client registers with it
	w := l.w
	d := slices.IndexFunc(w.daemons, func(dm daemon) bool { return dm.epoch.IsRecovered() })
	dm := &w.daemons[d]
	commit := func() {
		for range 10 {
			w.pass(retransmit) // direct acknowledgments can be lost
			w.settle(dm.c, 2)
		}
	}
	w.send(d, update.AppendRules(nil, 2)) // rules 1 cannot delete a space
	w.send(d, update.AppendRegister(nil, id))
	commit()
	o := update.Operation{Client: dm.state.Registration(id), Number: 1, Space: "linear"}
	trim := update.Write{Do: update.WriteTrim, Kind: update.Log, Object: "s", End: "~"}
	w.operate(d, o.AppendTransact(nil, nil, []update.Write{trim})) // a state machine protects its space
	o.Number++
	w.operate(d, o.AppendTransact(nil, nil, []update.Write{update.DeleteSpace()}))
	commit()
	outcome := dm.state.Answer(o.Client, o.Number).Outcome
	if outcome != update.Done {
		w.fail("LIVE: the delete of the inherited space has the outcome %q", outcome)
	}
}

// runLinear plays one schedule.
func runLinear(seed uint64, verbose bool) (l *linear) {
	l = newLinear(seed, verbose)
	w := l.w
	defer func() {
		if p := recover(); p != nil {
			w.fail("INVARIANT: %v\n%s", p, debug.Stack())
		}
	}()
	users := 10 + l.r.IntN(60) // of 100 steps
	sum := 0
	actions := slices.Concat(daemonActions, []action{{8, (*world).part}, {1, (*world).damage}})
	if w.leased {
		actions = append(actions, leaseActions...)
	}
	taste := make([]int, len(actions))
	for i, a := range actions {
		taste[i] = a.weight * [...]int{0, 1, 2, 4}[l.r.IntN(4)]
		if i == 0 {
			taste[i] = a.weight * 4
		}
		sum += taste[i]
	}
	for range 100 + l.r.IntN(200) {
		if w.bad != "" {
			return l
		}
		if l.r.IntN(100) < users {
			l.step(l.users[l.r.IntN(len(l.users))], l.r.IntN(len(w.daemons)))
			continue
		}
		x, i := l.r.IntN(sum), 0
		for ; x >= taste[i]; i++ {
			x -= taste[i]
		}
		actions[i].do(w, l.r.IntN(len(w.daemons)))
	}
	if l.finish(); w.bad != "" {
		return l
	}
	if err := l.history.Check(); err != nil {
		w.fail("%v", err)
	}
	return l
}

// TestLinear checks histories.
func TestLinear(t *testing.T) {
	var histories, ended, latest, pages, joined, refused atomic.Uint64
	eachSchedule(t, testlong.Size[uint64](t, 50, 150), 1000, func(seed uint64, verbose bool) *world {
		l := runLinear(seed, verbose)
		histories.Add(1)
		ended.Add(uint64(l.history.Ended()))
		latest.Add(uint64(l.latest))
		for _, u := range l.users {
			pages.Add(uint64(u.Paged))
			joined.Add(uint64(u.Joined))
			refused.Add(uint64(u.Refused))
		}
		return l.w
	})
	t.Logf("%d calls ended in %d histories, %d latest reads with a lease, %d with a page", ended.Load(), histories.Load(), latest.Load(), pages.Load())
	t.Logf("%d operations joined a shared update, %d were refused", joined.Load(), refused.Load())
	if testseed.Several() && (ended.Load() == 0 || joined.Load() == 0 || latest.Load() == 0 || pages.Load() == 0) {
		t.Error("the programs did nothing")
	}
}

// Programs go on after all voters but one have lost their data, and an operator has recovered it. The remaining
// log begins with a snapshot.
func TestLinearAfterRecovery(t *testing.T) {
	var recoveries atomic.Uint64
	testseed.Each(t, 10, 200, func(seed uint64) string {
		l := newLinear(seed, false)
		w := l.w
		l.runPrograms()
		w.compact(0)
		for d := 1; d < len(w.daemons); d++ {
			w.daemons[d].disk = nil
			w.crash(d)
		}
		w.settleRivals(w.regroup(1<<len(w.daemons) - 1))
		recoveries.Add(uint64(w.recoveries))
		l.runPrograms()
		err := l.history.Check()
		if err != nil {
			w.fail("%v", err)
		}
		return w.bad
	})
	if testseed.Several() && recoveries.Load() == 0 {
		t.Error("no operator has recovered data")
	}
}
