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
//	config.go       the settings                              effects.go: the results of an input
//	events.go       events of the order, upwards              conn.go: a connection and its timer
//	clients.go      sessions: requests down, deliveries up    native.go, access.go, pressure.go: their special cases
//	access_hosts.go the hosts whose programs get replicated data without access rules
//	daemons.go      listeners of other daemons, in ordered messages of the node
//	data.go         the way of an update, and a guide to the files data_*.go
//	strangers.go    the facts about the data that the membership needs to keep clusters apart
//	reaching.go     groups wait while a starting daemon is reaching its peers
//	admin.go        messages between the admin planes of daemons
//	reconfigure.go  a new configuration file at run time      status.go, status_sessions.go: status for operators
//
// The node passes the events of a layer upwards before it calls the layer again. So layers never see each other's
// events out of order (P-30).
package node

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/order"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/session"
	"evensong/internal/proto/slots"
	"evensong/internal/proto/update"
)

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
	hosts        daemonHosts
	offersGuests bool // sessions takes the logins of etcd's users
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
	wildcard    uint16         // Config.WildcardPort, until SetListeners replaces it
	daemons     []listeners    // and at the others, by ProcID
	daemonsNews bool           // clients do not know a change yet
	stopped     bool           // farewell was sent
	unserved    session.Reason // why no client is served (outside.go); Running: they are
	holdsGroups bool           // joins and messages wait for the peers (reaching.go)
	isLeaving   bool           // Leave was called, so only sessions with a join wait for the peers

	replica *replica.Machine
	rfx     replica.Effects
	disk    *persist.Machine // nil without Config.Disk
	dfx     persist.Effects

	data       dataFeed
	marker     slots.Marker
	voterWatch voterWatch
	toldData   dataIdentity
	reach      reachWatch

	// With Config.Trace: entries before traced of tracedEpoch are written down, and the state at tracedState.
	traced       update.Position
	tracedEpoch  update.Epoch
	tracedState  update.Position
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
	m.announced, m.wildcard = cutListeners(cfg.Listeners), cfg.WildcardPort
	m.dataName = frame.PrivateName(evs.DataUser, cfg.Me.Name)
	m.replica = replica.New(cfg.replicaConfig(now), cfg.DataDurableState)
	m.cfg.DataDurableState = nil // the replica frees it with the next snapshot
	m.data.changed, m.data.started, m.data.searching = true, cfg.Started, now
	if cfg.Disk != nil {
		m.disk = persist.New(*cfg.Disk, m.replica.Stored())
	}
	m.maybeStartWithoutData()
	m.groups.Open(evs.AdminSession, evs.AdminUser, false)
	m.arena = session.NewArena(&m.pool)
	o, orderErr := order.New(order.Config{
		Me: cfg.Me, Cluster: cfg.Cluster, Ring: cfg.Ring, Membership: cfg.Membership,
		LeaveTime: max(cfg.LeaveTime, cfg.Slack), Trace: cfg.Trace, Buffers: &m.pool, Reader: cfg.Reader,
	}, rnd, now)
	m.order = o
	if err := errors.Join(m.cfg.Session.Validate(), m.cfg.validatePressure(), orderErr); err != nil {
		return nil, err
	}
	m.holdsGroups = o.Membership().IsReaching()
	return m, nil
}

// Start brings the daemon up.
func (m *Machine) Start(now time.Duration, fx *Effects) {
	m.tellData(now) // it decides where the first packets may go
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

// SetSocketWait sets how long the next datagrams have waited in this host.
func (m *Machine) SetSocketWait(d time.Duration) { m.order.SetSocketWait(d) }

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
	m.releaseSenders()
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
	m.advanceShrinking(now)
	m.advanceDisk(now, fx)
	if m.groups.More() {
		m.groups.Continue(&m.gfx)
	}
	m.finish(now, fx)
}

// AdvanceRing handles only the due timers of the ring and the membership. An owner calls it while clients still wait to
// be served, because Advance would count that delay against them.
func (m *Machine) AdvanceRing(now time.Duration, fx *Effects) {
	due := m.order.Deadline()
	if due == 0 || now < due {
		return
	}
	m.begin()
	m.order.Advance(now, &m.ofx)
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
		m.outsideDeadline(), m.data.deadline, m.replicaDeadline(), m.data.shrink.due, m.diskDeadline(),
		m.unfinished.roundAt,
	} {
		d = evs.Sooner(d, at)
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
	m.watchReaching(now)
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
	if m.conf != nil && now-m.data.distanceAt >= distanceTime {
		m.tellDistance(now)
	}
	m.replica.HandleClock(now, m.wallClock(now))
	news := m.feedDisk(now, fx)
	if news || m.freeOrRenewSnapshot(fx) {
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
