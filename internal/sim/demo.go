// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/packet"
)

// DemoHosts are the hosts of a demo. Each runs a daemon named by its letter, and the program of its user.
var DemoHosts = []struct{ Daemon, User string }{{"a", "ada"}, {"b", "ben"}, {"c", "cem"}, {"d", "dee"}, {"e", "eli"}}

const (
	// MaxDemo is the length of a demo in virtual time. At its end, the cluster stands still.
	MaxDemo = 5 * time.Minute

	demoTimeout = 400 * time.Millisecond // of the token
	demoDelay   = 6 * time.Millisecond   // between two daemons; the token makes many rotations before it counts as lost
	demoJitter  = 2 * time.Millisecond
	demoBytes   = 16 // of a message. Their values are random, so that a packet shows which messages it has
	demoOpen    = 64 // number of newest messages to search for in packets
)

// Demo is a small cluster for people to watch. Its history depends only on the seed and the actions, so a link can
// repeat it. Its clock begins when all programs see each other.
type Demo struct {
	w       *World
	chat    *rand.Rand // which programs send messages on their own, and when
	begin   time.Duration
	actions []DemoAction // all of them, in order of time
	next    int          // the first that is not done
	talking int          // counts the times that programs started or stopped talking; they talk if it is odd
	losing  []bool       // hosts that the next message does not reach
	lock    demoLock     // without programs, unless the first action is "data"
	scene   Scene
	hosts   []hostState
	notes   []*note
	byBody  map[uint64]*note // by digest
	tokens  map[evs.RingID]uint64
	rings   map[evs.RingID]bool // reported
	lost    map[loss]bool       // reported
	views   map[evs.ViewID]bool // reported
}

// note is a message of a program.
type note struct {
	name     string // such as a3: the third of the program at daemon a
	host     int
	body     []byte
	sent     []sending
	received []int
}

// sending says when a daemon sends a message.
type sending struct {
	at   time.Duration
	from int
}

// loss identifies the daemons on a side of a partition that have lost the token of a ring.
type loss struct {
	ring evs.RingID
	part int
}

// Scene has the events since the previous scene. Times are microseconds on the clock of the demo.
type Scene struct {
	Now      int64       `json:"now"`
	Over     bool        `json:"over,omitempty"`    // the time is at MaxDemo
	Failure  string      `json:"failure,omitempty"` // a broken rule of the protocol: a bug
	Flights  []Flight    `json:"flights,omitempty"`
	Hosts    []HostState `json:"hosts,omitempty"`
	Said     []Said      `json:"said,omitempty"`
	Receipts []Receipt   `json:"receipts,omitempty"`
	Locks    []LockState `json:"locks,omitempty"`
	Events   []DemoEvent `json:"events,omitempty"`
}

// Flight is a packet on its way between two daemons.
type Flight struct {
	Kind     string   `json:"kind"` // token, data, join or commit
	From     int      `json:"from"`
	To       int      `json:"to"`
	Sent     int64    `json:"sent"`
	Arrives  int64    `json:"arrives"`
	Lost     bool     `json:"lost,omitempty"` // it disappears on the way
	Ring     string   `json:"ring,omitempty"` // of a token
	Messages []string `json:"messages,omitempty"`
}

// HostState is the state of a host from a moment on.
type HostState struct {
	At   int64 `json:"at"`
	Host int   `json:"host"`
	hostState
}

type hostState struct {
	State   string `json:"state"` // down, searching, agreeing or ring
	Paused  bool   `json:"paused,omitempty"`
	Part    int    `json:"part"` // of the network: hosts with the same number reach each other
	Ring    string `json:"ring,omitempty"`
	Members []int  `json:"members,omitempty"`
}

func (s *hostState) equal(o *hostState) bool {
	return s.State == o.State && s.Paused == o.Paused && s.Part == o.Part && s.Ring == o.Ring && slices.Equal(s.Members, o.Members)
}

// Said is a message that a program sends to its daemon. There it waits until a flight has it.
type Said struct {
	At      int64  `json:"at"`
	Host    int    `json:"host"`
	Message string `json:"message"`
}

// Receipt is a message or a view that a program receives.
type Receipt struct {
	At      int64  `json:"at"`
	Host    int    `json:"host"`
	Message string `json:"message,omitempty"`
	View    string `json:"view,omitempty"` // its identity, the same at all members
	Members []int  `json:"members,omitempty"`
}

// DemoEvent describes an event in a sentence.
type DemoEvent struct {
	At   int64  `json:"at"`
	Kind string `json:"kind"` // message, action, trouble, ring, view or lock
	Text string `json:"text"`
}

// NewDemo starts a cluster and waits until all programs see each other. Each action is performed at its time.
func NewDemo(seed uint64, actions []DemoAction) (*Demo, error) {
	if err := checkActions(actions); err != nil {
		return nil, err
	}
	n := len(DemoHosts)
	w := newWorld(seed)
	d := &Demo{
		w: w, chat: rand.New(rand.NewPCG(seed, 0xc4a7)), actions: slices.Clone(actions), losing: make([]bool, n), hosts: make([]hostState, n), byBody: map[uint64]*note{},
		tokens: map[evs.RingID]uint64{}, rings: map[evs.RingID]bool{}, lost: map[loss]bool{}, views: map[evs.ViewID]bool{},
	}
	w.ring = ringDefaults(demoTimeout)
	w.isDemo = true
	w.net = newNetwork(n, Quality{Delay: demoDelay, Jitter: demoJitter})
	w.net.watch, w.net.dropIf = d.flight, d.lose
	w.groups = []string{"demo"}
	for i, x := range DemoHosts {
		w.after(0, w.addHost(x.Daemon, true).start)
		c := w.addClient(x.User, i)
		c.wanted[0] = true
		c.dialLater(time.Millisecond)
	}
	if hasData(actions) {
		d.addData(seed)
		d.next++ // it is done, so a visitor's action at time 0 does not replace it
	}
	for !d.complete() || !d.lock.ready() {
		if w.now > 10*time.Second || w.failure != nil {
			return nil, errors.Join(errors.New("the cluster does not start"), d.failure())
		}
		w.runUntil(w.now + demoTimeout/4)
		d.tell()
	}
	d.begin = w.now
	flights := d.scene.Flights
	d.scene = Scene{}
	for _, f := range flights[max(len(flights)-len(DemoHosts), 0):] {
		if f.Kind == packet.KindToken.String() { // the last one shows the place of the token
			f.Sent, f.Arrives = f.Sent-d.begin.Microseconds(), f.Arrives-d.begin.Microseconds()
			d.scene.Flights = append(d.scene.Flights, f)
		}
	}
	for i, h := range d.hosts {
		d.scene.Hosts = append(d.scene.Hosts, HostState{Host: i, hostState: h})
		v := w.clients[i].views[0]
		d.scene.Receipts = append(d.scene.Receipts, Receipt{Host: i, View: viewName(v.ID), Members: membersOf(v)})
	}
	return d, nil
}

// complete reports whether all programs have a view of all.
func (d *Demo) complete() bool {
	return !slices.ContainsFunc(d.w.clients, func(c *client) bool { return c.views[0] == nil || len(c.views[0].Members) < len(DemoHosts) })
}

// failure is a broken rule, or nil.
func (d *Demo) failure() error {
	if d.w.failure == nil {
		return nil
	}
	return errors.New(d.w.failure.String())
}

// Now returns the time on the clock of the demo.
func (d *Demo) Now() time.Duration { return d.w.now - d.begin }

// Advance runs the demo up to a time.
func (d *Demo) Advance(to time.Duration) {
	to = min(to, MaxDemo)
	for d.next < len(d.actions) && d.actions[d.next].At <= to {
		a := &d.actions[d.next]
		d.next++
		d.run(a.At)
		d.perform(a)
		d.tell()
	}
	d.run(to)
}

// run is Advance without actions.
func (d *Demo) run(to time.Duration) {
	w, end := d.w, d.begin+to
	for w.failure == nil && w.events.Next() <= end {
		w.runUntil(w.events.Next())
		d.tell()
	}
	if w.failure == nil {
		w.runUntil(end)
	}
}

// Do performs an action at the next full millisecond, and returns it with that time.
func (d *Demo) Do(action string) (DemoAction, error) {
	at := (d.Now() + time.Millisecond - 1).Truncate(time.Millisecond)
	a, err := parseAction(strconv.FormatInt(at.Milliseconds(), 10) + action)
	if err == nil {
		err = checkActions(append(slices.Clone(d.actions[:d.next]), a))
	}
	if err != nil {
		return a, err
	}
	d.actions = append(d.actions[:d.next], a) // later actions belong to another history
	d.Advance(at)
	return a, nil
}

// Actions returns all actions of the history, including future ones.
func (d *Demo) Actions() []DemoAction { return d.actions }

// Scene returns the events since the last call.
func (d *Demo) Scene() Scene {
	s := d.scene
	d.scene = Scene{}
	s.Now, s.Over = d.Now().Microseconds(), d.Now() >= MaxDemo
	if err := d.failure(); err != nil {
		s.Failure = err.Error()
	}
	return s
}

// perform carries out an action. Actions that are impossible at their time, such as the start of a running daemon, do
// nothing.
func (d *Demo) perform(a *DemoAction) {
	w := d.w
	if w.failure != nil {
		return
	}
	w.guard(func() {
		for _, i := range a.Hosts {
			h, c := w.hosts[i], w.clients[i]
			switch a.Do {
			case "say":
				d.say(i)
			case "lock", "unlock":
				d.want(i, a.Do == "lock")
			case "kill":
				if h.node != nil {
					c.retired = true
					c.hang(true)
					h.crash()
					d.lock.crash(i)
					d.event("action", "Host %s crashes, with its daemon and program. The others do not know it yet.", h.name)
				}
			case "start":
				if h.node == nil {
					h.start()
					c.retired = false
					c.dialLater(time.Millisecond)
					d.event("action", "Host %s starts again.", h.name)
				}
			case "pause":
				if h.node != nil && !h.paused {
					h.pause()
					d.event("action", "Daemon %s is paused, as by a debugger. The others do not know it yet.", h.name)
				}
			case "resume":
				if h.paused {
					d.event("action", "Daemon %s goes on, and finds what has waited for it.", h.name)
					h.resume()
				}
			}
		}
		switch a.Do {
		case "lose":
			for _, i := range a.Hosts {
				d.losing[i] = true
			}
			d.event("action", "The next message gets lost on its way to %s.", d.daemons(a.Hosts))
		case "cut":
			part := make([]int, len(w.hosts))
			for _, i := range a.Hosts {
				part[i] = 1
			}
			w.net.partition(w.now, part)
			d.event("action", "The network is cut between %s and %s.", d.daemons(where(part, 0)), d.daemons(a.Hosts))
		case "heal":
			w.net.heal(w.now)
			d.event("action", "The network is whole again. The sides do not know it yet.")
		case "talk", "hush":
			if begin := a.Do == "talk"; begin != (d.talking%2 == 1) {
				d.talking++
				if begin {
					d.talk(d.talking)
				}
			}
		}
	})
}

// where lists the positions of x.
func where(list []int, x int) (at []int) {
	for i, y := range list {
		if y == x {
			at = append(at, i)
		}
	}
	return at
}

// talk lets a random program send a message now and then, until an action stops the programs.
func (d *Demo) talk(turn int) {
	pause := 100*time.Millisecond + time.Duration(d.chat.Int64N(int64(200*time.Millisecond)))
	d.w.after(pause, func() {
		if d.talking == turn {
			d.say(d.chat.IntN(len(DemoHosts)))
			d.talk(turn)
		}
	})
}

// say lets the program at a host send a message to the group.
func (d *Demo) say(host int) {
	w := d.w
	c := w.clients[host]
	id := c.multicast(w.groups, evs.Agreed, demoBytes, false)
	if id == 0 {
		return // it is not connected
	}
	m := &note{name: fmt.Sprint(DemoHosts[host].Daemon, c.sent), host: host, body: slices.Clone(w.scratch[:demoBytes])}
	d.byBody[digest(c.sess.Name, int16(id), m.body)] = m
	if d.notes = append(d.notes, m); len(d.notes) > demoOpen {
		d.notes = slices.Delete(d.notes, 0, 1)
	}
	d.scene.Said = append(d.scene.Said, Said{d.time(w.now), host, m.name})
	d.event("message", "%s sends %s. It waits at daemon %s for the token.", title(c.user), m.name, w.hosts[host].name)
}

// flight records a packet that a daemon sends.
func (d *Demo) flight(from, to int, s *packet.Send, at time.Duration) {
	f := Flight{Kind: s.Kind.String(), From: from, To: to, Sent: d.time(d.w.now), Arrives: d.time(at), Lost: at == 0}
	if f.Lost {
		f.Arrives = d.time(d.w.now + demoDelay)
	}
	switch s.Kind {
	case packet.KindToken:
		var t packet.Token
		if packet.ParseToken(s.Bytes[packet.HeaderSize:], &t) != nil || t.TokenSeq <= d.tokens[t.Ring] {
			return // retransmitted, but already there: the ring has only one token
		}
		if !f.Lost {
			d.tokens[t.Ring] = t.TokenSeq
		}
		f.Ring = t.Ring.String()
	case packet.KindData:
		for _, m := range d.carried(s.Bytes) {
			f.Messages = append(f.Messages, m.name)
			d.sent(m, from)
		}
	case packet.KindJoin, packet.KindCommit:
	default:
		return // probes and measurements
	}
	d.scene.Flights = append(d.scene.Flights, f)
}

// carried lists the messages in a packet of data.
func (d *Demo) carried(packet []byte) (list []*note) {
	for _, m := range d.notes {
		if bytes.Contains(packet, m.body) {
			list = append(list, m)
		}
	}
	return list
}

// sent records that a daemon sends a message, once for all receivers.
func (d *Demo) sent(m *note, from int) {
	first := len(m.sent) == 0
	if now := (sending{d.w.now, from}); !slices.Contains(m.sent, now) {
		m.sent = append(m.sent, now)
		switch h := d.w.hosts[from]; {
		case first:
			d.event("message", "Daemon %s has the token, so it sends %s to the others.", h.name, m.name)
		case h.node.State() == membership.StateOperational:
			d.event("message", "Daemon %s sends %s again, because another daemon has missed it.", h.name, m.name)
		default:
			d.event("message", "Daemon %s has %s, and sends it to those who have missed it.", h.name, m.name)
		}
	}
}

// lose is the filter of the network: it drops the next message to each host that an action names.
func (d *Demo) lose(_, to int, k packet.Kind, b []byte) bool {
	if k != packet.KindData || !d.losing[to] || len(d.carried(b)) == 0 {
		return false
	}
	d.losing[to] = false
	return true
}

// time is a moment on the clock of the demo.
func (d *Demo) time(at time.Duration) int64 { return (at - d.begin).Microseconds() }

// tell records the changes of the hosts, and the events that daemons and programs have seen.
func (d *Demo) tell() {
	w := d.w
	part, _ := w.parts()
	for i, h := range w.hosts {
		s := hostState{State: "down", Paused: h.paused, Part: part[i]}
		if h.node != nil {
			switch h.node.State() {
			case membership.StateOperational:
				s.State = "ring"
			case membership.StateCommit, membership.StateRecover:
				s.State = "agreeing"
			default:
				s.State = "searching"
			}
			if len(h.conf) > 0 {
				s.Ring = h.confID.String()
			}
			for _, p := range h.conf {
				s.Members = append(s.Members, w.hostOf(p))
			}
		}
		if !s.equal(&d.hosts[i]) {
			d.hosts[i] = s
			d.scene.Hosts = append(d.scene.Hosts, HostState{d.time(w.now), i, s})
		}
	}
	for i := range w.history {
		d.record(&w.history[i], part)
	}
	w.history = w.history[:0]
	d.tellLock()
}

// record records an event that a daemon or a program has seen.
func (d *Demo) record(t *evs.Trace, part []int) {
	host := d.w.hostOf(t.Proc)
	switch t.Kind {
	case evs.TraceClientMsg:
		if m := d.byBody[t.Digest]; m != nil {
			d.scene.Receipts = append(d.scene.Receipts, Receipt{At: d.time(time.Duration(t.At)), Host: host, Message: m.name})
			d.received(m, host)
		}
	case evs.TraceView:
		d.scene.Receipts = append(d.scene.Receipts, Receipt{At: d.time(time.Duration(t.At)), Host: host, View: viewName(t.View.ID), Members: membersOf(t.View)})
		if !d.views[t.View.ID] {
			d.views[t.View.ID] = true
			d.event("view", "%s", viewText(t.View))
		}
	case evs.TraceTokenLost:
		if l := (loss{t.Conf.New, part[host]}); !d.lost[l] {
			d.lost[l] = true
			d.event("trouble", "Daemon %s has waited too long for the token. It gives up the ring and looks for the others.", t.Proc.Name)
		}
	case evs.TraceConf:
		if t.Conf.Kind == evs.Regular && !d.rings[t.Conf.New] {
			d.rings[t.Conf.New] = true
			d.event("ring", "%s", d.ringText(host, t))
		}
	default:
	}
}
