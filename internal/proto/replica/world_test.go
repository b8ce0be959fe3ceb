// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// The daemons of this model order messages in configurations, and partition, merge and crash at any moment. They
// promise extended virtual synchrony and no more. The judge sees everything at once, and knows nothing of the protocol.

const maxDaemons = 5

// A conf is a configuration: one order, which its members receive each at its own pace.
type conf struct {
	ring    evs.RingID
	members uint8
	runs    []evs.Incarnation // of all daemons when it formed
	log     []*sent
	has     [maxDaemons]int      // received without a gap; no Safe message is delivered that a crashed member never received
	brought map[int]update.Epoch // the data with which members have entered; zero: none
}

type sent struct {
	from int
	safe bool
	b    []byte
}

// An event is a message, a new configuration, the first missing message after the signal, or the signal itself (all
// fields empty).
type event struct {
	m    *sent
	c    *conf
	hole bool
}

type daemon struct {
	id        uint64
	c         *conf
	pos       int     // handed to the replica up to here
	previewed int     // shown to the replica before the delivery up to here
	number    uint64  // highest ring number that it knows
	jump      uint64  // see RingNumbers
	queue     []event // handed over, not yet read
	out       []*sent // not ordered yet; a later configuration may order them
	replica   *Machine
	disk      *DurableState
	written   Mark            // what disk has
	judged    update.Position // committed positions that the judge has seen,
	epoch     update.Epoch    // of these data
	state     *data.State
	stateOf   update.Epoch   // the data of state
	reading   *conf          // of the event that the replica has read last,
	read      int            // and how many of its messages
	page      *shown         // to programs on its host
	resets    uint64         // of the replica, when state began
	names     []update.Epoch // of all data that the replica has had
	past                     // see forks_test.go
}

type world struct {
	beganWithoutDaemon bool // some data has begun in a configuration that lacked a daemon

	r         *rand.Rand
	daemons   []daemon
	named     bool    // names are not enough: daemons of the same name take turns
	others    []other // of each name: a second daemon, which is off while the first one runs
	names     []string
	voters    []string
	pausedRun uint64 // the next daemon continues this run; zero: it begins a new one
	listed    int    // daemons of the file; zero: there is no file
	durable   []bool
	confs     uint64
	updates   uint64
	late      uint8                     // replicas that read no events at present
	slow      uint8                     // replicas whose disks hang at present
	committed map[update.Epoch][][]byte // by the epoch, which begins anew when all voters have lost their memory
	bad       string
	trace     []string
	verbose   bool
	healed    bool
	changes   int
	clients   []*client
	judges    map[update.Epoch]*judge
	operator
	timing
	datagrams
	disks
	copying
	purposes  map[string]purpose // of the entries that the model has sent
	ids       map[row]uint64     // of the clients, by registration
	outcomes  int
	performed func(d int) // called when a replica may have committed something; may be nil
}

func (w *world) logf(f string, a ...any) {
	if w.verbose {
		w.trace = append(w.trace, fmt.Sprintf(f, a...))
	}
}

func (w *world) fail(f string, a ...any) {
	if w.bad == "" {
		w.bad = fmt.Sprintf(f, a...)
		w.logf("VIOLATION %s", w.bad)
	}
}

func newWorld(seed uint64, verbose bool) *world { return newWorldWith(seed, verbose, nil) }

// newWorldWith lets tune change the world before its daemons start.
func newWorldWith(seed uint64, verbose bool, tune func(*world)) *world {
	w := &world{r: rand.New(rand.NewPCG(seed, 7)), verbose: verbose, committed: map[update.Epoch][][]byte{}, judges: map[update.Epoch]*judge{}, ids: map[row]uint64{}, operator: newOperator()}
	w.purposes = map[string]purpose{}
	voters := 3 + w.r.IntN(4)%3
	w.daemons = make([]daemon, voters+w.r.IntN(maxDaemons+1-voters))
	w.timing = newTiming(w.r, len(w.daemons))
	w.others = make([]other, len(w.daemons))
	all, some := w.r.IntN(3) == 0, w.r.IntN(3) == 0
	for range w.daemons {
		w.durable = append(w.durable, all || some && w.r.IntN(2) == 0)
	}
	for d := range w.daemons {
		w.names = append(w.names, string(rune('a'+d)))
	}
	w.voters = w.names[:voters]
	w.named = w.r.IntN(8) == 0
	w.listed = w.r.IntN(2) * len(w.daemons)
	w.disks = newDisks()
	w.resumed = map[evs.RingID]bool{}
	w.found = w.judgeIndex
	if w.r.IntN(4) == 0 {
		w.ordered = 1 << w.r.IntN(len(w.daemons))
	}
	if tune != nil {
		tune(w)
	}
	for d := range w.daemons {
		w.daemons[d].c = &conf{}
		if w.forks != nil || w.r.IntN(2) == 0 {
			w.daemons[d].id, w.others[d].id = uint64(2*d+1), uint64(2*d+2)
		}
	}
	w.maybeStoreOldLogs()
	for d := range w.daemons {
		w.boot(d, w.daemons[d].disk)
	}
	w.regroup(1<<len(w.daemons) - 1)
	if w.r.IntN(8) > 0 { // mostly the data begins before the faults
		w.settle(w.daemons[0].c, 3)
	}
	for range 1 + w.r.IntN(3) {
		c := &client{at: w.r.IntN(len(w.daemons))}
		w.rename(c)
		w.clients = append(w.clients, c)
		w.follow(c) // a client registers when it knows the data
		w.repeat(c)
	}
	w.settle(w.daemons[0].c, 2)
	for _, c := range w.clients {
		w.follow(c)
	}
	return w
}

func (w *world) boot(d int, m *DurableState) {
	w.daemons[d].replica = New(Config{
		Me: w.names[d], ID: w.daemons[d].id, Voters: w.voters, Named: w.names[:w.listed],
		HasFile: w.listed > 0, Durable: w.durable[d], PartBytes: w.partBytes, Now: w.clock(d),
		RingJump: w.daemons[d].jump, Run: cmp.Or(w.pausedRun, 1000+uint64(w.runs[d])),
	}, m)
	w.daemons[d].replica.SetRetransmit(retransmit)
	w.daemons[d].judged, w.daemons[d].page = 0, w.newPage(d)
	w.daemons[d].written = w.daemons[d].replica.Stored()
}

// stable reports whether all members have message i, if it asks for that.
func (c *conf) stable(i int) bool {
	if !c.log[i].safe {
		return true
	}
	for m := c.members; m != 0; m &= m - 1 {
		if c.has[bits.TrailingZeros8(m)] <= i {
			return false
		}
	}
	return true
}

// perform sends the messages of a replica, and checks its committed updates.
func (w *world) perform(d int, fx *Effects) {
	dm := &w.daemons[d]
	w.show(d)
	for _, s := range fx.Sends {
		dm.out = append(dm.out, &sent{d, s.Service == evs.Safe, s.Payload})
	}
	if w.r.IntN(8) > 0 {
		w.originate(d)
	}
	w.sendDirects(d, fx.Directs)
	w.judgeReads(d, fx.Reads)
	for _, f := range fx.ReadIndexes {
		w.found(d, f)
	}
	m := dm.replica
	if err := m.CheckInvariants(); err != nil {
		w.fail("INVARIANT: daemon %s: %v", w.names[d], err)
	}
	if w.forks != nil {
		w.judgeForks(d)
		return
	}
	w.judgeHealth(d, fx)
	w.noteResumption(m)
	if dm.epoch != m.epoch {
		voters := len(w.voters)
		if len(m.lists) > 0 && m.lists[0].IsFirstAlone() { // it has begun with the file from before a reload
			voters = 1
		}
		w.begin(m.epoch, voters, dm.reading)
		w.logf("daemon %s has data %d, last %v, len %d, lists %v", w.names[d], m.epoch, m.lastTerm, m.log.length, m.lists)
		dm.epoch, dm.judged, dm.names = m.epoch, 0, append(dm.names, m.epoch)
	}
	for dm.judged = max(dm.judged, m.base()); dm.judged < m.Committed(); dm.judged++ {
		e, order := m.log.at(dm.judged), w.committed[m.epoch]
		if dm.judged == update.Position(len(order)) {
			order = append(order, e)
			w.committed[m.epoch] = order
		}
		if dm.judged > update.Position(len(order)) || string(order[dm.judged]) != string(e) {
			w.fail("ORDER: daemon %s commits %x at %d, where something else is committed", w.names[d], e, dm.judged)
			return
		}
	}
	if w.distant {
		w.judgePages()
	}
	w.apply(d)
	w.judgeRing(m)
	if w.performed != nil && w.bad == "" {
		w.performed(d)
	}
	if dm.state != nil && dm.state.Index() == m.Donor.Checkpoint() {
		w.compact(d)
	}
}

// begin judges the beginning of data: it must not take the place of updates that a majority of the first voters
// still has. A replica may read configuration c late. So its members count with the data that they have brought to it.
func (w *world) begin(next update.Epoch, voters int, c *conf) {
	if w.committed[next] != nil || w.inherit(next) {
		return
	}
	w.beganWithoutDaemon = w.beganWithoutDaemon || (c != nil && bits.OnesCount8(c.members) < len(w.daemons))
	isOfUser := func(e []byte) bool { // a single voter may bootstrap again if it has only sessions
		return w.isOperation(e) || (voters > 1 && w.purposes[string(e)] == forSession)
	}
	for old, order := range w.committed {
		if old > next || !slices.ContainsFunc(order, isOfUser) {
			continue // the newer data win
		}
		have := 0
		// The voters of the file cannot know of a later list if they have lost their memory.
		for d := range voters {
			epoch, member := c.brought[d]
			if !member {
				epoch = w.heldBy(w.daemons[d].replica)
			}
			if epoch == old {
				have++
			}
		}
		if 2*have > voters {
			w.fail("LOST: data %d takes the place of data %d, which a majority of the voters has", next, old)
		}
	}
	w.committed[next] = [][]byte{}
}

// heldBy returns the data that counts for a replica when other data begins. That is none if the replica has only taken
// the name of a voter, and has copied no operation of a user: it is no better than an empty directory.
func (w *world) heldBy(m *Machine) update.Epoch {
	id := cmp.Or(m.cfg.ID, m.cfg.Run)
	isMine := func(seat Voter) bool { return seat.Name == m.cfg.Me && (seat.ID == id || seat.ID == 0) }
	hasSeat := slices.ContainsFunc(m.lists, func(l List) bool { return slices.ContainsFunc(l.Voters, isMine) })
	if hasSeat || m.snapshot != nil || slices.ContainsFunc(slices.Collect(m.log.from(m.base())), w.isOperation) {
		return m.epoch
	}
	return 0
}

// seats returns the number of voters that count, and quorumOf their majority. The judges do not ask package quorum.
func seats(l List) int {
	return len(slices.DeleteFunc(slices.Clone(l.Voters), func(v Voter) bool { return v.ID == vacant }))
}

func quorumOf(l List) int { return seats(l)/2 + 1 }

// seated returns how many seats of a list belong to daemons of a set. The ID zero stands for any daemon of its name.
func seated(list []Voter, set map[Voter]bool) (n int) {
	for _, seat := range list {
		for v := range set {
			if seat.Name == v.Name && seat.ID != vacant && (seat.ID == v.ID || seat.ID == 0 || v.ID == 0) {
				n++
			}
		}
	}
	return n
}

func (w *world) originate(d int) {
	dm := &w.daemons[d]
	dm.c.log = append(dm.c.log, dm.out...)
	dm.out = nil
}

// receive takes up to n further messages from the network, and delivers those that are ready.
func (w *world) receive(d, n int) {
	w.originate(d)
	dm := &w.daemons[d]
	c := dm.c
	c.has[d] = min(c.has[d]+n, len(c.log))
	w.show(d)
	for dm.pos < c.has[d] && c.stable(dm.pos) {
		dm.queue = append(dm.queue, event{m: c.log[dm.pos]})
		dm.pos++
	}
	w.preview(d)
}

func (w *world) together(c *conf) (set uint8) {
	for d := range w.daemons {
		if w.daemons[d].c == c {
			set |= 1 << d
		}
	}
	return set
}

// regroup lets the daemons of a set form a new configuration. Those that come from the same one leave it together.
func (w *world) regroup(set uint8) *conf {
	next := &conf{members: set, runs: slices.Clone(w.runs)}
	for left := set; left != 0; {
		c := w.daemons[bits.TrailingZeros8(left)].c
		t := set & w.together(c)
		w.leave(c, t)
		left &^= t
	}
	w.confs++
	next.ring.Rep = evs.Incarnation(w.confs)
	for d := range w.daemons {
		if set&(1<<d) != 0 {
			next.ring.Seq = max(next.ring.Seq, w.daemons[d].number+1)
		}
	}
	for d := range w.daemons {
		if set&(1<<d) != 0 {
			dm := &w.daemons[d]
			dm.c, dm.pos, dm.previewed, dm.number = next, 0, 0, next.ring.Seq
			dm.queue = append(dm.queue, event{c: next})
		}
	}
	w.floors[next.ring] = w.token
	w.logf("daemons %05b form configuration %v", set, next.ring)
	return next
}

// leave ends c for the daemons of one transitional set: the same messages before the signal, and the same ones after
// it, where a message is missing only if its sender is outside the set.
func (w *world) leave(c *conf, t uint8) {
	top, k := 0, 0
	for d := range w.daemons {
		if t&(1<<d) != 0 {
			top, k = max(top, c.has[d]), max(k, w.daemons[d].pos)
		}
	}
	for d := range w.daemons {
		if t&(1<<d) != 0 {
			c.has[d] = top
			w.show(d)
		}
	}
	for k < top && c.stable(k) && w.r.IntN(8) > 0 {
		k++
	}
	var after []event
	hole := false
	for i := k; i < len(c.log); i++ {
		own := t&(1<<c.log[i].from) != 0
		if i >= top && !own && (hole || w.r.IntN(2) == 0) {
			if !hole {
				after = append(after, event{hole: true})
			}
			hole = true
			continue
		}
		if i >= top && !hole {
			top = i + 1
		}
		after = append(after, event{m: c.log[i]})
	}
	for d := range w.daemons {
		if t&(1<<d) == 0 {
			continue
		}
		c.has[d] = top
		w.show(d)
		dm := &w.daemons[d]
		for ; dm.pos < k; dm.pos++ {
			dm.queue = append(dm.queue, event{m: c.log[dm.pos]})
		}
		dm.queue = append(append(dm.queue, event{}), after...)
	}
}

// step lets a replica read one event.
func (w *world) step(d int) bool {
	dm := &w.daemons[d]
	if len(dm.queue) == 0 || w.bad != "" {
		return false
	}
	e := dm.queue[0]
	dm.queue = dm.queue[1:]
	var fx Effects
	switch m := dm.replica; {
	case e.c != nil:
		w.knows(d, e.c.ring)
		dm.reading, dm.read = e.c, 0
		if e.c.brought == nil {
			e.c.brought = map[int]update.Epoch{}
		}
		e.c.brought[d] = w.heldBy(m)
		var members []evs.ProcID
		for i, name := range w.names {
			if e.c.members&(1<<i) != 0 {
				members = append(members, evs.ProcID{Name: name, Inc: e.c.runs[i]})
			}
		}
		// There are fewer updates than microseconds: see data.New.
		m.HandleConfiguration(w.clock(d), regular(e.c.ring, members), w.confs<<16, &fx)
		m.directHolds = e.c.members&w.ordered == 0
	case e.hole:
		m.HandleHole()
	case e.m == nil:
		m.HandleSignal(&fx)
	default:
		if err := m.HandleMessage(w.clock(d), w.arrival(d, e.m), w.names[e.m.from], e.m.b, &fx); err != nil {
			w.fail("MESSAGE: %v", err)
		}
		dm.read++
		m.HandleDelivered(uint64(dm.read), &fx)
	}
	w.perform(d, &fx)
	return true
}

// update lets a client of daemon d send an update.
func (w *world) update(d int) {
	w.updates++
	w.send(d, update.AppendLeave(nil, update.Registration(w.updates)))
}

// save writes the memory of a replica to its disk.
func (w *world) save(d int) {
	dm := &w.daemons[d]
	change, mark := dm.replica.Since(dm.written)
	if change == nil {
		return
	}
	if dm.disk == nil {
		dm.disk = new(DurableState)
	}
	w.judgeChange(d, change)
	if err := dm.disk.Apply(change); err != nil {
		w.fail("DISK: %v", err)
		return
	}
	dm.written = mark
	w.backUp(d)
	if durable, _, _ := dm.replica.DurableState(); !dm.disk.follows(durable) {
		w.fail("DISK: daemon %s has written something else than its memory", w.names[d])
	}
	if w.durable[d] {
		var fx Effects
		dm.replica.HandleWritten(w.clock(d), mark.Version, mark.Length, &fx)
		w.perform(d, &fx)
	}
}

// follows reports whether mem, which is on disk, has the same contents as o. Its snapshot may replace entries that o
// has.
func (durable *DurableState) follows(o *DurableState) bool {
	if durable.Epoch != o.Epoch || durable.LastTerm != o.LastTerm || durable.Committed != o.Committed || durable.log.length != o.log.length || durable.log.base < o.log.base {
		return false
	}
	at := update.Position(0)
	if durable.snapshot != nil {
		at = durable.snapshot.At
	}
	if at != durable.log.base ||
		(at == o.log.base && at > 0 &&
			!bytes.Equal(slices.Concat(durable.snapshot.State...), slices.Concat(o.snapshot.State...))) {
		return false
	}
	for p := at; p < o.log.length; p++ {
		if !bytes.Equal(durable.log.at(p), o.log.at(p)) {
			return false
		}
	}
	later := func(lists []List) []List { // and the one before them, which still counts
		for len(lists) > 1 && lists[1].Since <= at {
			lists = lists[1:]
		}
		return lists
	}
	return slices.EqualFunc(later(durable.lists), later(o.lists), func(a, b List) bool { return a.Since == b.Since && slices.Equal(a.Voters, b.Voters) })
}

// crash ends daemon d, which starts again at once, alone, with what its disk has.
func (w *world) crash(d int) {
	dm := &w.daemons[d]
	number := dm.number
	if !w.durable[d] {
		number, dm.disk = 0, nil
	}
	w.restart(d, number)
}

func (w *world) restart(d int, number uint64) {
	dm := &w.daemons[d]
	w.confs++
	alone := &conf{ring: evs.RingID{Seq: number + 1, Rep: evs.Incarnation(w.confs)}, members: 1 << d}
	if dm.id == 0 && !w.named && w.r.IntN(4) == 0 {
		dm.id = uint64(2*d + 1) // it has got a state directory
	}
	w.runs[d] += maxDaemons
	alone.runs = slices.Clone(w.runs)
	*dm = daemon{id: dm.id, c: alone, number: number + 1, jump: dm.jump, queue: []event{{c: alone}}, disk: dm.disk}
	w.boot(d, dm.disk)
	w.logf("daemon %s restarts with %d entries", w.names[d], dm.replica.Len())
}

// stop ends a daemon in order: it leaves the ring, reads all that it had received, and saves its memory.
func (w *world) stop(d int) {
	w.regroup(1 << d)
	for w.step(d) {
	}
	w.save(d)
	w.restart(d, w.daemons[d].number)
	if !w.durable[d] {
		w.daemons[d].disk, w.daemons[d].written = nil, Mark{} // read and deleted
	}
}

// An other is the memory of a second daemon with the same name.
type other struct {
	id, number uint64
	run        uint64 // without a state directory, it is a process that was only cut off
	disk       *DurableState
}

// swap stops a daemon in order, and starts the other one of its name.
func (w *world) swap(d int) {
	w.regroup(1 << d)
	for w.step(d) {
	}
	w.save(d)
	dm, o := &w.daemons[d], &w.others[d]
	number := dm.number
	dm.id, dm.disk, dm.number, o.id, o.disk, o.number = o.id, o.disk, o.number, dm.id, dm.disk, dm.number
	w.pausedRun = o.run
	o.run = dm.replica.cfg.Run
	w.logf("another daemon takes the name %s", w.names[d])
	w.restart(d, max(number, dm.number)) // all daemons of a cluster learn its ring number
	w.pausedRun = 0
	if !w.durable[d] {
		w.daemons[d].disk, w.daemons[d].written = nil, Mark{}
	}
}

// turns lets two daemons of a name take turns, each with other daemons around it.
func (w *world) turns(d int) {
	all := uint8(1<<len(w.daemons) - 1)
	for range 2 + w.r.IntN(2) {
		w.swap(d)
		set := uint8(w.r.IntN(int(all)+1)) | 1<<d
		for _, set := range []uint8{set, all&^set | 1<<d} {
			c := w.regroup(set)
			w.settle(c, 3)
			w.update(d)
			w.settle(c, 1+w.r.IntN(3))
			if w.r.IntN(2) == 0 {
				w.swap(d)
			}
		}
	}
}

// settle lets all daemons of a configuration run for some rounds.
func (w *world) settle(c *conf, rounds int) {
	set := w.together(c)
	for range rounds {
		w.pass(w.moment())
		for range 2 {
			for d := range w.daemons {
				if set&(1<<d) != 0 {
					w.receive(d, 1000)
				}
			}
		}
		for d := range w.daemons {
			if set&(1<<d) == 0 {
				continue
			}
			most := 1000
			if w.late&(1<<d) != 0 {
				most = 0
			} else if w.r.IntN(4) == 0 {
				most = w.r.IntN(8)
			}
			for n := 0; n < most && w.step(d); n++ {
			}
			if w.durable[d] && w.slow&(1<<d) == 0 {
				w.save(d)
			}
			if most > 0 {
				w.receiveDirects(d)
			}
		}
	}
}

// An action is something that the adversary does, mostly with one daemon; the weight says how often.
type action struct {
	weight int
	do     func(w *world, d int)
}

var actions = slices.Concat(clientActions, daemonActions)

var daemonActions = []action{
	{8, func(w *world, d int) { // part of the system gets on
		if w.r.IntN(3) == 0 {
			w.late, w.slow = uint8(w.r.IntN(32)&w.r.IntN(32)), uint8(w.r.IntN(32)&w.r.IntN(32))
		}
		w.settle(w.daemons[d].c, 1+w.r.IntN(4))
	}},
	{8, func(w *world, d int) { w.receive(d, 1+w.r.IntN(6)) }},
	{10, func(w *world, d int) {
		for n := w.r.IntN(8); n >= 0 && w.step(d); n-- {
		}
	}},
	{3, func(w *world, d int) { w.save(d) }},
	{4, (*world).receiveDirects},
	{3, (*world).latest},
	{1, (*world).failDisk},
	{3, (*world).compact},
	{3, func(w *world, _ int) { w.cut() }},
	{1, func(w *world, d int) { w.part(d) }},
	{2, func(w *world, d int) { w.again(d, w.crash) }},
	{1, func(w *world, d int) { w.again(d, w.stop) }},
	{1, func(w *world, _ int) { w.outage() }},
	{1, (*world).hurry},
	{2, func(w *world, d int) {
		for range 1 + w.r.IntN(3) {
			w.reelect(d)
			if w.r.IntN(4) == 0 { // a later configuration orders it
				w.cut()
				w.again(w.r.IntN(len(w.daemons)), w.crash)
			}
			if w.r.IntN(2) == 0 {
				w.settle(w.daemons[d].c, 1)
			}
		}
	}},
}

// compact gives a replica the snapshot of its daemon's state.
func (w *world) compact(d int) {
	dm := &w.daemons[d]
	if dm.state != nil && dm.stateOf == dm.replica.epoch && dm.resets == dm.replica.Resets() {
		dm.replica.Compact(dm.stateOf, dm.state.Index(), dm.state.Snapshot())
	}
}

// reelect proposes other voters at daemon d.
func (w *world) reelect(d int) {
	var fx Effects
	m, name := w.daemons[d].replica, w.names[w.r.IntN(len(w.names))]
	if m.AddVoter(name, &fx) == nil || m.RemoveVoter(name, &fx) == nil {
		w.changes++
	}
	w.propose(d, &fx)
}

// hurry lets an operator change the voters several times while the disks of some hang. These daemons then crash, and
// meet without the others.
func (w *world) hurry(d int) {
	c := w.daemons[d].c
	w.settle(c, 2)
	set := w.together(c) & uint8(w.r.IntN(1<<len(w.daemons))) &^ (1 << d)
	w.late, w.slow = 0, set
	for range 2 + w.r.IntN(2) {
		w.reelect(d)
		w.settle(c, 1)
	}
	w.update(d)
	w.settle(c, 2)
	w.meet(set)
}

// run plays one schedule. Each draws its own taste for every action, so that some are wild and some nearly calm.
func run(seed uint64, verbose bool) *world { return newWorld(seed, verbose).play(actions) }

// play plays a random schedule of these actions, and of further ones that the seed chooses.
func (w *world) play(actions []action) (played *world) {
	played = w
	defer func() {
		if p := recover(); p != nil {
			w.fail("INVARIANT: %v\n%s", p, debug.Stack())
		}
	}()
	if w.named {
		actions = append([]action{{6, (*world).turns}}, actions...)
	}
	if w.r.IntN(3) == 0 {
		actions = append([]action{{2, (*world).disaster}}, actions...)
	}
	if w.r.IntN(2) == 0 {
		actions = append([]action{{3, (*world).damage}, {1, (*world).loseTail}, {1, (*world).withoutVolume}}, actions...)
	}
	if w.r.IntN(4) == 0 {
		actions = append([]action{{2, (*world).forgetLineage}}, actions...)
	}
	if w.leased {
		actions = append(leaseActions, actions...)
	}
	taste := make([]int, len(actions))
	sum := 0
	for i, a := range actions {
		if taste[i] = a.weight * [...]int{0, 1, 2, 4}[w.r.IntN(4)]; i == len(actions)-len(daemonActions) {
			taste[i] = max(taste[i], a.weight)
		}
		sum += taste[i]
	}
	if k := len(actions) - 1; w.r.IntN(4) == 0 { // changes of voters are rare, so some schedules have little else
		sum += 40 - taste[k]
		taste[k] = 40
	}
	for range 40 + w.r.IntN(80) {
		x, i := w.r.IntN(sum), 0
		for ; x >= taste[i]; i++ {
			x -= taste[i]
		}
		actions[i].do(w, w.r.IntN(len(w.daemons)))
		if w.bad != "" {
			return w
		}
	}
	if w.r.IntN(4) == 0 {
		w.heal()
	}
	return w
}

// cut puts some daemons, of one or two configurations, into a new one; the others notice nothing yet.
func (w *world) cut() {
	a, b := w.daemons[w.r.IntN(len(w.daemons))].c, w.daemons[w.r.IntN(len(w.daemons))].c
	set := w.together(a) | w.together(b)
	if w.r.IntN(2) == 0 {
		set &^= 1 << w.r.IntN(len(w.daemons)) // often: all but one
	} else {
		set &= uint8(w.r.IntN(1 << len(w.daemons)))
	}
	if set != 0 {
		w.regroup(set)
	}
}

// again restarts a daemon, which often meets only some of the others at first.
func (w *world) again(d int, restart func(int)) {
	restart(d)
	if w.r.IntN(2) == 0 {
		c := w.regroup(1<<d | uint8(w.r.IntN(1<<len(w.daemons))))
		w.settle(c, w.r.IntN(4))
		w.update(d)
		w.settle(c, w.r.IntN(4))
	}
}

// outage restarts several daemons at once, often those with slow disks.
func (w *world) outage() {
	set := uint8(w.r.IntN(1 << len(w.daemons)))
	if w.r.IntN(2) == 0 {
		set = w.slow & (1<<len(w.daemons) - 1)
	}
	w.meet(set)
}

// meet restarts the daemons of a set. They meet before they see the others.
func (w *world) meet(set uint8) {
	if set == 0 {
		return
	}
	for d := range w.daemons {
		if set&(1<<d) != 0 {
			w.crash(d)
		}
	}
	w.late, w.slow = 0, 0
	c := w.regroup(set)
	w.update(bits.TrailingZeros8(set))
	w.settle(c, w.r.IntN(4))
}

// part disconnects one daemon. Both sides continue, and only one of them notices. Then they meet again, perhaps without
// one.
func (w *world) part(one int) {
	c := w.daemons[one].c
	rest := w.together(c) &^ (1 << one)
	if rest == 0 {
		return
	}
	other := w.daemons[bits.TrailingZeros8(rest)].c
	if w.r.IntN(2) == 0 {
		w.regroup(1 << one)
	} else {
		w.latest(one)
		w.late = uint8(w.r.IntN(2)) << one
		w.settle(c, 1)
		other = w.regroup(rest)
		if w.leased { // they continue while the lease lasts
			w.settle(other, 3)
		}
	}
	for range w.r.IntN(6) {
		w.update(w.r.IntN(len(w.daemons)))
		w.settle(w.daemons[one].c, 1)
		w.settle(other, 1)
		w.late = 0
		w.wait()
		w.latest(one)
	}
	if w.r.IntN(2) == 0 {
		rest &= rest - 1
	}
	w.regroup(rest | 1<<one)
	for range 2 {
		w.settle(w.daemons[one].c, 2)
		w.update(w.r.IntN(len(w.daemons)))
	}
}

// heal ends all faults, but some daemons may stay away. If the others can know the data, every update commits.
func (w *world) heal() {
	all := uint8(1<<len(w.daemons) - 1)
	set := all &^ uint8(w.r.IntN(1<<len(w.daemons))&w.r.IntN(1<<len(w.daemons)))
	if set == 0 {
		return
	}
	w.late, w.slow = 0, 0
	for d := range w.daemons {
		w.reload(d)
	}
	c := w.regroup(set)
	var best choice.Report
	here, voting, sound := map[Voter]bool{}, map[Voter]bool{}, map[Voter]bool{}
	updates := false
	doubts := false
	chosen := update.Epoch(0)
	for d := range w.daemons {
		if set&(1<<d) == 0 {
			continue
		}
		for w.step(d) {
		}
	}
	stranded := w.stranded(c)
	for d := range w.daemons {
		if (set&^stranded)&(1<<d) == 0 {
			continue
		}
		m := w.daemons[d].replica
		e := m.ownReport()
		here[Voter{Name: w.names[d]}], updates = true, updates || !e.Blank
		doubts = doubts || e.Health == Doubtful
		if e.Epoch.IsRecovered() {
			chosen = max(chosen, e.Epoch)
		}
		if e.HasLog && e.Health != Damaged {
			byTerm := cmp.Or(cmp.Compare(e.Epoch, best.Epoch), e.LastTerm.Compare(best.LastTerm))
			if !best.HasLog || cmp.Or(byTerm, cmp.Compare(e.Length, best.Length)) > 0 {
				if e.Epoch != best.Epoch {
					clear(voting)
					clear(sound)
				}
				best = *e
			}
			if e.Epoch == best.Epoch {
				voting[Voter{Name: w.names[d], ID: e.ID}] = true
				if e.Health == Sound {
					sound[Voter{Name: w.names[d], ID: e.ID}] = true
				}
			}
		}
	}
	if w.hasRivals(set) {
		w.settleRivals(c)
		return
	}
	if chosen > best.Epoch {
		return // only a damaged daemon has the data that an operator has chosen
	}
	if doubts && seated(best.List.Voters, voting) < seats(best.List) {
		voting = sound
	}
	if seated(best.Previous.Voters, voting) < seats(best.Previous) { // DATA-6: the removed voter may have the only copy
		lacksRemoval := func(e *choice.Report) bool { return e.LastTerm != best.LastTerm || e.Length < best.List.Since }
		isUnproven := slices.ContainsFunc(w.daemons, func(dm daemon) bool { // a removal needs both remaining voters
			m := dm.replica
			return best.List.HasName(m.cfg.Me) && lacksRemoval(m.ownReport())
		})
		for d := range w.daemons {
			e := w.daemons[d].replica.ownReport()
			if doubts && e.Health == Doubtful && (isUnproven || lacksRemoval(e)) {
				delete(voting, Voter{Name: w.names[d], ID: e.ID})
			}
		}
	}
	if w.lacksWitness(set, &best, voting) {
		return // only an operator may continue without the voter that must write the addition
	}
	if stranded != 0 && seated(best.List.Voters, voting) < quorumOf(best.List) {
		w.settleStranded(c)
		return
	}
	var first, last []Voter
	for _, name := range w.voters {
		first = append(first, Voter{Name: name})
	}
	for _, v := range best.List.Voters {
		last = append(last, Voter{Name: v.Name})
	}
	listsDiffer := len(last) > 0 && !slices.Equal(first, last)
	cannotBootstrap := updates || 2*len(here) <= w.listed || seated(first, here) < len(first) || listsDiffer
	if seated(best.List.Voters, voting) < quorumOf(best.List) && cannotBootstrap {
		return // too many are away or have lost their memory: only an operator may continue
	}
	w.mustCommit(c)
}

// mustCommit requires that an update commits at all daemons of a configuration.
func (w *world) mustCommit(c *conf) {
	set := c.members
	w.update(bits.TrailingZeros8(set))
	newest := w.updates
	for range w.rounds(60) {
		w.pass(waitTime / 10)
		followsOtherData := w.recoveries > 0 || len(w.committed) > 1 // the read leases of that data must end
		// New data cannot know whether an absent daemon has a lease from earlier data.
		isNew := len(w.committed[w.daemons[bits.TrailingZeros8(set)].epoch]) == 0
		beginsWithoutDaemon := isNew && (w.beganWithoutDaemon || bits.OnesCount8(set) < len(w.daemons))
		if w.distant || followsOtherData || beginsWithoutDaemon {
			w.pass(data.MaxReadLease / 10)
		}
		// The owners of this model often apply beyond a checkpoint.
		waits := func(dm daemon) bool { return dm.replica.Donor.Checkpoint() != 0 || dm.replica.Download.nextAt != 0 }
		if slices.ContainsFunc(w.daemons, waits) {
			w.pass(max(checkpointTime, maxPause))
		}
		w.settle(c, 1)
		if w.bad != "" {
			return
		}
		done := true
		for d := range w.daemons {
			m := w.daemons[d].replica
			done = done && (set&(1<<d) == 0 || m.State() == StateStarted && m.Committed() == m.Len())
		}
		if done {
			order := w.committed[w.daemons[bits.TrailingZeros8(set)].epoch]
			if !slices.ContainsFunc(order, func(e []byte) bool {
				return e[0] == byte(kindUpdate) &&
					bytes.Equal(e[1:], update.AppendLeave(nil, update.Registration(newest)))
			}) {
				w.fail("LIVE: update %d is lost", newest)
			}
			w.healed = true
			return
		}
	}
	for d := range w.daemons {
		w.logf("%s: %v, %d of %d committed, %+v", w.names[d], w.daemons[d].replica.State(), w.daemons[d].replica.Committed(), w.daemons[d].replica.Len(), w.daemons[d].replica.ownReport())
	}
	w.fail("LIVE: all faults are over, and the replicas do not come to rest")
}

// eachSchedule plays a schedule for each seed. It repeats a failed one to get its trace.
func eachSchedule(t *testing.T, few, many uint64, play func(seed uint64, verbose bool) *world) {
	t.Helper()
	testseed.Each(t, few, many, func(seed uint64) string {
		bad := play(seed, false).bad
		if bad != "" {
			bad += "\n" + strings.Join(play(seed, true).trace, "\n")
		}
		return bad
	})
}

// With this seed, the data begins without a daemon, which arrives before the first commit.
func TestFirstCommitAfterLateDaemon(t *testing.T) {
	if w := run(1584, false); w.bad != "" {
		t.Error(w.bad)
	}
}

// TestModel plays random schedules.
func TestModel(t *testing.T) {
	committed, healed, changes, outcomes, recoveries, repairs, reads, pages := 0, 0, 0, 0, 0, 0, 0, 0
	directs, previews, indexes := 0, 0, 0
	few := testlong.Size[uint64](t, 200, 1000)
	for seed := range testseed.Of(t, few, 10_000) {
		w := run(seed, false)
		if w.bad != "" {
			for _, l := range run(seed, true).trace {
				t.Log(l)
			}
			t.Fatalf("seed %d: %s", seed, w.bad) // "RULE: error"
		}
		for _, order := range w.committed {
			committed += len(order)
		}
		changes += w.changes
		outcomes += w.outcomes
		recoveries += w.recoveries
		reads += w.answered
		repairs += w.repairs
		pages += w.seen
		directs, previews, indexes = directs+w.directs, previews+w.previews, indexes+w.indexes
		if w.healed {
			healed++
		}
	}
	t.Logf("%d entries committed, %d operations ended, %d schedules healed, %d changes of voters, %d recoveries, %d repairs, %d latest reads, %d pages", committed, outcomes, healed, changes, recoveries, repairs, reads, pages)
	t.Logf("%d direct packets, %d previews, %d read indexes", directs, previews, indexes)
	if testseed.Several() && min(directs, previews, indexes) == 0 {
		t.Error("the model did nothing outside the order")
	}
	if testseed.Several() && (reads == 0 || pages == 0 || outcomes == 0 || healed == 0 || changes == 0 || recoveries == 0 || repairs == 0) {
		t.Error("the model did nothing")
	}
}

// TestModelTurns plays schedules in which two processes of a name take turns, also without state directories.
func TestModelTurns(t *testing.T) {
	play := func(seed uint64, verbose bool) *world {
		return newWorldWith(seed, verbose, func(w *world) { w.named = true }).play(actions)
	}
	few := testlong.Size[uint64](t, 100, 600)
	eachSchedule(t, few, 30_000, play)
}
