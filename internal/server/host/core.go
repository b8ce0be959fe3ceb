// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/proto/order"
	"evensong/internal/proto/packet"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/listener"
	"evensong/internal/server/statedir"
	"evensong/internal/server/streams"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/shm"
)

// loop waits for events and moves bytes. All methods except wake belong to the goroutine that calls run.
type loop interface {
	run() error
	// release closes everything that run or the constructor opened and waits for goroutines. It may be called again.
	release()
	wake() // makes run read the mailbox; any goroutine may call it
	localAddr() netip.AddrPort
	pollStreams() error // reads core.ring itself from now on, as far as it can
	shell
}

// shell is the loop's interface for the core. Methods without a remark never call the machine: they queue.
type shell interface {
	Send([]packet.Send) // unchanged; core.send seals them first
	markOutput(id uint64)
	markResume(id uint64)
	markSuspect(id uint64)  // if the system can tell whether its host answers
	beginCloseOf(id uint64) // ends a session for the machine; may call the machine
	closeAll()              // the same for all sessions
	connections() int       // including closing ones
	passPage(id uint64)     // if the system can do that
	sharePage()             // creates core.page in memory for other processes, if the system can do that
	writeFirst()            // writes to clients that have output, if they are few; may call HandleWritten

	admitPipe(p *inproc.Pipe) (id uint64) // see clients.joinPipe; calls the machine
	bindProcess(node.Binding)             // if the loop has the handle of that process

	admitConn(net.Conn)                   // of a client at the port for daemons; calls the machine
	addListener(*listener.Listener) error // takes it over, also after an error
	closeListenersAt(port uint16)
}

// core owns the machine and has the common code of both loops. It belongs to the loop's goroutine.
type core struct {
	cfg      *Config
	m        Machine
	node     *node.Machine // m, without a test's wrapper
	fx       Effects
	shell    shell
	stats    *Stats
	notes    *notes
	stateDir *statedir.Dir
	disk     *dataDisk // nil: no state directory, or its data are too large
	needs    int64     // memory for these data
	isCopy   bool      // see replica.Config; set before the loop starts
	data     *applier
	page     *shm.Writer // nil: no program reads it
	mail     *mailbox
	quit     <-chan struct{}
	over     <-chan struct{} // closed once the loop has ended

	collector goruntime.Collector // see dataMemory
	tls       *tlsSide
	dog       *watchdog // set before the loop runs

	port        atomic.Pointer[streams.Port] // nil: none is open
	entrances   []streams.Entrance           // bound, but not served yet
	maxSessions atomic.Int64                 // see publishSessionLimit
	strayAt     time.Duration                // of the last line of noteStrayDaemon
	ring        *streams.Transport           // nil: the ring uses only UDP

	logins    logins
	logWrites node.CommitTimes // durations of the writes that append to the log on disk

	start time.Time
	now   time.Duration // of the current turn

	sealing sealing
	history recorder
	pings   pings
	stall   atomic.Int64 // the longest time without processor time that is not logged

	closes []Close // for settle

	sends       []packet.Send // no daemon waits for these, so clients get their output first
	repeats     repeats
	undelivered int  // bytes of datagrams since the last deliver
	busy        bool // the loop hardly sleeps

	refused, noRoom, overflow trouble // with datagrams
	runsRefused               bool    // the log has the refusal of runs of datagrams

	draining bool          // no new clients
	closing  chan struct{} // closed with draining or leaving
	drained  bool          // the daemon leaves at the end of a drain
	leaving  bool
	needed   bool          // dataNeeded checks again soon,
	lastNeed time.Duration // at the latest until then; zero: it has not waited yet
	stopped  bool          // the machine has sent its last messages
	leaveEnd time.Duration // limit of an orderly exit
	farewell time.Duration // end of the time for clients to read their last bytes; zero before the machine has stopped

	ownPage    ownPage
	endedCalls int  // calls of etcd's clients that have ended since the loop has slept
	wrotePipe  bool // the loop has written to a pipe since it has slept
	work       workMeter
	slow       slowStreak
}

// tick reads the clock.
func (c *core) tick() { c.now = time.Since(c.start) }

// perform performs the effects of the last input, and then the deliveries.
func (c *core) perform() {
	c.performOne()
	c.deliver()
}

// undeliveredMost bounds the bytes of datagrams before a call of Deliver: 32 packets of the usual length, which stay in
// the processor's caches.
const undeliveredMost = 48 << 10

// deliver makes the machine deliver messages until none are left.
func (c *core) deliver() {
	c.sendRepeats()
	c.undelivered = 0
	for c.m.Deliver(c.now, &c.fx) || c.data.applyInLoop() {
		c.performOne()
	}
	if len(c.sends) > 0 {
		c.shell.writeFirst()
		c.sendAll()
	}
}

// sendAll sends the postponed datagrams.
func (c *core) sendAll() {
	if len(c.sends) > 0 {
		c.sendRepeats()
		c.send(c.sends)
		clear(c.sends)
		c.sends = c.sends[:0]
	}
}

// performOne performs the effects of the last input. It calls no input itself.
func (c *core) performOne() {
	fx := &c.fx
	if c.page != nil { // before other daemons learn what this one has received
		c.page.Show(shm.Values(fx.Page), fx.Slots)
	}
	c.ownPage.show(fx.Page)
	sends := c.collectRepeats(fx.Sends)
	c.sends = append(c.sends, sends...)
	if slices.ContainsFunc(sends, func(s packet.Send) bool { return !s.Calm }) {
		c.sendAll()
	}
	for _, id := range fx.Outputs {
		c.shell.markOutput(id)
	}
	for _, id := range fx.Resumes {
		c.shell.markResume(id)
	}
	for _, id := range fx.Suspects {
		c.shell.markSuspect(id)
	}
	for _, id := range fx.Pages {
		c.shell.passPage(id)
	}
	for _, b := range fx.Bindings {
		c.shell.bindProcess(b)
	}
	for _, l := range fx.Logins {
		c.checkLogin(l)
	}
	for i := range fx.Closes {
		c.logins.cancel(fx.Closes[i].Session)
	}
	c.closes = append(c.closes, fx.Closes...)
	for _, s := range fx.Stores {
		if c.stateDir == nil {
			// The machine knows that there is no stable storage, so this is a bug of its owner.
			panic("a store without a state directory")
		}
		c.stateDir.StoreRing(s.ID, s.RingSeq)
	}
	if fx.KnownVoters != nil && c.stateDir != nil {
		c.stateDir.StoreVoters(fx.KnownVoters)
	}
	if len(fx.Data) > 0 {
		c.data.put(fx.Data)
	}
	c.followPace()
	if len(fx.Notes) > 0 {
		before := c.history.recorded
		if c.history.changes(c.node); c.history.recorded != before && c.cfg.Changed != nil {
			c.cfg.Changed()
		}
	}
	for i := range fx.Notes {
		n := &fx.Notes[i]
		if n.Topic != 0 {
			c.history.note(c.now, n)
		}
		c.noteOf(n)
	}
	for i := range fx.Replies {
		c.cfg.Replies(&fx.Replies[i])
	}
	c.endedCalls += len(fx.Calls)
	for _, call := range fx.Calls {
		call.Owner.(func())()
	}
	for i := range fx.Admin {
		if c.cfg.Messages != nil {
			c.cfg.Messages(fx.Admin[i])
		}
	}
	if c.disk != nil {
		c.disk.perform(fx)
	}
	c.stopped = c.stopped || fx.Stopped
	fx.Reset()
	c.data.readClock()
}

// followPace gives the watchdog the token timeout in force, and records overload and cut links.
func (c *core) followPace() {
	timeout, starved := c.node.Pace(c.now)
	if limit := int64(timeout / 2); limit != c.stall.Load() {
		c.stall.Store(limit)
	}
	c.history.overload(starved)
	c.history.cuts(c.node.Reach())
}

func (c *core) note(level slog.Level, text string, attrs ...slog.Attr) {
	c.notes.note(c.now, level, text, attrs...)
}

// noteOf logs a note of the machine.
func (c *core) noteOf(n *evs.Note) {
	if n.Level == 0 {
		panic("a note without a level: " + n.Text)
	}
	level := [...]slog.Level{evs.Debug: slog.LevelDebug, evs.Info: slog.LevelInfo, evs.Warn: slog.LevelWarn, evs.Error: slog.LevelError}[n.Level]
	if !c.notes.enabled(c.now, level) {
		return // before the attributes are built
	}
	text := n.Text
	attrs := make([]slog.Attr, 0, len(n.Attrs))
	for _, a := range n.Attrs {
		if facts, ok := a.Value.([]byte); ok && a.Key == order.FactsKey {
			if c.cfg.Differences == nil {
				continue
			}
			d := c.cfg.Differences(facts, c.known())
			if len(d) == 0 {
				return // another form of the same address
			}
			differences := strings.Join(d, "; ")
			if api.DiffersInOrder(differences) {
				text = "a daemon uses a different configuration file; " + api.OrderAdvice
			}
			a = evs.Attr{Key: "difference", Value: differences}
		}
		attrs = append(attrs, slog.Any(a.Key, a.Value))
	}
	c.note(level, text, attrs...)
}

// known returns the names of the other daemons within reach.
func (c *core) known() (names []string) {
	for _, p := range c.node.Peers(c.now) {
		names = append(names, p.Name)
	}
	return names
}

// watchDrops logs datagrams that could not be sent. The protocol repairs the loss, but an operator may have caused it.
func (c *core) watchDrops() {
	t := c.stats.Transport
	if begins := c.watch(&c.refused, t.DropsError.Load(), t.DatagramsOut.Load(), "the operating system is sending datagrams again"); begins {
		c.trouble(false, "the operating system is refusing to send datagrams; check the network of this machine. The daemon will log when this ends", slog.Any("reason", t.LastError()))
	}
	if begins := c.watch(&c.noRoom, t.DropsFull.Load(), t.DatagramsOut.Load(), "the send buffer has space again"); begins {
		c.trouble(false, "dropping datagrams, because the send buffer is full; the daemon will log when this ends",
			slog.String("reason", c.whyFull()))
	}
	if begins := c.watch(&c.overflow, t.DropsReceive.Load(), t.DatagramsIn.Load(), "the receive buffer has space again"); begins {
		receive, _ := c.buffers()
		c.trouble(false, "losing datagrams, because the receive buffer is full; other daemons retransmit them. The daemon will log when this ends", slog.String("reason", bufferText(receive)))
	}
	if !c.runsRefused && t.RunsRefused.Load() > 0 {
		c.runsRefused = true // once, because it depends on a route and affects only the speed
		c.note(slog.LevelInfo, "the operating system refuses segmentation offload; the daemon sends single datagrams, which takes more CPU time", slog.Any("reason", t.LastRefusal()))
	}
}

// watch reports whether a trouble begins, and logs over when it ends.
func (c *core) watch(x *trouble, count, works uint64, over string) (begins bool) {
	begins, ends := x.look(c.now, count, works)
	if ends {
		c.trouble(true, over, slog.Uint64("datagrams", x.size()), slog.Duration("for", x.span()))
	}
	return begins
}

// trouble logs and records that datagrams are lost, or that this has ended.
func (c *core) trouble(over bool, text string, attrs ...slog.Attr) {
	level := slog.LevelWarn
	if over {
		level = slog.LevelInfo
	}
	c.note(level, text, attrs...)
	c.history.trouble(over, text, attrs...)
}

// leave begins the orderly exit.
func (c *core) leave() {
	if c.leaving || c.dataNeeded() {
		return
	}
	c.leaving = true
	c.turnAway()
	c.leaveEnd = c.now + leaveTime + c.cfg.Slack
	c.m.Leave(c.now, &c.fx)
	c.perform()
}

// turnAway tells the port for etcd's clients to send them to other daemons.
func (c *core) turnAway() {
	select {
	case <-c.closing:
	default:
		close(c.closing)
	}
}

// begin starts the machine.
func (c *core) begin() {
	c.tick()
	c.m.Start(c.now, &c.fx)
	c.perform()
}

// isOver reports whether the loop must end, and the error that ends it. Both loops call it before they wait.
func (c *core) isOver() (over bool, err error) {
	if c.stopped && c.leaving && c.farewell == 0 {
		c.farewell = c.now + farewellTime + c.cfg.Slack
		c.shell.closeAll()
	}
	switch {
	case !c.leaving:
	case c.stopped && (c.now >= c.farewell || (c.shell.connections() == 0 && !c.disk.awaitsSnapshot())):
		return true, nil
	case !c.stopped && c.now >= c.leaveEnd:
		return true, ErrLeaveTimeout
	}
	select {
	case <-c.quit:
		return true, nil
	default:
		return false, nil
	}
}

// beginCloses ends the sessions that the machine has closed.
func (c *core) beginCloses() {
	closes := c.closes
	c.closes = nil
	for _, cl := range closes {
		c.shell.beginCloseOf(cl.Session)
	}
}

// timers runs the machine's timers if they are due. The loops call it in each turn.
func (c *core) timers() {
	c.noteWork()
	if d := c.m.Deadline(); d != 0 && d <= c.now && !c.stopped {
		c.m.Advance(c.now, &c.fx)
		c.perform()
	}
}

// forever is a time that never comes.
const forever = time.Duration(1<<63 - 1)

// next returns the time at which the loop must continue without an event; forever: never.
func (c *core) next() time.Duration {
	if c.farewell != 0 {
		return c.farewell
	}
	d := c.m.Deadline()
	if d == 0 {
		d = forever
	}
	if c.leaving {
		d = min(d, c.leaveEnd)
	}
	return d
}
