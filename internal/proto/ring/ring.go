// SPDX-License-Identifier: Apache-2.0

// Package ring passes the token on one ring of daemons, which gives every packet its place in one order.
//
// It sends packets that a Source fills, stores those of other members, and requests and sends retransmissions. It
// computes two lines. The local aru says what this member has received without a gap. The stable line says what every
// member has received. Package order, above, cuts messages into packets and delivers them.
//
// A ring has two phases with one numbering. While Recovering, the members exchange the packets of their old rings. The
// token finds the install point, at which they all have these packets. Operational, the ring orders new packets.
//
//	input             recovering                 operational              lost
//	HandleData        store                      store                    store: it may save recovery some work
//	Accept (token)    handle, maybe install      handle, maybe hold       drop (EVS-20)
//	HandleHurry       ignore                     release a held token     drop
//	HandleQuestion    answer, count              answer, count            drop
//	HandleAck         ignore                     maybe move stable line   drop
//	Wake              ignore                     visit, or send hurry     ignore
//	Advance           retransmit, loss           retransmit, loss, hold   nothing
//	Reconfigure       accept                     accept                   accept
//
// Sources: Totem (TOCS 1995), section 5, total ordering, and section 8, flow control; Accelerated Ring (CNDS-2014-2),
// III. Step numbers in comments are those of docs/protocol/ring.md and recovery.md.
package ring

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/proto/seq"
)

// Config has the windows and timers of a ring. Zero fields mean their defaults. Members may have different ones.
// Windows count in units of PacketBytes.
type Config struct {
	PersonalWindow    int           // sent by a member at a visit, retransmissions included; default 40
	GlobalWindow      int           // sent by all members in a rotation; default 160
	AcceleratedWindow int           // sent after the token; default 20, at most PersonalWindow
	WholeVisit        int           // a visit of so many bytes goes before the token; default 65535: one system call
	Tune              int           // largest tuned personal window on a short path; zero: windows stay
	TuneLong          int           // the same while long messages wait; default Tune
	TuneGlobal        int           // global window with Tune; default GlobalWindow in proportion, at least TuneLong
	MaxGap            int           // packets from the ring's aru to the newest; default 2048, at most MaxSpan/2
	PacketBytes       int           // largest datagram; default 1472: an Ethernet frame
	Larger            int           // larger datagrams to try for a member with much to send; zero: none
	LargerCut         bool          // the network may fragment larger datagrams
	Overhead          int           // bytes that the shell adds to each datagram, for operators
	TokenTimeout      time.Duration // the ring is lost without a token or new data for so long; default 250 ms
	TokenRetransmit   time.Duration // retransmit the token after so long; default TokenTimeout/10
	FixedRetransmit   bool          // an operator has set TokenRetransmit, so the distance does not lengthen it
	Rotation          time.Duration // the token's travel time that TokenTimeout allows for; see AtDistance
	Hold              time.Duration // the last sender holds an idle token for so long; default 3/10 of TokenTimeout
	Linger            time.Duration // a lone sender keeps the token for so long; default TokenTimeout/48
	HurryInterval     time.Duration // a member asks for a held token so often; default TokenTimeout/60
	Group             *path.Group   // address that reaches several members at once; nil: none. It does not change
	FailToReceive     int           // rotations until a member cannot receive; default 100, or 20 from 1 s TokenTimeout on
}

// MaxSpan is twice the largest MaxGap.
const MaxSpan = 1 << 14

// storeSpan bounds how far a stored packet may be above the discarded line, whatever the windows of its sender are.
// That line is the aru of a rotation or two ago, and up to three windows of MaxSpan/2 can follow it. Recovery loses the
// packets that this bound refuses (EVS-10).
const storeSpan = 2 * MaxSpan

// WithDefaults returns c with zero fields filled in.
func (c Config) WithDefaults() Config {
	c.PersonalWindow = cmp.Or(c.PersonalWindow, 40)
	c.GlobalWindow = cmp.Or(c.GlobalWindow, max(160, c.PersonalWindow))
	c.AcceleratedWindow = cmp.Or(c.AcceleratedWindow, min(20, c.PersonalWindow))
	c.WholeVisit = cmp.Or(c.WholeVisit, 65535)
	c.TuneLong = cmp.Or(c.TuneLong, c.Tune)
	c.TuneGlobal = cmp.Or(c.TuneGlobal, max(c.GlobalWindow*c.Tune/c.PersonalWindow, c.TuneLong))
	c.MaxGap = cmp.Or(c.MaxGap, 2048)
	c.PacketBytes = cmp.Or(c.PacketBytes, 1472)
	c.TokenTimeout = cmp.Or(c.TokenTimeout, 250*time.Millisecond)
	c.TokenRetransmit = cmp.Or(c.TokenRetransmit, c.TokenTimeout/10)
	c.Hold = cmp.Or(c.Hold, c.TokenTimeout*3/10)
	c.Linger = cmp.Or(c.Linger, min(c.TokenTimeout/48, c.TokenRetransmit*4/5))
	c.HurryInterval = cmp.Or(c.HurryInterval, c.TokenTimeout/60)
	c.FailToReceive = cmp.Or(c.FailToReceive, failRotations(c.TokenTimeout))
	return c
}

// failRotations is the default of Config.FailToReceive.
func failRotations(tokenTimeout time.Duration) int {
	if tokenTimeout >= time.Second {
		return 20 // where timeouts are long, rotations may take half a second each
	}
	return 100
}

// Validate reports everything that is wrong with c, which has its defaults filled in.
func (c Config) Validate() error {
	var errs []error
	bad := func(ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, a...))
		}
	}
	bad(c.PersonalWindow > 0, "personal window %d: must be positive", c.PersonalWindow)
	bad(c.GlobalWindow >= c.PersonalWindow, "window %d: must be at least the personal window %d", c.GlobalWindow, c.PersonalWindow)
	bad(c.AcceleratedWindow >= 0 && c.AcceleratedWindow <= c.PersonalWindow, "accelerated window %d: use 0 to %d, the personal window", c.AcceleratedWindow, c.PersonalWindow)
	bad(c.Tune == 0 || c.Tune >= c.PersonalWindow, "maximum of the tuned personal window %d: must be 0 or at least the personal window %d", c.Tune, c.PersonalWindow)
	bad(c.TuneLong >= c.Tune, "maximum of the tuned personal window for long messages %d: must be at least the one for short messages, %d", c.TuneLong, c.Tune)
	bad(c.Tune == 0 || c.TuneGlobal >= c.TuneLong && c.TuneGlobal <= c.MaxGap, "maximum of the tuned window %d: must be %d (personal window) to %d (maximum gap)", c.TuneGlobal, c.TuneLong, c.MaxGap)
	bad(c.MaxGap >= c.GlobalWindow && c.MaxGap <= MaxSpan/2, "maximum gap %d: must be %d (the window) to %d", c.MaxGap, c.GlobalWindow, MaxSpan/2)
	bad(c.PacketBytes >= 512 && c.PacketBytes <= packet.MaxDatagram, "packet size %d: must be 512 to %d bytes", c.PacketBytes, packet.MaxDatagram)
	bad(c.Larger == 0 || c.Larger > c.PacketBytes && c.Larger <= packet.MaxDatagram, "large packet size %d: must be above the normal size %d, and at most %d", c.Larger, c.PacketBytes, packet.MaxDatagram)
	bad(c.WholeVisit > 0, "bytes sent before the token %d: must be positive", c.WholeVisit)
	bad(c.TokenTimeout >= time.Millisecond, "token timeout %v: must be at least 1 ms", c.TokenTimeout)
	bad(2*c.TokenRetransmit <= c.TokenTimeout, "token retransmission %v: must be at most half the token timeout %v", c.TokenRetransmit, c.TokenTimeout)
	bad(c.Hold > 0 && 2*c.Hold <= c.TokenTimeout, "hold time %v: must be positive and at most half the token timeout %v, or a lost token ends an idle ring", c.Hold, c.TokenTimeout)
	bad(c.Linger > 0 && c.Linger < c.TokenRetransmit, "linger time %v: must be positive and below the token retransmission %v, or held tokens are retransmitted", c.Linger, c.TokenRetransmit)
	bad(c.HurryInterval > 0 && c.FailToReceive > 0, "hurry interval %v and fail-to-receive %d: must be positive", c.HurryInterval, c.FailToReceive)
	return errors.Join(errs...)
}

// Phase is the present purpose of a ring.
type Phase uint8

const (
	Recovering  Phase = iota + 1 // members rebroadcast packets of old rings, until order installs the configuration
	Operational                  // the ring orders new packets, until the token is lost
	Lost                         // this member has given the ring up, and drops its tokens (EVS-20)
)

// String is the lower-case name.
func (p Phase) String() string {
	return [...]string{
		Recovering:  "recovering",
		Operational: "operational",
		Lost:        "lost",
	}[p]
}

// Reason is why a member gave a ring up.
type Reason uint8

const (
	TokenTimeout        Reason = iota + 1 // neither token nor new data for the token timeout
	CannotReceive                         // this member's aru stood still although others retransmitted (LIVE-6)
	MemberCannotReceive                   // another member's aru stood still, and that member did not leave
)

// String is a sentence for operators.
func (r Reason) String() string {
	return [...]string{
		TokenTimeout:        "the token was lost: neither it nor new data arrived within the token timeout",
		CannotReceive:       "this daemon could not receive a packet that others retransmitted repeatedly",
		MemberCannotReceive: "a member could not receive a packet that others retransmitted repeatedly",
	}[r]
}

// Source gives the packets that a member originates. The machine calls it only inside Visit.
type Source interface {
	// Pending is how many messages wait. While recovering, it is how many old packets do.
	Pending() int
	// Mean is the approximate length of a waiting message in bytes; zero if that is not known.
	Mean() int
	// Fill writes pieces for the packet at position at into dst and returns their length; zero if nothing is left. more
	// says that the visit allows another packet, so that cutting a message here costs nothing.
	Fill(at seq.Num, dst []byte, more bool) int
}

// Effects collects what an input wants done, path probing included.
type Effects struct {
	path.Effects
	Lost     Reason // not zero: the machine has given the ring up
	Suspect  int    // with MemberCannotReceive: index of that member
	Retried  int    // retransmissions of packets and tokens
	Repeats  int    // retransmissions of tokens
	Sent     int    // new packets
	Released int    // forwarded tokens
}

// Reset empties e, and keeps its memory.
func (e *Effects) Reset() { *e = Effects{Effects: path.Effects{Sends: e.Sends[:0]}} }

// Machine passes the token on one ring. Its methods must not be called concurrently.
type Machine struct {
	cfg     Config
	id      evs.RingID
	me, n   int
	sealer  *packet.Sealer
	others  []netip.AddrPort // all other members, for data
	addrs   []netip.AddrPort // all members, for the token and hurries
	pool    *Pool
	phase   Phase
	noAccel bool

	win    seq.Window[Packet]
	count  uint64 // packets that this member originated in this ring
	newest newest
	line   line

	token    packet.Token // the token being visited or held, or as it was sent on
	accepted uint64       // sequence number of the last accepted token
	expect   uint64       // sequence number of the next token (ring.md, step 1)
	visit    visit
	last     visited
	rest     rest
	away     away

	flow     flow
	pacer    pacer
	acks     acks
	repair   repair
	stuck    stuck
	recovery recovery
	path     *path.Machine
}

// newest has the positions of the highest packets that this member holds.
type newest struct {
	sender  int     // originator of the highest packet; the representative if there is none. An idle token rests there
	seq     seq.Num // position of the highest packet
	foreign seq.Num // position of the highest packet of another member
}

// New returns the machine of member me of a ring. Members and addresses are in ring order. All members must agree on
// accelerated, which selects the variant (ring.md). The pool lends packet buffers and outlives the ring.
func New(cfg Config, id evs.RingID, members []evs.ProcID, addrs []netip.AddrPort, me int, accelerated bool, sealer *packet.Sealer, pool *Pool, now time.Duration) *Machine {
	m := &Machine{
		cfg: cfg, id: id, me: me, n: len(members), sealer: sealer, pool: pool,
		phase: Recovering, noAccel: !accelerated, expect: uint64(me), addrs: slices.Clone(addrs), others: slices.Delete(slices.Clone(addrs), me, me+1),
		rest: rest{asker: -1, asked: -1}, away: away{lossAt: now + cfg.TokenTimeout, copy: make([]byte, 0, packet.HeaderSize+packet.MaxTokenSize)},
		acks:   acks{has: make([]seq.Num, len(members)), buf: make([]byte, packet.HeaderSize+packet.AckSize)},
		repair: repair{answered: map[seq.Num]reply{}, sinceReorder: reorderVisits, sinceLoss: lossVisits},
	}
	m.flow.visits = make([]heardVisit, m.n)
	m.startControl()
	m.setWindows()
	m.path = path.New(path.Config{
		Group: cfg.Group, PacketBytes: cfg.PacketBytes, Larger: cfg.Larger, LargerCut: cfg.LargerCut, Overhead: cfg.Overhead,
		TokenTimeout: cfg.TokenTimeout, Distant: cfg.Rotation > 0,
	}, id, me, m.addrs, m.others, sealer, now)
	return m
}

// ID is the ring's identity.
func (m *Machine) ID() evs.RingID { return m.id }

// Phase is the current phase.
func (m *Machine) Phase() Phase { return m.phase }

// ARU is the local aru: this member has all packets up to it.
func (m *Machine) ARU() seq.Num { return m.win.ARU() }

// High is the highest position held.
func (m *Machine) High() seq.Num { return m.win.High() }

// Stable is the stable line: every member has the packets up to it (ring.md, step 10). It never falls.
func (m *Machine) Stable() seq.Num { return m.line.stable }

// Install is the install point, if it is known.
func (m *Machine) Install() (seq.Num, bool) { return m.recovery.install, m.recovery.known }

// Promised reports whether this member has all packets up to the install point (recovery.md, step 4). The token tells
// the others.
func (m *Machine) Promised() bool { return m.recovery.promised }

// Packet is the packet at position n, or nil. The pointer is valid until the ring stores or discards a packet.
func (m *Machine) Packet(n seq.Num) *Packet { return m.win.At(n) }

// Has reports whether the packet at position n has arrived. It may be discarded since.
func (m *Machine) Has(n seq.Num) bool { return m.win.Has(n) }

// Discard forgets the packets up to n, which must be stable and delivered. The next input may reuse their buffers.
func (m *Machine) Discard(n seq.Num) {
	if n > m.line.stable {
		panic("ring: discard above the stable line")
	}
	m.win.Discard(n, m.pool.Put)
	maps.DeleteFunc(m.repair.answered, func(s seq.Num, _ reply) bool { return s <= n })
}

// Drop gives all packets back. The machine must not be used afterwards.
func (m *Machine) Drop() {
	for n := m.win.Base() + 1; n <= m.win.High(); n++ {
		if p := m.win.At(n); p != nil {
			m.pool.Put(p)
		}
	}
	m.win = seq.Window[Packet]{}
	m.phase = Lost
}

// Give inserts a packet that came wrapped, in the recovery of a later ring. It reports whether the packet was new. If
// so, its buffer belongs to the ring.
func (m *Machine) Give(p *Packet) bool {
	if p.Seq > m.win.Base()+storeSpan {
		return false
	}
	return m.win.Put(p.Seq, *p)
}

// Operational ends recovery: order has installed the configuration.
func (m *Machine) Operational() { m.phase = Operational }

// GiveUp ends the ring at this member.
func (m *Machine) GiveUp() {
	m.phase = Lost
	m.rest.held, m.away.self, m.visit.due = false, false, false
}

// Start makes the first token of the ring. Only the representative calls it, and then Visit.
func (m *Machine) Start(now time.Duration) {
	m.token = packet.Token{Ring: m.id, ARUID: packet.NoMember, RTR: m.token.RTR[:0]}
	m.take(now, 0)
}

// take begins the visit of a token.
func (m *Machine) take(now time.Duration, tokenSeq uint64) {
	m.accepted, m.expect = tokenSeq, tokenSeq+uint64(m.n)
	m.away.rotation = now - m.away.since
	m.measurePath(now)
	if !m.last.quiet && m.away.since != 0 {
		m.away.busyRotation = m.away.rotation
	}
	m.visit = visit{due: true, seq: m.token.Seq, aru: m.token.ARU}
	m.rest.until, m.rest.hurryAt, m.rest.hurries, m.rest.asker, m.rest.asked = 0, 0, 0, -1, -1
	m.away.trip.end(now)
	m.away.retryAt, m.away.lossAt = 0, now+m.cfg.TokenTimeout
}

// HandleData stores a packet of this ring, and reports whether it was new. d is parsed from datagram. The caller lends
// both. But a new packet that lies in a room stays there, and belongs to the ring.
func (m *Machine) HandleData(now time.Duration, d *packet.Data, datagram []byte, room *buf.Buffer) bool {
	if int(d.Sender) >= m.n || d.Seq > m.win.Base()+storeSpan {
		return false
	}
	// Data of a later visit proves that the token arrived. Data that the predecessor sent after the token does not.
	if m.away.retryAt != 0 && int(d.Sender) != m.me && d.Visit > m.accepted {
		m.away.retryAt = 0
		m.away.trip.end(now)
	}
	if d.Flags&packet.FlagRetransmit != 0 {
		m.repair.sinceLoss = 0
		m.flow.sample.Lost++
		if int(d.Sender) == m.me {
			m.path.Retransmitted(0, false)
		}
	}
	if m.win.Has(d.Seq) {
		return false
	}
	m.watchOrder(d)
	m.countHeard(d, len(datagram))
	if d.Flags&packet.FlagAck != 0 {
		m.owe(d)
	}
	var p Packet
	if room != nil {
		p = m.pool.In(room, datagram)
	} else {
		p = m.pool.Get(len(datagram))
		p.Buf = append(p.Buf[:0], datagram...)
	}
	p.Describe(d)
	m.store(&p)
	if m.rest.hurryAt != 0 && m.newest.sender != m.rest.asked {
		m.rest.hurryAt = now // another member holds the token
	}
	if m.phase != Lost {
		m.away.lossAt = now + m.cfg.TokenTimeout
	}
	return true
}

// store keeps a new packet.
func (m *Machine) store(p *Packet) {
	m.win.Put(p.Seq, *p)
	if p.Seq > m.newest.seq {
		m.newest.sender, m.newest.seq = int(p.Sender), p.Seq
	}
	if int(p.Sender) != m.me && p.Seq > m.newest.foreign {
		m.newest.foreign = p.Seq
	}
}

// HandleQuestion handles a question about the paths between members, or an answer to one.
func (m *Machine) HandleQuestion(k packet.Kind, q packet.Question, fx *Effects) {
	if m.phase != Lost {
		m.path.HandleQuestion(k, q, &fx.Effects)
	}
}

// longest returns how long packets may be while the ring has token t. A member that lacks a quarter of the gap is far
// behind.
func (m *Machine) longest(t *packet.Token) int {
	return m.path.PacketBytes(4*int64(t.Seq-t.ARU) >= int64(m.cfg.MaxGap) || m.avoidsFragments())
}

// avoidsFragments reports whether larger packets would travel in fragments over a long path, which often loses them.
func (m *Machine) avoidsFragments() bool { return m.cfg.LargerCut && m.distance() > farRotation }

// units is how much of a window a packet of n bytes takes.
func (m *Machine) units(n int) int { return (n + m.cfg.PacketBytes - 1) / m.cfg.PacketBytes }

// Deadline is when Advance must be called; zero if never.
func (m *Machine) Deadline() time.Duration {
	switch {
	case m.phase == Lost, m.n == 1:
		return 0
	case m.rest.held:
		return m.rest.until
	}
	d := m.away.lossAt
	for _, t := range [...]time.Duration{m.away.retryAt, m.rest.hurryAt, m.pacer.at, m.pacer.copyAt} {
		if t != 0 {
			d = min(d, t)
		}
	}
	return d
}

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	largest := m.cfg.PersonalWindow
	if m.cfg.Tune != 0 {
		largest = m.cfg.LargestWindow()
	}
	switch {
	case m.win.Base() > m.line.stable:
		return fmt.Errorf("ring %v: discarded %d above the stable line %d", m.id, m.win.Base(), m.line.stable)
	case m.line.shown > m.line.stable:
		return fmt.Errorf("ring %v: the token has shown %d to be stable, the line is at %d", m.id, m.line.shown, m.line.stable)
	case m.line.stable > m.win.ARU() && m.phase != Lost:
		return fmt.Errorf("ring %v: stable line %d above the local aru %d (P-1)", m.id, m.line.stable, m.win.ARU())
	case m.recovery.known && m.phase == Recovering && m.line.stable > m.recovery.install:
		return fmt.Errorf("ring %v: stable line %d passed the install point %d before installation (EVS-16)", m.id, m.line.stable, m.recovery.install)
	case m.flow.personal < 1, m.flow.personal > largest,
		m.flow.accelerated > m.flow.personal, m.flow.global < m.flow.personal:
		return fmt.Errorf("ring %v: windows %+v of %d, tuned up to %d", m.id, m.flow, m.cfg.PersonalWindow, largest)
	case m.rest.held && m.phase != Operational:
		return fmt.Errorf("ring %v: the token is held while %v", m.id, m.phase)
	}
	return m.path.CheckInvariants()
}
