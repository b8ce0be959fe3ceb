// SPDX-License-Identifier: Apache-2.0

package path

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// Group is an address that should reach several daemons with one datagram: IP multicast, or the broadcast address of a
// network.
type Group struct {
	Addr    netip.AddrPort
	Members []netip.AddrPort // daemons that it should reach; this one may be among them
}

// group finds out whether the group address reaches the members that it should. A switch without their subscriptions, a
// firewall or a wrong broadcast address would keep every packet from a member that tokens do reach. Rings would then
// end for that reason one after the other.
//
// Deviation: the papers have a multicast that loses a packet now and then. Here, a ring begins with a copy for each
// member. A member sends a question to the group address, again and again after longer and longer times. Once all have
// answered, its packets go there, from the next visit on. If one of them is retransmitted, the member sends copies
// again and asks anew. A packet that is retransmitted twice goes to each member. So a group address that stops working
// costs a few rotations, and no configuration.
type group struct {
	questions
	to    []netip.AddrPort // members that the group address should reach, without this one; nil: it is not used
	open  bool             // all have answered: packets go to the group address
	told  Reach            // what operators know
	ready bool             // the first visit of the operational ring is over: operators know the configuration
}

// groupPatience is the delay before operators learn about missing answers, in token timeouts.
const groupPatience = 20

// groupWait is the longest time between two questions, in token timeouts. LIVE-10 then holds even if the network loses
// a few questions.
const groupWait = 12

// Reach is the state of the group address.
type Reach uint8

const (
	ReachNone  Reach = iota // there is none, or it should reach fewer than two other members
	ReachAsked              // answers are missing; each member gets its own copy of a packet
	ReachAll                // it reaches all members; packets go there
	ReachLacks              // as ReachAsked, for so long that something is wrong
)

// String is a sentence for operators, about "the group address".
func (r Reach) String() string {
	return [...]string{
		ReachNone:  "not used",
		ReachAsked: "being tested; until then, the daemon sends each packet to every daemon separately",
		ReachAll:   "reaches all daemons; the daemon sends each packet once",
		ReachLacks: "does not reach all daemons; the daemon sends each packet to every daemon separately",
	}[r]
}

// GroupStatus is a picture of the use of a group address.
type GroupStatus struct {
	Addr    netip.AddrPort
	Reach   Reach
	Missing Members // have not answered
}

// ToGroup reports whether packets go to the group address.
func (m *Machine) ToGroup() bool { return m.group.open }

func (m *Machine) startGroup(now time.Duration) {
	if m.cfg.Group == nil {
		return
	}
	for i, a := range m.addrs {
		if m.inGroup(i) && i != m.me {
			m.group.to = append(m.group.to, a)
		}
	}
	if len(m.group.to) < 2 {
		m.group.to = nil // one copy is at least one
		return
	}
	m.restart(now, now, &m.group.questions, m.inGroup)
}

func (m *Machine) inGroup(member int) bool {
	return slices.Contains(m.cfg.Group.Members, m.addrs[member])
}

func (m *Machine) visitGroup(now time.Duration, operational bool, fx *Effects) {
	g := &m.group
	switch {
	case g.to == nil:
		return
	case g.open && g.doubt && now-g.since >= doubtRest*m.cfg.TokenTimeout:
		g.open = false
		m.restart(now, now, &g.questions, m.inGroup)
	case !g.open && g.answered():
		g.open, g.doubt, g.since = true, false, now
	}
	if !g.open && now >= g.askAt {
		m.ask(now, &g.questions, packet.HeaderSize+packet.QuestionSize, packet.Send{To: g.to, Kind: packet.KindReach, Ring: true}, fx)
		g.every = min(g.every, groupWait*m.cfg.TokenTimeout)
	}
	switch {
	case !g.ready:
		g.ready = operational
	case g.open && g.told != ReachAll:
		g.told, fx.Reach = ReachAll, ReachAll
	case !g.open && g.told != ReachLacks && now-g.since >= groupPatience*m.cfg.TokenTimeout:
		g.told, fx.Reach = ReachLacks, ReachLacks
	}
}

func (m *Machine) groupStatus() GroupStatus {
	g := &m.group
	if g.to == nil {
		return GroupStatus{}
	}
	s := GroupStatus{Addr: m.cfg.Group.Addr, Reach: ReachAsked}
	switch {
	case g.open:
		s.Reach = ReachAll
	case g.told == ReachLacks:
		s.Reach = ReachLacks
	}
	for i, w := range g.wanted {
		if w {
			s.Missing = append(s.Missing, i)
		}
	}
	return s
}
