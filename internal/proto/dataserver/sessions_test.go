// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// cluster has a few daemons with one order of updates, and programs that move between them. now is the time of a
// perfect clock. Each daemon and each program has its own clock, which runs up to 10 % faster than the slowest one.
//
// The test has one rule, SESSION: an update never ends the session of a program that counts on it.
type cluster struct {
	t        *testing.T
	r        *rand.Rand
	now      time.Duration
	state    *data.State // after all updates
	log      [][]byte
	epoch    update.Epoch
	ids      uint64
	daemons  []*fakeDaemon
	programs []*fakeClient
	sent     []sentUpdate // not in the log yet
	late     []func()     // for the end of the step
	updates  int          // of daemons, in the log
	ended    int          // sessions with ephemeral entries that an update has ended
	moved    int          // sessions that continued at another daemon
	calm     bool         // updates are fast
	lossless bool         // no configuration ends
	broken   string
	margin   time.Duration // sessions must last so much longer; then all clocks have the same rate
}

// clock runs at its own rate. Zero is a time in the past.
type clock struct {
	rate float64
	zero time.Duration
}

func (c clock) at(now time.Duration) time.Duration {
	return time.Duration(float64(now-c.zero) * c.rate)
}

func (w *cluster) clock() clock {
	faster := w.r.IntN(101)
	if w.margin > 0 {
		faster = 0
	}
	return clock{rate: 1 + float64(faster)/1000, zero: -time.Duration(w.r.Int64N(int64(time.Hour)))}
}

// fakeDaemon is a daemon with a real Machine.
type fakeDaemon struct {
	i       int
	m       *Machine // nil: it has crashed
	clock   clock
	applied int
	lease   time.Duration // that its timers need
	least   time.Duration // lease that they permit a program
	cut     bool          // from the majority
	paused  time.Duration // until then it does nothing
	slow    time.Duration // until then it gets no updates
	inputs  []Input       // for after the pause
	due     time.Duration // by its clock
	fx      Effects
}

type sentUpdate struct {
	at     time.Duration
	from   *fakeDaemon
	update []byte
}

// fakeClient is a program that keeps its session.
type fakeClient struct {
	client     update.Registration
	id         uint64
	number     uint64
	clock      clock
	at         *fakeDaemon // nil: it has no connection
	session    ConnID
	until      time.Duration // by its clock: it counts on its session
	next       time.Duration // of KEEP, by its clock
	asked      map[uint32]time.Duration
	request    uint32
	dead       bool
	ephemerals int
	requested  time.Duration // for a short lease; zero: none
}

func newCluster(t *testing.T, seed uint64, daemons, programs int, margin time.Duration) *cluster {
	w := &cluster{t: t, margin: margin, r: rand.New(rand.NewPCG(seed, 0x5e55)), state: data.New(1000), epoch: 1000}
	for i := range daemons {
		w.daemons = append(w.daemons, &fakeDaemon{i: i})
		w.start(w.daemons[i])
	}
	w.commit(liveRules)
	for range programs {
		w.ids++
		p := &fakeClient{id: w.ids, clock: w.clock()}
		p.client = w.commit(update.AppendRegister(nil, p.id)).Client
		w.programs = append(w.programs, p)
	}
	return w
}

// start starts a daemon, which takes the state from others or the log from its disk.
func (w *cluster) start(d *fakeDaemon) {
	w.ids++
	*d = fakeDaemon{i: d.i, m: New(w.ids << 32), clock: w.clock(), lease: d.lease, least: d.least}
	w.status(d)
}

// status reports to a daemon whether it has a majority.
func (w *cluster) status(d *fakeDaemon) {
	in := Input{Kind: InputStatus, Status: Status{Commits: !d.cut}, Epoch: w.epoch, Lease: d.lease, Shortest: d.least}
	if !d.cut && w.r.IntN(2) == 0 {
		in.Snapshot = w.state.Snapshot()
		d.applied = len(w.log)
	}
	w.input(d, in)
	w.deliver(d)
}

// commit appends an update to the log. It demands that no session ends on which its program counts.
func (w *cluster) commit(update []byte) data.Applied {
	w.log = append(w.log, update)
	a := w.state.Apply(update)
	for _, p := range w.programs {
		_, _, ephemerals, _ := w.state.Session(p.client)
		if ephemerals == 0 && p.ephemerals > 0 {
			w.ended++
			if p.clock.at(w.now) < p.until+w.margin && w.broken == "" {
				w.broken = fmt.Sprintf("update %d, at %v, ends the session of client %d, which counts on it for %v", len(w.log), w.now, p.id, p.until-p.clock.at(w.now))
			}
		}
		p.ephemerals = ephemerals
	}
	return a
}

// input gives a daemon an input, or keepalives it until the end of a pause.
func (w *cluster) input(d *fakeDaemon, in Input) {
	if d.m == nil {
		return
	}
	if w.now < d.paused || len(d.inputs) > 0 {
		d.inputs = append(d.inputs, in)
		return
	}
	in.Now = d.clock.at(w.now)
	d.m.HandleInput(&in, &d.fx)
	if err := d.m.leases.checkInvariants(); err != nil {
		w.t.Fatalf("at %v: LEASES: %v", w.now, err)
	}
	for _, u := range d.fx.Updates {
		if !d.cut {
			late := 20 * time.Millisecond
			if !w.calm && w.r.IntN(20) == 0 {
				late = 2 * time.Second
			}
			w.sent = append(w.sent, sentUpdate{w.now + time.Duration(w.r.Int64N(int64(late))), d, u})
		}
		for _, p := range w.programs { // some come back just when their session is about to end
			if _, since, _, _ := w.state.Session(p.client); !p.dead && p.at == nil && bytes.Equal(u, update.AppendPart(nil, p.client, since)) && w.r.IntN(2) == 0 {
				w.late = append(w.late, func() { w.connect(p, d) })
			}
		}
	}
	for _, f := range d.fx.Frames {
		for _, id := range f.Conns {
			for _, p := range w.programs {
				if p.session == id && p.at == d {
					p.take(w, f.Bytes)
				}
			}
		}
	}
	d.due = d.fx.Deadline
	d.fx.Reset()
}

// deliver gives a daemon the updates that it lacks.
func (w *cluster) deliver(d *fakeDaemon) {
	for d.m != nil && !d.cut && w.now >= d.slow && d.applied < len(w.log) && w.r.IntN(4) > 0 {
		end := min(d.applied+1+w.r.IntN(5), len(w.log))
		entries := w.log[d.applied:end:end]
		d.applied = end
		w.input(d, Input{Kind: InputEntries, Entries: entries})
	}
}

func (p *fakeClient) take(w *cluster, b []byte) {
	for len(b) > 0 {
		h, _ := frame.ParseNativeHeader(b)
		body := b[frame.NativeHeaderSize:][:h.Length]
		b = b[frame.NativeHeaderSize+h.Length:]
		if h.Type != frame.NativeKept {
			continue
		}
		k, fault := frame.ParseNativeKept(body)
		asked, ok := p.asked[k.Request]
		if fault != frame.NativeFine || !ok || k.Time == 0 {
			w.t.Fatalf("KEPT %+v, %v, %t", k, fault, ok)
		}
		delete(p.asked, k.Request)
		p.until = max(p.until, asked+time.Duration(k.Time)*time.Millisecond)
	}
}

// connect begins a session at another daemon, or again at the same one.
func (w *cluster) connect(p *fakeClient, d *fakeDaemon) {
	w.disconnect(p)
	w.ids++
	p.at, p.session, p.asked, p.next = d, ConnID(w.ids), map[uint32]time.Duration{}, 0
	w.input(d, Input{Kind: InputConnOpened, Conn: p.session})
	if p.requested != 0 {
		w.input(d, Input{Kind: InputTerms, Conn: p.session, Terms: &Terms{Lease: p.requested}})
	}
}

func (w *cluster) disconnect(p *fakeClient) {
	if p.at != nil {
		w.input(p.at, Input{Kind: InputConnClosed, Conn: p.session})
		p.at = nil
	}
}

// tie makes an ephemeral entry, and puts it directly into the log.
func (w *cluster) tie(p *fakeClient) {
	p.number++
	o := update.Operation{Client: p.client, Number: p.number, Confirmed: p.number - 1, Space: "main"}
	w.commit(o.AppendTransact(nil, nil, []update.Write{{Do: update.WriteEphemeral, Kind: update.Map, Object: "locks", Key: fmt.Sprint(p.id), Value: []byte("x")}}))
}

// step lets a little time pass.
func (w *cluster) step() {
	w.now += time.Millisecond * time.Duration(1+w.r.IntN(20))
	sent := w.sent
	w.sent = nil
	for _, s := range sent {
		switch {
		case s.at > w.now:
			w.sent = append(w.sent, s)
		case s.from.cut || !w.lossless && w.r.IntN(200) == 0: // lost with its configuration
			if !s.from.cut {
				w.status(s.from)
			}
		default:
			w.updates++
			w.commit(bytes.Clone(s.update))
		}
	}
	for _, d := range w.daemons {
		if d.m == nil || w.now < d.paused {
			continue
		}
		inputs := d.inputs
		for d.inputs = nil; len(inputs) > 0; inputs = inputs[1:] {
			w.input(d, inputs[0])
		}
		w.deliver(d)
		if d.due != 0 && d.clock.at(w.now) >= d.due {
			w.input(d, Input{Kind: InputTime})
		}
	}
	for ; len(w.late) > 0; w.late = w.late[1:] {
		w.late[0]()
	}
	for _, p := range w.programs {
		if now := p.clock.at(w.now); !p.dead && p.at != nil && now >= p.next {
			p.next = now + cmp.Or(p.requested/6, time.Second)
			p.request++
			p.asked[p.request] = now
			w.input(p.at, Input{Kind: InputKeepalive, Conn: p.session, Request: p.request, Client: p.client})
		}
	}
}

// run lets time pass.
func (w *cluster) run(d time.Duration) {
	for end := w.now + d; w.now < end; {
		w.step()
	}
}

// trouble does something to a daemon or a program.
func (w *cluster) trouble() {
	d, p := w.daemons[w.r.IntN(len(w.daemons))], w.programs[w.r.IntN(len(w.programs))]
	switch w.r.IntN(15) {
	case 0:
		w.crash(d)
	case 1, 2:
		if d.m == nil {
			w.start(d)
		}
	case 3:
		if d.m != nil {
			d.cut = !d.cut
			w.status(d)
		}
	case 4:
		d.paused = w.now + time.Duration(w.r.Int64N(int64(6*time.Second)))
	case 5, 6:
		if !p.dead && d.m != nil {
			w.connect(p, d)
			w.moved++
		}
	case 7:
		w.disconnect(p)
	case 8:
		if !p.dead && d.m != nil {
			w.connect(p, d)
			w.run(time.Duration(w.r.Int64N(int64(200 * time.Millisecond))))
			if w.r.IntN(2) == 0 {
				w.disconnect(p)
			} else if p.at != nil {
				w.crash(d)
			}
		}
	case 9:
		d.slow = w.now + time.Duration(w.r.Int64N(int64(4*time.Second)))
		if w.r.IntN(2) == 0 && d.m != nil {
			w.run(d.slow + time.Duration(w.r.Int64N(int64(100*time.Millisecond))) - w.now)
			w.crash(d)
		}
	case 10: // the daemon does not learn that it has a client
		if !p.dead && d.m != nil && !d.cut && w.r.IntN(4) == 0 {
			d.slow = w.now + time.Second
			w.connect(p, d)
			w.run(100 * time.Millisecond)
			if d.m != nil {
				d.cut = true
				w.status(d)
			}
			w.disconnect(p)
			p.dead = true
		}
	default:
		if _, _, ephemerals, _ := w.state.Session(p.client); ephemerals == 0 && !p.dead {
			w.tie(p)
		}
	}
}

// changeTimers sometimes gives a daemon slow timers, or all daemons the usual ones.
func (w *cluster) changeTimers() {
	slow, how := w.daemons[w.r.IntN(len(w.daemons))], w.r.IntN(8)
	for _, d := range w.daemons {
		switch {
		case how == 0 && d == slow:
			d.lease = SessionTime + time.Duration(w.r.IntN(int((slowLease-SessionTime)/time.Second))+1)*time.Second
		case how == 1 || how == 2:
			d.lease = SessionTime
		default:
			continue
		}
		if d.m != nil {
			w.status(d)
		}
	}
}

// slowLease is the longest lease that a daemon of the cluster wants.
const slowLease = 12 * time.Second

func (w *cluster) crash(d *fakeDaemon) {
	d.m, d.inputs, d.due, d.slow = nil, nil, 0, 0
	for _, p := range w.programs {
		if p.at == d {
			p.at = nil
		}
	}
}

func TestSessions(t *testing.T) {
	runs, ended, moved := 0, 0, 0
	for seed := range testseed.Of(t, 15, 60) {
		runs++
		var margin time.Duration
		if seed%3 == 0 { // good clocks leave a program the time in which "evensong lock" ends a command
			margin = SessionTime / 20
		}
		w := newCluster(t, seed, 3, 4, margin)
		for range 60 {
			w.trouble()
			w.changeTimers()
			w.run(time.Duration(w.r.Int64N(int64(2 * time.Second))))
			if w.broken != "" {
				t.Fatalf("seed %d: SESSION: %s", seed, w.broken)
			}
		}
		ended, moved = ended+w.ended, moved+w.moved
		w.heal(seed)
	}
	if testseed.Several() && (ended < 2*runs || moved < 2*runs) {
		t.Errorf("%d sessions have ended, %d have moved", ended, moved)
	}
}

// heal lets all daemons work. Then sessions last exactly while their programs are connected.
func (w *cluster) heal(seed uint64) {
	w.calm = true
	for _, d := range w.daemons {
		d.paused, d.slow = 0, 0
		if d.m == nil {
			w.start(d)
		} else if d.cut {
			d.cut = false
			w.status(d)
		}
	}
	for i, p := range w.programs {
		if p.dead = p.dead || i%2 == 0; p.dead {
			w.disconnect(p)
		} else {
			w.connect(p, w.daemons[i%len(w.daemons)])
		}
	}
	w.run(idleTime + 2*later(w.state.SessionLease().Longest))
	w.checkLength(seed)
	for _, p := range w.programs {
		if _, _, ephemerals, _ := w.state.Session(p.client); ephemerals == 0 {
			w.tie(p)
		} else if p.dead {
			w.t.Errorf("seed %d: LIVE: the entry of client %d, which is gone, is still there", seed, p.id)
		}
	}
	// If no program has had a session, the lease gets its length only now.
	w.run(later(max(w.state.SessionLease().Longest, w.wantedLease())) + 3*time.Second)
	for _, p := range w.programs {
		if _, _, ephemerals, _ := w.state.Session(p.client); ephemerals > 0 == p.dead || !p.dead && p.until < p.clock.at(w.now) {
			w.t.Errorf("seed %d: LIVE: client %d, connected %t, has %d entries and counts on its session until %v; now %v", seed, p.id, !p.dead, ephemerals, p.until, p.clock.at(w.now))
		}
	}
	for _, p := range w.programs {
		w.disconnect(p)
		p.dead = true
	}
	w.run(idleTime + 2*later(w.state.SessionLease().Longest))
	before := w.updates
	if w.run(time.Minute); w.updates != before {
		w.t.Errorf("seed %d: LIVE: daemons sent %d updates for no session", seed, w.updates-before)
	}
	for owner := range w.state.Owners {
		w.t.Errorf("seed %d: LIVE: the home %d is still there", seed, owner)
	}
	if w.broken != "" {
		w.t.Errorf("seed %d: SESSION: %s", seed, w.broken)
	}
}

// wantedLease returns the length of the lease that the slowest daemon wants.
func (w *cluster) wantedLease() time.Duration {
	want := SessionTime
	for _, d := range w.daemons {
		want = max(want, d.lease)
	}
	return want
}

// checkLength demands that the lease has the wanted length, and stays so.
func (w *cluster) checkLength(seed uint64) {
	want := w.wantedLease()
	if !slices.ContainsFunc(w.programs, func(p *fakeClient) bool { return !p.dead }) {
		return // the length is of no use
	}
	w.lossless = true
	defer func() { w.lossless = false }()
	for _, d := range w.daemons {
		w.status(d)
	}
	w.run(3 * time.Second)
	before := w.state.SessionLease()
	w.run(later(slowLease) + time.Second)
	if got := w.state.SessionLease(); got != (data.SessionLease{Length: want, Longest: want, Since: before.Since}) {
		w.t.Errorf("seed %d: LIVE: the lease is %+v after %+v, want %v", seed, got, before, want)
	}
}

// oneDaemon is a daemon for tests of single requests. Its updates are applied at once.
type oneDaemon struct {
	t    *testing.T
	m    *Machine
	fx   Effects
	sent [][]byte // updates
	got  []string // frames

	observe func(*Effects) // sees the effects of each input; may be nil
}

func newDaemon(t *testing.T) *oneDaemon {
	w := &oneDaemon{t: t, m: New(1 << 32)}
	w.input(time.Second, Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000})
	w.input(time.Second, Input{Kind: InputEntries, Entries: [][]byte{liveRules}})
	w.input(time.Second, Input{Kind: InputConnOpened, Conn: 1})
	w.got = nil
	return w
}

func (w *oneDaemon) input(now time.Duration, in Input) {
	in.Now = now
	for w.m.HandleInput(&in, &w.fx); ; w.m.HandleInput(&in, &w.fx) {
		for _, f := range w.fx.Frames {
			for b := f.Bytes; len(b) > 0; {
				h, _ := frame.ParseNativeHeader(b)
				body := b[frame.NativeHeaderSize:][:h.Length]
				b = b[frame.NativeHeaderSize+h.Length:]
				switch h.Type {
				case frame.NativeKept:
					k, _ := frame.ParseNativeKept(body)
					w.got = append(w.got, fmt.Sprintf("kept %d %d", k.Request, k.Time))
				case frame.NativeGrant:
					g, _ := frame.ParseNativeGrant(body)
					w.got = append(w.got, fmt.Sprintf("grant %d %t %.41q", g.LeaseMillis, g.OnExit, g.Sentence))
				case frame.NativePing:
					w.got = append(w.got, "ping")
				case frame.NativeReject:
					r, _ := frame.ParseNativeReject(body)
					w.got = append(w.got, fmt.Sprintf("reject %d %v %d", r.Request, r.Type, r.Code))
				}
			}
		}
		for _, id := range w.fx.Suspects {
			w.got = append(w.got, fmt.Sprint("suspect ", id))
		}
		if w.observe != nil {
			w.observe(&w.fx)
		}
		entries := w.fx.Updates
		w.sent = append(w.sent, entries...)
		if w.fx.Reset(); len(entries) == 0 {
			return
		}
		in = Input{Kind: InputEntries, Now: now, Entries: entries}
	}
}

func (w *oneDaemon) keep(now time.Duration, request uint64, client update.Registration) string {
	w.got = nil
	w.input(now, Input{Kind: InputKeepalive, Conn: 1, Request: uint32(request), Client: client})
	return fmt.Sprint(w.got)
}

func TestKeep(t *testing.T) {
	w := newDaemon(t)
	w.input(time.Second, Input{Kind: InputEntries, Entries: [][]byte{update.AppendRegister(nil, 7)}})
	client := w.m.State().Registration(7)
	if got := w.keep(time.Second, 1, client); got != "[kept 1 3000]" || len(w.sent) != 2 {
		t.Errorf("the first KEEP sends %d updates and gets %s", len(w.sent), got)
	}
	if got := w.keep(1200*time.Millisecond, 2, client); got != "[kept 2 2800]" || len(w.sent) != 2 {
		t.Errorf("with %d updates, the second KEEP gets %s", len(w.sent), got)
	}
	if got := w.keep(1500*time.Millisecond, 2, client); got != "[kept 2 3000]" || len(w.sent) != 3 {
		t.Errorf("with %d updates, a later KEEP gets %s", len(w.sent), got)
	}
	if got := w.keep(5*time.Second, 3, client); got != "[kept 3 3000]" {
		t.Errorf("behind the end of the lease: %s", got)
	}
	if got := w.keep(5*time.Second, 4, 12345); got != "[kept 4 0]" {
		t.Errorf("without a registration: %s", got)
	}
	w.input(5*time.Second, Input{Kind: InputStatus, Epoch: 1000})
	for i := range uint64(MaxKeepalives) {
		if got := w.keep(9*time.Second, 10+i, client); got != "[]" {
			t.Fatalf("without a majority: %s", got)
		}
	}
	if got := w.keep(9*time.Second, 5, client); got != "[reject 5 KEEP -3]" {
		t.Errorf("too many: %s", got)
	}
	w.got = nil
	if w.input(10*time.Second, Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000}); len(w.got) != MaxKeepalives || w.got[0] != "kept 10 3000" {
		t.Errorf("with a majority again: %v", w.got)
	}
}

// Ten thousand programs lose their daemon at the same moment. The other daemons handle that quickly.
func TestManySessions(t *testing.T) {
	w := newDaemon(t)
	const programs = 10000
	var entries [][]byte
	for i := range uint64(programs) {
		entries = append(entries, update.AppendRegister(nil, 10+i))
	}
	w.input(time.Second, Input{Kind: InputEntries, Entries: entries})
	for i := range uint64(programs) {
		w.input(time.Second, Input{Kind: InputConnOpened, Conn: ConnID(10 + i)})
		w.input(time.Second, Input{Kind: InputKeepalive, Conn: ConnID(10 + i), Request: uint32(i), Client: w.m.State().Registration(10 + i)})
	}
	reports := int(w.m.State().At() / data.SumEvery)
	if len(w.got) != programs || len(w.sent) != programs+1+reports {
		t.Errorf("%d answers, %d updates", len(w.got), len(w.sent))
	}
	for i := range uint64(programs) {
		w.input(2*time.Second, Input{Kind: InputConnClosed, Conn: ConnID(10 + i)})
	}
	w.sent = nil
	if w.input(2*time.Second+later(SessionTime), Input{Kind: InputTime}); len(w.sent) < programs {
		t.Errorf("%d sessions have ended, want %d", len(w.sent), programs)
	}
	for owner := range w.m.State().Owners {
		t.Errorf("home %d is left", owner)
	}
}

// A client comes from another daemon, which has promised a lease, and goes again before it gets an answer.
func TestOtherPromise(t *testing.T) {
	w := newDaemon(t)
	w.input(time.Second, Input{Kind: InputEntries, Entries: [][]byte{update.AppendRegister(nil, 7)}})
	client := w.m.State().Registration(7)
	o := update.Operation{Client: client, Number: 1, Space: "main"}
	tie := o.AppendTransact(nil, nil, []update.Write{{Do: update.WriteEphemeral, Kind: update.Map, Object: "m",
		Key: "k"}})
	w.input(time.Second, Input{Kind: InputEntries, Entries: [][]byte{update.AppendAttach(nil, client, 99), tie}})
	const came = time.Minute
	w.m.HandleInput(&Input{Kind: InputKeepalive, Now: came, Conn: 1, Client: client}, &w.fx)
	attach := w.fx.Updates[slices.IndexFunc(w.fx.Updates, func(u []byte) bool { return bytes.Equal(u, update.AppendAttach(nil, client, w.m.leases.owner)) })]
	w.fx.Reset() // the rest is lost
	w.input(came, Input{Kind: InputEntries, Entries: [][]byte{attach}})
	w.input(came, Input{Kind: InputConnClosed, Conn: 1})
	w.input(came+later(SessionTime)-1, Input{Kind: InputTime})
	if _, _, ephemerals, _ := w.m.State().Session(client); ephemerals != 1 {
		t.Error("at once: SESSION: the session has ended, but the other daemon may have promised a lease")
	}
	w.input(came+later(SessionTime), Input{Kind: InputTime})
	if _, _, ephemerals, _ := w.m.State().Session(client); ephemerals != 0 {
		t.Error("later: LIVE: the session has not ended")
	}
}

// A connection asks for many registrations that do not exist. The daemon forgets them.
func TestUnknownSessions(t *testing.T) {
	w := newDaemon(t)
	for i := range uint64(2 * maxRoutes) {
		if got, want := w.keep(time.Second, i, update.Registration(1000+i)),
			fmt.Sprintf("[kept %d 0]", i); got != want {
			t.Fatalf("%s, want %s", got, want)
		}
	}
	if n := len(w.sent); n > 2*maxRoutes+1 {
		t.Errorf("%d updates", n)
	}
	if l := &w.m.leases; len(l.clients) > 0 || len(w.m.conns[1].leased) > maxRoutes {
		t.Errorf("%d leases, %d for the connection", len(l.clients), len(w.m.conns[1].leased))
	}
	w.input(time.Second+idleTime, Input{Kind: InputTime})
	if n := len(w.m.leases.checks); n > 0 {
		t.Errorf("%d checks are left", n)
	}
}

// A client goes while its session is being attached, and the update that does this is lost. The client comes back.
func TestLostAttach(t *testing.T) {
	w := newDaemon(t)
	w.input(time.Second, Input{Kind: InputEntries, Entries: [][]byte{update.AppendRegister(nil, 7), update.AppendRegister(nil, 8)}})
	client, other := w.m.State().Registration(7), w.m.State().Registration(8)
	w.m.HandleInput(&Input{Kind: InputKeepalive, Now: time.Second, Conn: 1, Client: client}, &w.fx)
	w.fx.Reset()
	w.input(time.Second, Input{Kind: InputConnClosed, Conn: 1})
	w.input(time.Second, Input{Kind: InputConnOpened, Conn: 2})
	w.input(time.Second, Input{Kind: InputKeepalive, Conn: 2, Client: other})
	w.input(time.Second, Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1000})
	w.input(time.Second, Input{Kind: InputConnOpened, Conn: 1})
	if got := w.keep(time.Second, 1, client); got != "[kept 1 3000]" {
		t.Errorf("KEEP gets %s", got)
	}
}

// A client that connects again and again leaves nothing behind, with and without a majority.
func TestConnectAgain(t *testing.T) {
	w := newDaemon(t)
	w.input(time.Second, Input{Kind: InputEntries, Entries: [][]byte{update.AppendRegister(nil, 7)}})
	client := w.m.State().Registration(7)
	for i := range uint64(100) {
		w.input(time.Second, Input{Kind: InputConnOpened, Conn: ConnID(10 + i)})
		w.input(time.Second, Input{Kind: InputKeepalive, Conn: ConnID(10 + i), Client: client})
		w.input(time.Second, Input{Kind: InputConnClosed, Conn: ConnID(10 + i)})
	}
	w.input(time.Second+idleTime, Input{Kind: InputTime})
	if n := len(w.m.leases.checks); n > 2 {
		t.Errorf("%d checks for one client", n)
	}
	w.input(time.Minute, Input{Kind: InputStatus, Epoch: 1000})
	for i := range uint64(100) {
		w.input(time.Minute, Input{Kind: InputConnOpened, Conn: ConnID(200 + i)})
		w.input(time.Minute, Input{Kind: InputRead, Conn: ConnID(200 + i), Request: 1})
		w.input(time.Minute, Input{Kind: InputRead, Conn: ConnID(200 + i), Request: 2})
		w.input(time.Minute, Input{Kind: InputConnClosed, Conn: ConnID(200 + i)})
	}
	n := w.m.gateway.reads.waiting.len() + w.m.gateway.reads.indexing.len() + w.m.gateway.reads.indexed.len()
	if n > 10 {
		t.Errorf("%d reads of sessions that have ended", n)
	}
}
