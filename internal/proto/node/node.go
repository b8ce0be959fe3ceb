// SPDX-License-Identifier: Apache-2.0

// Package node is a whole daemon as one machine. Datagrams, client bytes and time go in; datagrams, client bytes and
// notes come out. It connects the layers and handles what concerns several of them:
//
//	clients -> session -> node -> order -> network      requests become ordered messages
//	network -> order -> groups -> node -> clients       ordered messages become deliveries
//
// The node itself decides which private names are free. It limits the input in progress of a session (back-pressure
// towards senders), and the output for a session that does not read (GRP-16). A delivery for many local members is
// encoded at most once in each client protocol; their queues share the bytes.
//
//	clients.go      sessions: requests down, deliveries up    native.go, access.go, pressure.go: their special cases
//	daemons.go      listeners of other daemons, in ordered messages of the node
//	data.go         the way of an update, and a guide to the files data_*.go
//	admin.go        messages between the admin planes of daemons
//	reconfigure.go  a new configuration file at run time      status.go, status_sessions.go: status for operators
//
// The node passes the events of a layer upwards before it calls the layer again. So layers never see each other's
// events out of order (P-30).
package node

import (
	"cmp"
	"container/heap"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/order"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/ring"
	"evensong/internal/proto/session"
	"evensong/internal/proto/shares"
	"evensong/internal/proto/slots"
)

// Config is everything a daemon's protocols need to know. Zero fields mean their defaults.
type Config struct {
	Me          evs.ProcID
	Cluster     string           // name of the cluster; daemons of other clusters are not heard
	Peers       []netip.AddrPort // addresses of the other daemons; the own one may be among them
	Listed      []string         // names of the daemons of the cluster; nil: every daemon belongs to it
	Daemons     []string         // names of the daemons that should be there: see membership.Config
	Voters      []string         // daemons whose majority makes a configuration primary: see membership.Config
	Accelerated bool             // run the accelerated ring when this daemon forms it
	Ring        ring.Config
	// Me, Peers, Listed, Daemons, Voters, TokenTimeout, Accelerated, StoredRingSeq, Stable and Facts come from here and
	// from Ring.
	Membership    membership.Config
	Stable        bool           // ring sequence numbers go to stable storage: Effects.Stores are answered (EVS-8)
	StoredRingSeq uint64         // the number found there
	Facts         []byte         // what to tell others about the configuration
	Session       session.Config // Daemon is taken from Me
	Groups        groups.Config  // Me is taken from here
	MaxSessions   int            // clients served at once; default 20000
	InputBytes    int            // bytes of one client that may wait for the token; default 256 KiB
	LeaveTime     time.Duration  // see order.Config
	// MessageBytes bounds the data of one message in the Evensong protocol: default 16 MiB, at most 64 MiB and half of
	// QueueMemory.
	MessageBytes int
	Program      string   // program and version, for clients of the Evensong protocol
	Listeners    []string // where clients can connect, for clients of other daemons; see SetListeners
	Trace        bool     // write Effects.Trace
	Started      uint64   // wall clock when the machine's time was zero, in microseconds
	// LongNames are pairs of a daemon's short name and its long name. Texts for clients have the long one.
	LongNames []string
	// Reword, if not nil, adapts the advice in DataStatus to the way in which the daemon is operated. It must be pure.
	Reword func(string) string

	// Replicated data (data.go).
	DataID           uint64                // see replica.Config
	DataVoters       []string              // daemons that vote when the data begins
	ListedVoters     []string              // the list from which DataVoters derives; see DifferingVoters
	EtcdPort         bool                  // the daemon has a port for etcd's clients
	DataDurable      bool                  // see replica.Config
	DataLimit        uint64                // bytes of all data, for the log; zero: no setting
	DataDurableState *replica.DurableState // the replica's state when the daemon stopped
	Disk             *persist.Config       // the disk that has this state; nil: the data has none
	DataLog          int                   // bytes of entries that the log keeps at least; zero: a useful value
	DataPart         int                   // see replica.Config.PartBytes
	NewCluster       bool                  // see replica.Config
	DataNeeds        int64                 // memory for the data on disk, which the owner has not loaded; zero: it has loaded them
	Memory           int64                 // bytes that the daemon may use: see package shares

	// Clients that read more slowly than they are sent to: see pressure.go for what happens at each bound.
	SlowPolicy       session.Policy // while a session is over its budget
	SessionBytes     int            // the budget: bytes that may wait for a client; default 8 MiB
	SessionHardBytes int            // bytes at which it is closed, progress or not; default 8 budgets
	SessionQueue     int            // messages at which it is closed; zero: only bytes count
	SessionStall     time.Duration  // over its budget, it is closed after this time without progress; default 10s
	SessionWait      time.Duration  // under PolicyBlock it is closed after this time over its budget; default 10s
	QueueMemory      int            // bytes that may wait for all clients, shared ones once; default shares.Queues
	InputMemory      int            // bytes of all clients that may wait for the token; default shares.Input
	UnfinishedMemory int            // bytes of all clients' incomplete messages; default shares.Unfinished
}

// WithDefaults returns c with the defaults of New in its zero fields.
func (c Config) WithDefaults() Config {
	def := func(v *int, d int) {
		if *v == 0 {
			*v = d
		}
	}
	def(&c.MaxSessions, 20000)
	def(&c.InputBytes, 256<<10)
	def(&c.SessionBytes, session.DefaultQueueBytes)
	def(&c.SessionHardBytes, session.HardFactor*c.SessionBytes)
	def(&c.QueueMemory, shares.Queues.Int(c.Memory))
	def(&c.InputMemory, shares.Input.Int(c.Memory))
	def(&c.UnfinishedMemory, shares.Unfinished.Int(c.Memory))
	c.SessionStall = cmp.Or(c.SessionStall, DefaultSessionStall)
	c.SessionWait = cmp.Or(c.SessionWait, DefaultSessionWait)
	def(&c.MessageBytes, frame.DefaultNativeMessage)
	c.Session.MessageLimit = max(min(c.MessageBytes, c.QueueMemory/2), 1)
	c.Session.Daemon = c.Me.Name
	c.Groups.Me = c.Me
	if len(c.Session.Methods) == 0 {
		c.Session.Methods = []session.AuthMethod{session.Null()}
	}
	c.Membership.Peers = c.Peers
	c.Membership.Listed = c.Listed
	c.Membership.Daemons = c.Daemons
	c.Membership.Voters = c.Voters
	c.Membership.Accelerated = c.Accelerated
	c.Membership.Stable = c.Stable
	c.Membership.StoredRingSeq = c.StoredRingSeq
	c.Membership.Facts = c.Facts
	return c
}

// Close asks the owner to close a connection: write the rest of Output as far as possible within a short time, shut
// down the sending side, drain briefly, close. HandleClosed is optional then.
type Close struct {
	Session uint64
	Reason  session.Reason
	Name    string // private name, if the client was accepted
}

// Effects is filled by inputs and emptied by the caller with Reset.
type Effects struct {
	Sends   []packet.Send // perform in order; the bytes are valid until the next input
	Outputs []uint64      // connections that have bytes to write
	Resumes []uint64      // connections to read again
	Closes  []Close
	Stores  []order.Store
	Trace   []evs.Trace
	Notes   []evs.Note
	Data    []dataserver.Input     // for package dataserver, in order; HandleDataEffects answers
	Replies []dataserver.JSONReply // to requests of HandleJSONRequest
	Calls   []*dataserver.Call     // of HandleCalls, that have ended
	Admin   []AdminMessage
	Logins  []Login
	Stopped bool // the leave is complete

	Writes    []persist.Write    // of replicated data; HandleDiskWritten answers
	Snapshots []persist.Snapshot // beside these writes; HandleSnapshotWritten answers

	// Suspects are connections that were sent a ping in vain. Close those whose peers have not acknowledged its bytes.
	Suspects []uint64
	// Bindings name the registration that ends with the process of a connection: see HandleExit.
	Bindings []Binding

	Page  replica.Page  // the present one, which Reset keeps: programs on this host must see it before Sends and Outputs
	Slots slots.Effects // they belong to Page
	Pages []uint64      // sessions that want to see it
}

// Reset empties e and keeps its memory.
func (e *Effects) Reset() {
	clear(e.Sends)
	clear(e.Notes)
	clear(e.Trace)
	clear(e.Data)
	clear(e.Replies)
	clear(e.Calls)
	clear(e.Admin)
	// One by one, since that writes lengths only.
	e.Sends, e.Outputs, e.Resumes, e.Closes = e.Sends[:0], e.Outputs[:0], e.Resumes[:0], e.Closes[:0]
	e.Stores, e.Trace, e.Notes, e.Data, e.Stopped = e.Stores[:0], e.Trace[:0], e.Notes[:0], e.Data[:0], false
	e.Replies, e.Admin, e.Pages, e.Suspects = e.Replies[:0], e.Admin[:0], e.Pages[:0], e.Suspects[:0]
	e.Calls = e.Calls[:0]
	e.Bindings = e.Bindings[:0]
	e.Slots.Marks = e.Slots.Marks[:0]
	clear(e.Logins)
	e.Logins = e.Logins[:0]
	clear(e.Writes)
	clear(e.Snapshots)
	e.Writes = e.Writes[:0]
	e.Snapshots = e.Snapshots[:0]
}

// Stats counts what happened since the start.
type Stats struct {
	Order       order.Stats
	Sessions    int // connected
	Accepted    uint64
	Closed      map[session.Reason]uint64
	GroupDrops  uint64
	Deliveries  uint64 // frames for clients, one for each recipient
	Encoded     uint64 // frames encoded
	Shared      uint64 // those of them whose data was not copied
	Exchanges   uint64
	InputStalls uint64
	Pressure    PressureStats
	Refused     [access.NumPoints]uint64 // requests that the access rules refused, by access.Point
}

// Machine is a daemon. Methods must not be called concurrently.
type Machine struct {
	cfg    Config
	rnd    *rand.Rand
	order  *order.Machine
	groups *groups.Machine
	conf   *evs.Configuration // in which the order's present messages were sent
	stores map[uint64]uint64  // ring sequence by store under way

	conns        map[uint64]*conn
	names        map[string]uint64 // user parts in use, until the disconnect is ordered
	departed     map[uint64]string // user parts of sessions whose disconnect is not ordered yet
	lastID       uint64
	stalled      []*conn // their input waits for room
	greeting     []*conn // accepted and perhaps not open yet, the oldest first
	greets       int     // connections that are neither open nor closing
	timers       timers
	sessions     *session.Config // for new sessions; never changed, only replaced
	offersGuests bool            // sessions takes the logins of etcd's users
	pool         buf.Pool
	arena        *session.Arena
	stats        Stats
	changes      []Change // configurations installed, the last maxChanges
	changed      int      // configurations installed

	pressure     PressureStats // all but Memory and Blocked
	blockedSince time.Duration // the others wait since then, while blocking
	unfinished   unfinishedState
	shortage     shortage

	// shown has private names of senders by short names: those that clients of the Spread protocol have seen since the
	// last configuration.
	shown       map[string]string
	audience    audience
	natives     int            // open sessions of the Evensong protocol
	announced   []string       // where clients can connect here
	daemons     []listeners    // and at the others, by ProcID
	daemonsNews bool           // clients do not know a change yet
	stopped     bool           // farewell was sent
	unserved    session.Reason // why no client is served (outside.go); Running: they are

	replica *replica.Machine
	rfx     replica.Effects
	disk    *persist.Machine // nil without Config.Disk
	dfx     persist.Effects

	data       dataFeed
	marker     slots.Marker
	voterWatch voterWatch
	reach      reachWatch

	// With Config.Trace: entries before traced of tracedEpoch are written down, and the state at tracedState.
	traced       data.Position
	tracedEpoch  data.Epoch
	tracedState  data.Position
	tracedResets uint64

	ofx   order.Effects
	gfx   groups.Effects
	sfx   session.Effects
	scope [][]byte // destinations of the message being submitted
	slow  []slow
	wake  bool // something was submitted

	refused bool // a request was given back to its sender

	dataName  string // where clients send requests in JSON
	unhandled int    // cost of the requests that package dataserver has not handled yet
}

// conn is one client connection.
type conn struct {
	id      uint64
	session *session.Machine
	queue   *session.Queue
	user    string // name taken; empty: none
	open    bool   // established
	listed  bool   // in Effects.Outputs already
	stalled bool
	data    bool              // it has the capability
	client  data.Registration // registration of its last update
	shares  bool              // it has sent a shared update
	refused bool              // the access rules or the guard have refused one of its requests
	closing bool              // the machine has closed it; the last bytes are being written
	over    bool              // over its budget, and not caught up since
	timer   time.Duration
	login   data.Caller      // the user of the store whose password it has proved; zero: none
	pending *pendingLogin    // nil: no password waits for its verdict
	pass    *dataserver.Pass // nil: see passOf

	messaging bool   // it counts in audience.messaging
	slotSpace string // the space of its SLOTS frames
	process   process

	unhandled  int // its part of Machine.unhandled
	unfinished unfinishedPart
	lastWord   bool           // it has the reason for the end in its queue, and shall still get it
	peer       netip.AddrPort // invalid for a Unix socket
	since      time.Duration  // accepted

	moved     time.Duration // when the peer last took bytes, or had taken all and got more
	overSince time.Duration // while over
	inputAt   time.Duration // while over, its input waits until then
	leftOut   uint64        // Unreliable messages left out since then
	dropped   uint64        // and in all
}

// New returns a daemon that does nothing until Start. It reports everything that is wrong with cfg.
func New(cfg Config, rnd *rand.Rand, now time.Duration) (*Machine, error) {
	cfg = cfg.WithDefaults()
	m := &Machine{
		cfg: cfg, rnd: rnd, groups: groups.New(cfg.Groups),
		stores: map[uint64]uint64{}, conns: map[uint64]*conn{}, names: map[string]uint64{}, departed: map[uint64]string{},
	}
	m.stats.Closed = map[session.Reason]uint64{}
	m.pool.Overwrite = cfg.Trace // simulations check that no effect refers to free memory
	m.cfg.Session.Buffers = &m.pool
	m.sessions = m.sessionConfig()
	m.announced = cutListeners(cfg.Listeners)
	m.dataName = frame.PrivateName(evs.DataUser, cfg.Me.Name)
	m.replica = replica.New(replica.Config{
		Me: cfg.Me.Name, Daemons: len(cfg.Listed), ID: cfg.DataID, Voters: cfg.DataVoters, Durable: cfg.DataDurable,
		PartBytes: cfg.DataPart, NewCluster: cfg.NewCluster, Now: now,
	}, cfg.DataDurableState)
	m.cfg.DataDurableState = nil // the replica frees it with the next snapshot
	m.data.changed, m.data.started, m.data.searching = true, cfg.Started, now
	if cfg.Disk != nil {
		m.disk = persist.New(*cfg.Disk, m.replica.Stored())
	}
	m.maybeStartWithoutData()
	m.groups.Open(evs.AdminSession, evs.AdminUser, false)
	m.arena = session.NewArena(&m.pool)
	o, orderErr := order.New(order.Config{
		Me: cfg.Me, Cluster: cfg.Cluster, Ring: cfg.Ring, Membership: cfg.Membership, LeaveTime: cfg.LeaveTime, Trace: cfg.Trace, Buffers: &m.pool,
	}, rnd, now)
	m.order = o
	if err := errors.Join(m.cfg.Session.Validate(), m.cfg.validatePressure(), orderErr); err != nil {
		return nil, err
	}
	return m, nil
}

// Start brings the daemon up.
func (m *Machine) Start(now time.Duration, fx *Effects) {
	m.order.Start(now, &m.ofx)
	m.finish(now, fx)
}

// HandleDatagram handles a datagram of another daemon. b is borrowed, and writable until the call returns. If room is
// not nil, the machine may keep b's memory by it.
func (m *Machine) HandleDatagram(now time.Duration, from netip.AddrPort, b []byte, room *buf.Buffer, fx *Effects) {
	m.order.Settle()
	m.order.HandleDatagram(now, from, b, room, &m.ofx)
	if m.order.More() && m.ofx.None() {
		return // only data, as in most datagrams
	}
	m.finish(now, fx)
}

// HandleStored handles the end of a store.
func (m *Machine) HandleStored(now time.Duration, id uint64, err error, fx *Effects) {
	m.begin()
	seq := m.stores[id]
	delete(m.stores, id)
	m.order.HandleStored(now, id, seq, err, &m.ofx)
	m.watchOutside(now, fx)
	m.finish(now, fx)
}

// HandleRefused handles the refusal of a datagram by the host at an address: no program receives there.
func (m *Machine) HandleRefused(now time.Duration, at netip.AddrPort, fx *Effects) {
	m.begin()
	m.order.HandleRefused(now, at, &m.ofx)
	m.finish(now, fx)
}

// Leave begins an orderly leave, which ends with Effects.Stopped.
func (m *Machine) Leave(now time.Duration, fx *Effects) {
	m.begin()
	m.order.Leave(now, &m.ofx)
	m.finish(now, fx)
}

// Advance handles all timers due at now.
func (m *Machine) Advance(now time.Duration, fx *Effects) {
	m.begin()
	if d := m.order.Deadline(); d != 0 && now >= d {
		m.order.Advance(now, &m.ofx)
	}
	m.advanceSessions(now, fx)
	m.advanceUnfinished(now, fx)
	m.watchOutside(now, fx)
	m.advanceReplica(now)
	m.advanceData(now)
	m.advanceMemory(now)
	m.advanceDisk(now, fx)
	if m.groups.More() {
		m.groups.Continue(&m.gfx)
	}
	m.finish(now, fx)
}

// Deadline is when Advance must be called; zero if never. While the group layer has work left that is at once, but
// datagrams, the token among them, may come first.
func (m *Machine) Deadline() time.Duration {
	if m.groups.More() {
		return 1
	}
	d := m.order.Deadline()
	if len(m.timers) > 0 && (d == 0 || m.timers[0].at < d) {
		d = m.timers[0].at
	}
	for _, at := range []time.Duration{
		m.outsideDeadline(), m.data.deadline, m.replica.Deadline(), m.memoryDeadline(), m.diskDeadline(),
		m.unfinished.roundAt,
	} {
		if at != 0 && (d == 0 || at < d) {
			d = at
		}
	}
	return d
}

// TokenAsked reports whether there is something to send, and the holder of the token was asked for it and has not
// passed it yet.
func (m *Machine) TokenAsked() bool { return m.order.TokenAsked() }

// TokenNear reports whether the token should arrive in a moment. Input of clients would only wait for it.
func (m *Machine) TokenNear(now time.Duration) bool { return m.order.TokenNear(now) }

// begin begins an input that is not a datagram.
func (m *Machine) begin() {
	if m.order.More() {
		panic("node: an input came before Deliver was done")
	}
	m.order.Settle()
}

// Deliver delivers messages that earlier inputs have made ready, and reports whether there were any. host.Machine
// defines when to call it.
func (m *Machine) Deliver(now time.Duration, fx *Effects) bool {
	if !m.order.More() {
		return false
	}
	// Preview before delivering. Otherwise the preview falls behind, and must copy the start of a long message again.
	m.previewUpdates(now)
	for m.order.Deliver(&m.ofx) {
		m.handleOrderEffects(now, fx)
	}
	m.finish(now, fx)
	return true
}

// finish passes events of the order upwards and their results downwards, until nothing is left or Deliver must
// continue.
func (m *Machine) finish(now time.Duration, fx *Effects) {
	m.tellAudience(now)
	m.handleOrderEffects(now, fx)
	for m.wake && !m.order.More() {
		m.wake = false
		m.order.Kick(now, &m.ofx)
		m.handleOrderEffects(now, fx)
	}
	m.previewUpdates(now)
	if !m.order.More() {
		m.throttle()
		if fx.Stopped && !m.stopped {
			m.stopped = true
			m.farewell(now, fx)
		}
		m.resume(now, fx)
	}
	m.replica.HandleClock(now, m.wallClock(now))
	news := m.feedDisk(now, fx)
	if news {
		m.finish(now, fx)
		return
	}
	m.unlist(fx)
	fx.Page = m.page(now)
	m.markSlots(now, fx)
}

// unlist lets connections be listed again in the Effects after these.
func (m *Machine) unlist(fx *Effects) {
	for _, id := range fx.Outputs {
		if c := m.conns[id]; c != nil {
			c.listed = false
		}
	}
}

// handleOrderEffects takes the order's effects and passes its events through groups to the clients.
func (m *Machine) handleOrderEffects(now time.Duration, fx *Effects) {
	o := &m.ofx
	for i := range o.Events {
		e := &o.Events[i]
		switch {
		case e.Kind == order.Deliver && hasOp(e.Message.Payload, replica.Op):
			m.handleReplica(now, &e.Message)
		case e.Kind == order.Deliver && hasOp(e.Message.Payload, announceOp):
			m.handleAnnounce(m.conf.Members[e.Message.Sender], e.Message.Payload)
		case e.Kind == order.Deliver:
			if d := m.groups.HandleMessage(m.conf.Members[e.Message.Sender], e.Message.Service, e.Message.Payload, &m.gfx); d != nil {
				d.Buffer = e.Message.Buffer
			}
		case e.Conf.ID.Kind == evs.Transitional:
			m.groups.HandleTransitional(e.Conf, &m.gfx)
			m.configureReplica(now, e.Conf)
		default:
			notePrimary(m.conf, e.Conf, m.order.Membership().Ballot(), fx)
			m.remember(now, m.conf, e.Conf)
			m.conf = e.Conf
			m.forgetDaemons(e.Conf)
			m.shown = nil // a daemon that has started anew uses their numbers again
			m.groups.HandleRegular(e.Conf, detailOf(m.order.Membership().Causes()), &m.gfx)
			m.stats.Exchanges++
			m.configureReplica(now, e.Conf)
		}
	}
	m.handleDirects(now)
	m.answerReads(now, fx)
	m.handReadIndexes()
	m.noteDiverged(fx)
	m.sendReplica()
	g := &m.gfx
	for _, s := range g.Submits {
		p, buf := m.order.Begin(order.ControlLane, s.Service)
		m.order.End(p, append(buf, s.Payload...))
		m.wake = true
	}
	if g.Ready && !m.groups.Exchanging() {
		m.announce(false)
		m.order.Open()
		m.wake = true
	}
	for i := range g.Deliveries {
		m.deliver(now, &g.Deliveries[i], fx)
	}
	for _, id := range g.Gone {
		if user, ok := m.departed[id]; ok {
			delete(m.departed, id)
			delete(m.names, user)
		}
	}
	for i := range g.Notes {
		m.groupNote(&g.Notes[i], fx)
	}
	g.Reset()
	m.tellDaemons(now, fx)
	m.watchOverload(now)
	m.data.lag.follow(now, m.replica.Committed(), m.data.progress.Index)
	if m.data.changed {
		m.tellVoters()
		m.noteVoters(fx)
		m.data.timer.commit(now, m.replica.Committed(), m.replica.Len())
		m.checkMemory(now, fx)
		m.feedData(fx)
	}

	fx.Sends = append(fx.Sends, o.Sends...)
	fx.Trace = append(fx.Trace, o.Trace...)
	if m.cfg.Trace {
		m.traceCommits(fx)
	}
	fx.Notes = append(fx.Notes, o.Notes...)
	for _, s := range o.Stores {
		m.stores[s.ID] = s.RingSeq
		fx.Stores = append(fx.Stores, s)
	}
	fx.Stopped = fx.Stopped || o.Stopped
	o.Reset()
}

// hasOp reports whether an ordered message begins with a byte, which says what the message is.
func hasOp(payload []byte, op byte) bool { return len(payload) > 0 && payload[0] == op }

// groupNote turns a note of the group layer into one for operators.
func (m *Machine) groupNote(n *groups.Note, fx *Effects) {
	note := func(level evs.Level, text string, attrs ...evs.Attr) {
		fx.Notes = append(fx.Notes, evs.Note{Level: level, Text: text, Attrs: attrs})
	}
	switch n.Kind {
	case groups.NoteDrop:
		m.stats.GroupDrops++
		if n.Drop == groups.DropQueueFull {
			panic("node: the queue of a group state exchange overflowed; the stream would have a gap (GRP-16)")
		}
		level := evs.Warn
		if n.Drop == groups.DropStaleState || n.Drop == groups.DropAborted {
			level = evs.Debug // a further change has interrupted an exchange, for example at every start (P-29)
		}
		note(level, "ignored a group message from another daemon", evs.Attr{Key: "reason", Value: n.Drop.String()}, evs.Attr{Key: "peer", Value: n.Proc.String()})
	case groups.NoteDiverged:
		panic(fmt.Sprintf("node: the group table of %v, which moved with us, is not ours (GRP-2)", n.Proc))
	case groups.NoteAbort:
		// The line of the change itself says more, and every start has such an exchange.
		note(evs.Debug, "group state exchange interrupted by another membership change", evs.Attr{Key: "ring", Value: n.Ring.String()})
	case groups.NoteReady:
		note(evs.Debug, "group state is complete", evs.Attr{Key: "ring", Value: n.Ring.String()}, evs.Attr{Key: "groups", Value: n.Count})
	case groups.NoteView:
		note(evs.Debug, "group view changed", evs.Attr{Key: "group", Value: n.Group}, evs.Attr{Key: "reason", Value: n.Cause.String()}, evs.Attr{Key: "session", Value: n.Member}, evs.Attr{Key: "members", Value: n.Count})
		fx.Notes[len(fx.Notes)-1].Topic = evs.TopicView
	case groups.NoteUnready:
		note(evs.Warn, "a daemon violated the protocol: it sent client messages too early. Report this as a bug", evs.Attr{Key: "peer", Value: n.Proc.String()})
	case groups.NoteExchange:
	}
}

// Configuration is the last regular configuration installed; nil before the first. Groups, Order and Stats are for
// status displays.
func (m *Machine) Configuration() *evs.Configuration { return m.order.Configuration() }

// Groups is the group layer, for queries.
func (m *Machine) Groups() *groups.Machine { return m.groups }

// Order is the ordering layer, for queries.
func (m *Machine) Order() *order.Machine { return m.order }

// Stats returns the counters; its map must not be changed.
func (m *Machine) Stats() Stats {
	s := m.stats
	s.Order = m.order.Stats()
	s.Sessions = len(m.conns)
	s.Pressure = m.pressure
	s.Pressure.Memory, s.Pressure.Blocked = m.pool.Charged()-m.arena.Spare(), m.blocking()
	return s
}

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	if err := m.order.CheckInvariants(); err != nil {
		return err
	}
	if err := m.groups.CheckInvariants(); err != nil {
		return err
	}
	if err := m.replica.CheckInvariants(); err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	if m.disk != nil {
		err := m.disk.CheckInvariants()
		if err != nil {
			return fmt.Errorf("persist: %w", err)
		}
	}
	for user, id := range m.names {
		c := m.conns[id]
		if (c == nil || c.user != user) && m.departed[id] != user {
			return fmt.Errorf("name %q is taken by session %d, which does not have it (GRP-15)", user, id)
		}
	}
	if err := m.checkPressure(); err != nil {
		return err
	}
	greets := 0
	for _, c := range m.conns {
		if err := c.session.CheckInvariants(); err != nil {
			return fmt.Errorf("session %d: %w", c.id, err)
		}
		if !c.open && !c.closing {
			greets++
		}
	}
	if greets != m.greets {
		return fmt.Errorf("%d connections are in their handshakes, %d counted", greets, m.greets)
	}
	return m.checkUnfinished()
}

// timers is a heap of session deadlines; entries may be out of date.
type timers []timer

type timer struct {
	at time.Duration
	id uint64
}

func (t timers) Len() int { return len(t) }
func (t timers) Less(i, j int) bool {
	return t[i].at < t[j].at || t[i].at == t[j].at && t[i].id < t[j].id
}
func (t timers) Swap(i, j int) { t[i], t[j] = t[j], t[i] }
func (t *timers) Push(x any)   { *t = append(*t, x.(timer)) }
func (t *timers) Pop() any     { k := len(*t) - 1; x := (*t)[k]; *t = (*t)[:k]; return x }

// arm makes sure that c's deadline is in the heap.
func (m *Machine) arm(c *conn, at time.Duration) {
	if at != 0 && (c.timer == 0 || at < c.timer) {
		c.timer = at
		heap.Push(&m.timers, timer{at, c.id})
	}
}
