// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/proto/ring"
	"evensong/internal/proto/session"
	"evensong/internal/sim/virtual"
)

// Cluster is the name of every simulated cluster.
const Cluster = "sim"

// socketBytes bounds the datagrams that wait for a paused daemon; more are dropped, as a kernel does.
const socketBytes = 208 << 10

// errDisk is the result of a failing store.
var errDisk = errors.New("simulated disk failure")

// host is a machine with at most one daemon on it. It does the work of package host for a real daemon.
type host struct {
	process

	w       *World
	i       int
	name    string
	node    machine // nil: no daemon runs
	me      evs.ProcID
	life    int           // counts starts
	born    time.Duration // start of this life
	mumbles time.Duration // until then all its packets are late
	paused  bool
	held    bool          // a check has paused it, so the end of an earlier pause does not resume it
	leaves  bool          // it got the signal to leave while it was paused
	hangs   time.Duration // it pauses for so long after its next packets, before it delivers any message
	page    *shown        // of this life
	rate    int64         // its clock is faster than the time of the world, in per mille
	busy    bool          // it delivers messages a moment later, perhaps after more datagrams
	conf    []evs.ProcID  // members of the last regular configuration
	confID  evs.RingID
	count   int // regular configurations installed in this life

	unservedAt time.Duration // when the daemon last refused all clients, because it was out of every ring; zero: never

	// The disk survives crashes if there is one.
	stable     bool
	storeAhead int // see membership.Config
	disk       uint64
	known      membership.KnownVoters
	data       dataDisk
	writes     []write
	diskDelay  time.Duration
	diskFails  bool

	diskHangsUntil time.Duration // no write of the data ends before this time

	// file is the daemon's configuration file. A script or fault may change it while the daemon runs.
	file   file
	unread bool // it changed while the process did not run

	// limits of this host's daemon, from the schedule; zero values are the defaults.
	sessionBytes int
	slow         slowLimits
	size         memorySize
	inputBytes   int
	groups       groups.Config // with the bounds for steps of its work on groups
	learns       bool          // its groups.State is Learning
	accelerated  bool
	voters       []string      // of its file: see World.vote
	dataVoters   []string      // of its file; nil: those of the world
	member       *member       // nil: the daemon has a file
	guest        bool          // a stranger: see strangers.go
	twinned      bool          // there was a second daemon of its name
	rules        *access.Rules // nil: clients may do everything
	isReleased   bool          // its last daemon runs the previous release
	isOlder      bool          // its daemons announce a level that the others refuse

	room         *buf.Buffer // of the present run of datagrams, or nil
	waiting      []*datagram // while paused, or without processor time
	waitingBytes int
	waitingDone  []uint64 // stores that ended while paused
	waitingWork  []func() // work of other goroutines that became due while paused
	applier      applier
	conns        []*conn
	byID         map[uint64]*conn

	timerAt time.Duration // earliest evTimer in the queue; zero: none
	fx      node.Effects
	later   []later // datagrams delayed until output for clients was written
	outputs []uint64
	closes  []node.Close
	vec     [][]byte

	adjust func(*node.Config) // a schedule's last change to the configuration; may be nil
}

// file is the part of a configuration that changes while daemons run.
type file struct {
	edited bool
	ring   ring.Config // if edited
	listed []string    // names of the daemons; nil: all are accepted
	rank   int         // if not zero, one more than the daemon's rank, from its next start on
}

// slowLimits are the limits for clients that read too slowly; zero values are the defaults.
type slowLimits struct {
	policy               session.Policy
	budget, hard, memory int
	stall, wait          time.Duration
}

// write is a store under way.
type write struct{ id, seq uint64 }

// doing is the daemon's present activity, for counts of faults.
func (h *host) doing() string {
	switch {
	case h.node == nil:
		return "down"
	case h.node.State() == membership.StateOperational && h.node.Exchanging():
		return "group state exchange"
	}
	return h.node.State().String()
}

func (w *World) addHost(name string, stable bool) *host {
	h := &host{w: w, i: len(w.hosts), name: name, stable: stable, diskDelay: 200 * time.Microsecond, accelerated: true}
	w.hosts = append(w.hosts, h)
	return h
}

// clock returns the time of this host's daemon: since its start, never zero.
func (h *host) clock() time.Duration { return h.since(h.born) }

// since returns the time of an incarnation of the daemon that began at a moment.
func (h *host) since(born time.Duration) time.Duration {
	return (h.w.now-born)*time.Duration(1000+h.rate)/1000 + 1
}

// when returns the first moment at which the clock shows d.
func (h *host) when(d time.Duration) time.Duration {
	rate := time.Duration(1000 + h.rate)
	return h.born + ((d-1)*1000+rate-1)/rate
}

// start starts a new incarnation.
func (h *host) start() {
	w := h.w
	h.life++
	h.born, h.paused, h.busy, h.timerAt, h.count = w.now, false, false, 0, 0
	rank := h.i
	if h.file.rank > 0 {
		rank = h.file.rank - 1
	}
	if h.member != nil {
		rank = 0 // only a file orders the daemons
	}
	h.me = evs.ProcID{Rank: uint16(rank), Name: h.name, Inc: evs.Incarnation(w.rnd.Uint64())}
	h.byID, h.conns, h.writes, h.conf = map[uint64]*conn{}, nil, nil, nil
	h.chooseRelease()
	if h.disk == 0 { // the disk is new, or wiped
		h.known = membership.KnownVoters{}
	}
	cfg := h.config()
	h.openData(&cfg)
	n, err := h.newMachine(cfg, rand.New(rand.NewPCG(w.rnd.Uint64(), w.rnd.Uint64())), h.clock())
	if err != nil {
		panic("sim: a daemon's configuration is wrong: " + err.Error())
	}
	h.node, h.page = n, &shown{h: h, born: h.born}
	h.watchData()
	h.applier, h.waitingWork = newApplier(w.lags), nil
	h.fx.Reset()
	n.Start(h.clock(), &h.fx)
	h.perform()
}

// ensureRunning starts the daemons of those hosts that have none.
func ensureRunning(hosts ...*host) {
	for _, h := range hosts {
		if h.node == nil {
			h.start()
		}
	}
}

// config returns the daemon's configuration, for its start and for a reload.
func (h *host) config() node.Config {
	w := h.w
	cfg := node.Config{
		Me: h.me, Cluster: Cluster, Listed: h.file.listed, Voters: h.voters, Accelerated: h.accelerated, Ring: w.ring, Stable: h.stable,
		SessionBytes: h.sessionBytes, InputBytes: h.inputBytes, Groups: h.groups, Trace: true,
	}
	for i, o := range w.hosts {
		if h.file.listed == nil || slices.Contains(h.file.listed, o.name) {
			cfg.Peers = append(cfg.Peers, virtual.Address(i))
		}
	}
	cfg.OwnPeer = virtual.Address(h.i)
	if h.slow.budget > 0 {
		cfg.SlowPolicy, cfg.SessionBytes, cfg.SessionHardBytes = h.slow.policy, h.slow.budget, h.slow.hard
		cfg.QueueMemory, cfg.SessionStall, cfg.SessionWait = h.slow.memory, h.slow.stall, h.slow.wait
	}
	if h.file.edited {
		cfg.Ring = h.file.ring
	}
	if s := w.net.segments; s != nil {
		cfg.Ring.Group = s.of[h.i]
	}
	if h.stable {
		cfg.StoredRingSeq = h.disk
		cfg.KnownVoters = h.known
	}
	cfg.Membership.StoreAhead = h.storeAhead
	if h.isOlder {
		cfg.Membership.Level = evs.LowestLevel - 1
	}
	cfg.DataID, cfg.DataVoters, cfg.DataLog, cfg.Started = uint64(h.i+1), w.voters, w.dataLog, uint64(h.born/time.Microsecond)
	cfg.DataPart = w.dataPart
	cfg.Memory = h.size.memory << 20
	cfg.NewCluster = w.isDemo && h.life == 1
	if h.dataVoters != nil {
		cfg.DataVoters = h.dataVoters
	}
	cfg.Session.Rules = h.rules
	cfg.Membership.RollCall = w.rollCall
	cfg.Membership.Placed = w.placed && !h.guest
	if h.member != nil {
		h.member.configure(&cfg)
	}
	if h.adjust != nil {
		h.adjust(&cfg)
	}
	return cfg
}

// editableFile returns the daemon's file with its settings of the ring, for a call of edit.
func (h *host) editableFile() file {
	if h.file.edited {
		return h.file
	}
	return file{edited: true, ring: h.w.ring, listed: h.file.listed}
}

// edit changes the daemon's file. A running daemon reads it as its next input, because a trap may call edit in the
// middle of one.
func (h *host) edit(f file) {
	h.file = f
	h.w.after(0, h.reload)
}

// vote changes the voters in the daemon's file.
func (h *host) vote(voters []string) {
	h.voters = voters
	h.w.after(0, h.reload)
}

func (h *host) reload() {
	if h.waits() {
		h.enqueue(h.reload)
		return
	}
	h.deliver()
	h.unread = h.node != nil && h.paused
	if h.node == nil || h.paused || h.w.failure != nil {
		return
	}
	if err := h.node.Reconfigure(h.clock(), h.config(), &h.fx); err != nil {
		panic("sim: a daemon refuses its new configuration: " + err.Error())
	}
	h.perform()
}

// crash ends the daemon without a good-bye. Its unfinished writes may or may not be on the disk.
func (h *host) crash() {
	if h.node == nil {
		return
	}
	w := h.w
	w.record(&evs.Trace{Kind: evs.TraceFail, Proc: h.me})
	for _, wr := range h.writes {
		if h.diskFails || w.chance(0.5) {
			break
		}
		h.disk = max(h.disk, wr.seq)
	}
	h.crashData()
	h.end(true)
}

// end removes the daemon and closes its connections. reset says that their content may be lost.
func (h *host) end(reset bool) {
	h.countSlow()
	h.leaveRoom()
	h.node, h.leaves = nil, false
	for _, d := range h.waiting {
		h.w.net.release(d)
	}
	h.waiting, h.waitingBytes, h.waitingDone, h.writes, h.timerAt = nil, 0, nil, nil, 0
	for _, job := range h.jobs {
		h.w.after(0, job)
	}
	h.jobs = nil
	for _, c := range h.conns {
		if reset && len(c.toClient) > 0 && h.w.chance(0.5) {
			c.toClient = c.toClient[:h.w.rnd.IntN(len(c.toClient)+1)]
		}
		c.daemonGone("daemon gone")
	}
	h.conns, h.byID, h.outputs, h.closes = nil, nil, h.outputs[:0], h.closes[:0]
}

// countSlow adds the counts of slow clients of a daemon that is about to end.
func (h *host) countSlow() {
	if h.node == nil || h.slow.budget == 0 {
		return
	}
	st := h.node.Stats()
	steps := h.w.stats.Steps
	steps["readers over their budgets"] += int(st.Pressure.Overs)
	steps["messages left out"] += int(st.Pressure.Dropped)
	steps["waits for a reader"] += int(st.Pressure.Waits)
	for _, why := range []session.Reason{session.ReasonStalled, session.ReasonWaited, session.ReasonSlowBytes, session.ReasonCrowded} {
		steps["closed: "+why.String()] += int(st.Closed[why])
	}
}

// pause stops the daemon's process; resume lets it continue. The daemon then gets the waiting inputs in this order:
// datagrams, completed stores, clients, timers.
func (h *host) pause() { h.paused = h.node != nil }

func (h *host) resume() {
	if h.node == nil || !h.paused {
		return
	}
	h.paused = false
	var queue []*datagram
	if h.cpu == nil { // otherwise they wait for processor time
		queue, h.waiting, h.waitingBytes = h.waiting, nil, 0
	}
	for i, d := range queue {
		if h.node == nil || h.paused || h.w.failure != nil {
			for _, rest := range queue[i:] {
				h.w.net.release(rest)
			}
			return
		}
		h.datagram(d)
	}
	done := h.waitingDone
	h.waitingDone = nil
	if h.unread {
		h.reload()
	}
	for _, n := range done {
		h.stored(h.life, n)
	}
	for _, do := range h.waitingWork {
		h.soon(0, do)
	}
	h.waitingWork = nil
	for _, c := range slices.Clone(h.conns) {
		c.wake()
	}
	if h.leaves {
		h.leave()
	}
	if h.node != nil {
		h.timer(0)
	}
}

// arrive takes a datagram from the network.
func (h *host) arrive(d *datagram) {
	switch {
	case h.node == nil:
		h.w.refuse(int(d.from), h.i)
		h.w.net.release(d)
	case h.paused, h.waits():
		if h.waitingBytes+len(d.buf) > max(h.socket, socketBytes) {
			if !h.paused {
				h.w.stats.Steps[overflowed]++
			}
			h.w.net.lost++
			h.w.net.release(d)
			return
		}
		h.waiting = append(h.waiting, d)
		h.waitingBytes += len(d.buf)
		if !h.paused {
			h.wake()
		}
	default:
		h.datagram(d)
	}
}

func (h *host) datagram(d *datagram) {
	h.w.named(h, d)
	b, room := h.lend(d.buf)
	h.node.HandleDatagram(h.clock(), d.source(), b, room, &h.fx)
	if room != nil && h.w.lending.IntN(2) == 0 {
		h.leaveRoom()
	}
	h.w.net.release(d)
	hangs := h.hangs > 0 && len(h.fx.Sends) > 0
	if h.w.chance(0.2) || hangs {
		h.busy = true
		h.w.events.Push(h.w.now+h.w.between(0, 60*time.Microsecond), event{kind: evDeliver, a: int32(h.i)})
	}
	h.perform()
	if hangs {
		h.pause()
		h.w.after(h.hangs, h.resume)
		h.hangs = 0
	}
}

// deliver has a busy daemon deliver messages. Every input but a datagram comes after that.
func (h *host) deliver() {
	if h.busy && !h.paused && h.node != nil && !h.waits() {
		h.busy = false
		h.perform()
	}
}

// timer lets the node handle due timers. at is the time of the event; zero: check in any case.
func (h *host) timer(at time.Duration) {
	h.deliver()
	if h.node == nil || at != 0 && at != h.timerAt {
		return
	}
	h.timerAt = 0
	if h.paused {
		return
	}
	if h.waits() {
		h.wake()
		return
	}
	if d := h.node.Deadline(); d != 0 && d <= h.clock() {
		h.node.Advance(h.clock(), &h.fx)
		h.perform()
		return
	}
	h.arm()
}

// Counts in the summary about daemons with many groups.
const (
	slicedWork    = "slices of work on groups"
	learnedTables = "group tables learned"
)

// arm schedules an event for the node's next deadline.
func (h *host) arm() {
	d := h.node.Deadline()
	if d == 0 {
		return
	}
	at := max(h.when(d), h.w.now)
	if h.node.More() {
		h.w.stats.Steps[slicedWork]++
		at += time.Duration(h.w.tables.Int64N(int64(100 * time.Microsecond))) // datagrams may come first
	}
	if h.timerAt == 0 || at < h.timerAt {
		h.timerAt = at
		h.w.events.Push(at, event{kind: evTimer, a: int32(h.i)})
	}
}

// stored ends a store of an incarnation of the daemon.
func (h *host) stored(life int, id uint64) {
	if h.waits() {
		h.enqueue(func() { h.stored(life, id) })
		return
	}
	h.deliver()
	if h.node == nil || life != h.life {
		return
	}
	if h.paused {
		h.waitingDone = append(h.waitingDone, id)
		return
	}
	k := slices.IndexFunc(h.writes, func(wr write) bool { return wr.id == id })
	var err error
	if h.diskFails {
		err = errDisk
	} else {
		h.disk = max(h.disk, h.writes[k].seq)
	}
	h.writes = slices.Delete(h.writes, k, k+1)
	h.node.HandleStored(h.clock(), id, err, &h.fx)
	h.perform()
}

// leave begins an orderly leave. A paused process gets the signal when it continues.
func (h *host) leave() {
	if h.waits() {
		h.soon(0, h.leave)
		return
	}
	h.deliver()
	h.leaves = h.node != nil && h.paused
	if h.node == nil || h.paused {
		return
	}
	h.node.Leave(h.clock(), &h.fx)
	h.perform()
}

// ringDefaults are the timers of a world.
func ringDefaults(tokenTimeout time.Duration) ring.Config {
	// Visits are short here, and the interesting ones send packets after the token.
	return ring.Config{TokenTimeout: tokenTimeout, WholeVisit: 1}.WithDefaults()
}
