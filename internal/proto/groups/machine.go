// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"bytes"
	"fmt"
	"iter"
	"math"
	"slices"

	"evensong/internal/proto/evs"
)

// DefaultStateBytes is the default size of a state's parts. A part fits into one packet of the ring, with space to
// spare.
const DefaultStateBytes = 60_000

// MaxQueueBytes bounds the messages that wait for the end of an exchange. The ring's windows let a fast daemon
// originate far less before all have the last state. Beyond the bound, messages are dropped with DropQueueFull.
const MaxQueueBytes = 64 << 20

// maxSenderNames bounds the cache of private names of senders. It is emptied when full.
const maxSenderNames = 1 << 14

// Config is fixed at New.
type Config struct {
	Me evs.ProcID
	// StateBytes is the size at which a state is divided into parts, in bytes. Zero means DefaultStateBytes. A part is
	// larger only if it holds a single member.
	StateBytes int
	// Steps bounds the work between two calls of Effects.Reset: see Continue. Zero means DefaultSteps.
	Steps int
}

// State follows from the stream of configurations. The package documentation has the table.
type State uint8

const (
	// Fresh: no configuration yet.
	Fresh State = iota
	// Stable: all members of the configuration hold this table.
	Stable
	// Transitional: between two rings, from an agreed table.
	Transitional
	// Exchange: states of other table sets are awaited.
	Exchange
	// Aborted: between two rings, the exchange on the old one did not end.
	Aborted
	// Learning: the configuration has begun for clients of other daemons. No session here is in a group, and the table
	// is on its way.
	Learning
)

var stateNames = [...]string{Fresh: "fresh", Stable: "stable", Transitional: "transitional", Exchange: "exchange", Aborted: "aborted", Learning: "learning"}

// String is the lower-case word.
func (s State) String() string { return stateNames[s] }

// moves are the transitions that exist (EVS-6).
var moves = [...][]State{
	Fresh:        {Exchange},
	Stable:       {Transitional},
	Transitional: {Exchange},
	Exchange:     {Stable, Aborted, Learning},
	Aborted:      {Exchange},
	Learning:     {Stable, Exchange},
}

// Machine is the group layer of one daemon. Methods must not be called concurrently. Equal inputs give equal effects.
// Effects says how long payloads must stay valid.
type Machine struct {
	cfg   Config
	state State

	// Configurations. conf is the last regular one, nil only in Fresh. index is its Index as a map. came holds the
	// members of the transitional configuration in force, nil in regular ones. peers are the daemons known to hold our
	// table, in ring order, Me among them (see the package documentation).
	conf  *evs.Configuration
	index map[evs.ProcID]int
	came  map[evs.ProcID]bool
	peers []evs.ProcID
	why   evs.Detail // reasons of the configurations since the last completed exchange

	// primary is the last value that sessions got for the configuration of their messages and views (PC-7). The
	// transitional configuration revokes it. When the exchange ends, they get the new value, before the views of the
	// new configuration.
	primary evs.Primary

	// View ids: the configuration in which changes happen, and how many ids it has given away.
	idConf  evs.ConfID
	counter uint64

	// The table: by name, in the order of names, and by daemon and session. A group has members, a session is in
	// groups. A change touches only its own groups and sessions, and updates digest.
	groups  map[string]*group
	names   groupSet
	ended   groupSet // groups whose view has ended: signalled
	rosters map[evs.ProcID]*roster
	digest  digest

	// Sessions of this daemon, closed ones too, from Open until their disconnect is ordered.
	local  map[uint64]*local
	byUser map[string]*local
	stamp  uint64 // of the last message routed; no open local's stamp is above it
	routed *group // the group of the last message; nil: none, or it was dropped

	// Unfinished work, and the inputs that wait for its end: see work.go.
	job          func(fx *Effects) bool // does a step, and reports whether there are more; nil: no unfinished work
	waiting      []input
	waitingBytes int
	waitingConfs int

	checked bool // CheckInvariants has seen the present table

	senders map[senderKey]string // private names of recent senders
	last    struct {             // the sender of the last message: packets hold runs of messages of one session
		inc     evs.Incarnation
		user    string
		private string // empty: none yet
	}

	ex      exchange
	telling *telling // this daemon's state, while it sends one
	lesson  *stream  // this daemon's state, while it goes to daemons without groups, and clients can send
}

type group struct {
	name      string
	id        evs.ViewID
	signalled bool      // the view has ended for us: members are, or soon will be, out of reach (GRP-7)
	members   []*Member // in the order of views, at least one
	locals    []*local  // the sessions of this daemon among them, in the same order
	digest    digest    // viewDigest
}

// roster has the sessions of a daemon that are in groups, at least one.
type roster struct {
	sessions    map[uint64]*session
	list        []*session // the same, in an order that depends only on inputs
	memberships int
}

type session struct {
	Member
	home   *roster
	place  int // in its list
	groups groupSet
	digest digest // sessionDigest
}

// local is a session of this daemon.
type local struct {
	num     uint64
	user    string
	notices bool
	closed  bool
	stamp   uint64 // of the last message that it got, to prevent duplicates (GRP-8); once closed, above all messages
}

type senderKey struct {
	inc  evs.Incarnation
	user string
}

// New returns a machine without sessions that waits for its first configuration.
func New(cfg Config) *Machine {
	if cfg.Me.IsZero() || len(cfg.Me.Name) > MaxName {
		panic(fmt.Sprintf("groups: daemon %v", cfg.Me))
	}
	if cfg.StateBytes <= 0 {
		cfg.StateBytes = DefaultStateBytes
	}
	if cfg.Steps <= 0 {
		cfg.Steps = DefaultSteps
	}
	return &Machine{
		cfg:     cfg,
		peers:   []evs.ProcID{cfg.Me},
		groups:  make(map[string]*group),
		rosters: make(map[evs.ProcID]*roster),
		local:   make(map[uint64]*local),
		byUser:  make(map[string]*local),
		senders: make(map[senderKey]string),
	}
}

// Open adds a session of this daemon, which can receive from then on. user is the user part of its private name, which
// no other session may have until its disconnect is reported in Effects.Gone; num is never used twice. A session with
// notices gets views, signals and self-leaves, one without gets only messages. Open panics if num or user are in use,
// or illegal.
func (m *Machine) Open(num uint64, user string, notices bool) {
	m.checked = false
	if user == "" || len(user) > MaxName {
		panic(fmt.Sprintf("groups: session name of %d bytes", len(user)))
	}
	if m.local[num] != nil || m.byUser[user] != nil {
		panic(fmt.Sprintf("groups: session %d %q opened twice (GRP-15)", num, user))
	}
	l := &local{num: num, user: user, notices: notices}
	m.local[num], m.byUser[user] = l, l
}

// Close stops all deliveries to a session at once. It stays a member of its groups until its disconnect, which the
// caller submits, takes its place in the order. Unknown and closed sessions are ignored.
func (m *Machine) Close(num uint64) {
	m.checked = false
	if l := m.local[num]; l != nil {
		l.closed, l.stamp = true, math.MaxUint64
	}
}

// HandleMessage takes the next message of the order. service is its service level. It returns the delivery whose Data
// aliases payload, or nil. Other deliveries are of earlier messages, which this package has copied.
func (m *Machine) HandleMessage(sender evs.ProcID, service evs.Service, payload []byte, fx *Effects) *Delivery {
	data := len(payload) > 0 && isData(payload)
	m.checked = m.checked && data
	if m.More() {
		m.wait(input{sender: sender, service: service, payload: payload}, fx)
		return nil
	}
	at := len(fx.Deliveries)
	if m.message(sender, service, payload, fx); m.More() {
		m.work(fx)
	}
	if data && len(fx.Deliveries) > at && fx.Deliveries[at].Kind == KindData {
		return &fx.Deliveries[at]
	}
	return nil
}

func (m *Machine) message(sender evs.ProcID, service evs.Service, payload []byte, fx *Effects) {
	if len(payload) == 0 {
		fx.drop(DropMalformed, sender)
		return
	}
	switch op(payload[0]) {
	case opState, opDigest:
		m.handleState(sender, service, payload, fx)
		return
	}
	switch m.state {
	case Fresh:
		fx.drop(DropEarly, sender)
	case Exchange:
		m.enqueue(sender, service, payload, fx)
	case Aborted:
		fx.drop(DropAborted, sender)
	case Learning:
		switch {
		case isData(payload):
			m.route(sender, service, payload, fx) // it may be for a private name
		case m.came == nil:
			m.enqueue(sender, service, payload, fx)
		}
	case Stable, Transitional:
		if isData(payload) {
			m.route(sender, service, payload, fx)
		} else {
			m.change(sender, service, payload, fx)
		}
	default:
		panic("groups: state " + m.state.String())
	}
}

// Primary is the last value that sessions got. During an exchange, it is not that of the configuration.
func (m *Machine) Primary() evs.Primary { return m.primary }

// PrimaryRing is the number of the ring that has given sessions the mark. It is zero unless Primary is PrimaryYes.
func (m *Machine) PrimaryRing() uint32 {
	if m.primary != evs.PrimaryYes {
		return 0
	}
	return uint32(m.conf.ID.New.Seq) // as in the ID of a view
}

func (m *Machine) enter(to State) {
	if !slices.Contains(moves[m.state], to) {
		panic(fmt.Sprintf("groups: transition from %v to %v", m.state, to))
	}
	m.state = to
}

// State is for status and tests.
func (m *Machine) State() State { return m.state }

// Exchanging reports whether an exchange is under way, or waits for the end of earlier work. Until it ends
// (Effects.Ready), no client messages may be originated: neither new ones, nor those that wait for the ring since an
// earlier configuration (groups.md, step 2).
func (m *Machine) Exchanging() bool {
	return m.state == Exchange || m.state == Learning || m.configured()
}

// Groups are the names of all groups of the configuration, sorted.
func (m *Machine) Groups() []string { return slices.Collect(m.GroupsAfter("")) }

// GroupsAfter returns the names of the groups after name, sorted. name need not exist. No input may be handled
// meanwhile.
func (m *Machine) GroupsAfter(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for g := range m.names.after(name) {
			if !yield(g.name) {
				return
			}
		}
	}
}

// MembersFrom returns at most n members of a group in the order of views, from number first on, and the total. The
// machine owns the slice: it must not be changed, and is valid until the next input.
func (m *Machine) MembersFrom(group string, first uint32, n int) (page []*Member, total int) {
	g := m.groups[group]
	if g == nil {
		return nil, 0
	}
	total = len(g.members)
	from := int(min(int64(first), int64(total)))
	return g.members[from:min(from+n, total)], total
}

// Members returns the members of a group in the order of views, nil if there is no such group. In a transitional
// configuration this includes members out of reach. The caller owns the slice, not the Members.
func (m *Machine) Members(group string) []*Member {
	if g := m.groups[group]; g != nil {
		return slices.Clone(g.members)
	}
	return nil
}

// ViewID is the id of a group's view; ok is false if there is no such group.
func (m *Machine) ViewID(group string) (id evs.ViewID, ok bool) {
	if g := m.groups[group]; g != nil {
		return g.id, true
	}
	return evs.ViewID{}, false
}

// IsMember reports whether a session of this daemon is a member of a group.
func (m *Machine) IsMember(num uint64, group string) bool {
	s := m.session(m.cfg.Me, num)
	return s != nil && s.groups.has(group)
}

// route delivers a message to its local recipients (client-protocol 4.4, 5.1; GRP-8, GRP-13). It allocates nothing once
// the arenas of fx have grown.
func (m *Machine) route(sender evs.ProcID, service evs.Service, payload []byte, fx *Effects) {
	firstName, first, at := len(fx.names), len(fx.sessions), len(fx.Deliveries)
	fx.Deliveries = append(fx.Deliveries, Delivery{}) // in place, and removed if the message has no recipient here
	d := &fx.Deliveries[at].Data
	user, names, ok := parseData(payload, fx.names, d)
	fx.names = names
	if !ok {
		fx.Deliveries = fx.Deliveries[:at]
		fx.drop(DropMalformed, sender)
		return
	}
	request, session := d.Request, d.Session
	m.stamp++
	if d.Type&TypeSelfDiscard != 0 && sender == m.cfg.Me {
		if l := m.local[d.Session]; l != nil && !l.closed {
			l.stamp = m.stamp // as if it had it already (GRP-18)
		}
	}
	for _, name := range d.Groups {
		if len(name) > 0 && name[0] == '#' {
			if l := m.private(name); l != nil && l.stamp < m.stamp {
				l.stamp = m.stamp
				fx.sessions = append(fx.sessions, l.num)
			}
			continue
		}
		g := m.routed
		if g == nil || g.name != string(name) {
			if g = m.groups[string(name)]; g == nil {
				continue
			}
			m.routed = g
		}
		for _, l := range g.locals {
			if l.stamp < m.stamp {
				l.stamp = m.stamp
				fx.sessions = append(fx.sessions, l.num)
			}
		}
	}
	if len(fx.sessions) == first {
		fx.names = fx.names[:firstName]
		fx.Deliveries = fx.Deliveries[:at]
	} else {
		private := m.senderName(sender, user)
		d.Sender = private[1 : 1+len(user)]
		x := &fx.Deliveries[at]
		x.Kind, x.Sessions, x.Sender, x.Service = KindData, fx.since(first), private, service
	}
	if request != 0 {
		m.answer(sender, session, Delivery{Kind: KindReceipt, Request: request}, fx)
	}
}

// answer delivers d to the session with the request, if that is an open session of this daemon.
func (m *Machine) answer(sender evs.ProcID, num uint64, d Delivery, fx *Effects) {
	if sender != m.cfg.Me {
		return
	}
	if l := m.local[num]; l != nil && !l.closed {
		first := len(fx.sessions)
		fx.sessions = append(fx.sessions, num)
		d.Sessions = fx.since(first)
		fx.Deliveries = append(fx.Deliveries, d)
	}
}

// private finds the open session of this daemon that a name "#user#daemon" addresses. The user part may be a short one.
func (m *Machine) private(name []byte) *local {
	i := bytes.IndexByte(name[1:], '#')
	if i < 0 || string(name[i+2:]) != m.cfg.Me.Name {
		return nil
	}
	if num, ok := evs.ParseShortUser(name[1 : 1+i]); ok {
		if l := m.local[num]; l != nil && !l.closed && !evs.FitsOriginal(l.user) {
			return l
		}
		return nil
	}
	if l := m.byUser[string(name[1:1+i])]; l != nil && !l.closed {
		return l
	}
	return nil
}

func (m *Machine) senderName(p evs.ProcID, user []byte) string {
	if l := &m.last; l.private != "" && l.inc == p.Inc && l.user == string(user) {
		return l.private
	}
	s, ok := m.senders[senderKey{p.Inc, string(user)}]
	if !ok {
		if len(m.senders) >= maxSenderNames {
			clear(m.senders)
		}
		u := string(user)
		s = privateName(u, p)
		m.senders[senderKey{p.Inc, u}] = s
	}
	m.last.inc, m.last.user, m.last.private = p.Inc, s[1:1+len(user)], s
	return s
}

func privateName(user string, p evs.ProcID) string { return "#" + user + "#" + p.Name }
