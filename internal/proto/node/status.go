// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/order"
	"evensong/internal/proto/peers"
	"evensong/internal/proto/ring"
	"evensong/internal/proto/session"
)

// maxChanges configurations are remembered with the reason why they came.
const maxChanges = 16

// Change is one configuration that was installed, and why.
type Change struct {
	At      time.Duration
	Ring    evs.RingID
	Members []evs.ProcID
	Joined  []evs.ProcID       // daemons that were not in the previous configuration
	Gone    []evs.ProcID       // daemons that were only in the previous one
	Causes  []membership.Cause // reasons for the end of the previous configuration; must not be changed
}

// Status is a picture of the daemon for operators. Its size does not depend on how many clients and groups there are.
type Status struct {
	Me          evs.ProcID
	Membership  membership.State
	GroupState  groups.State
	Conf        *evs.Configuration // nil before the first; must not be changed
	Primary     evs.Primary        // as sessions see it; may differ from that of Conf during a change
	Ballot      membership.Ballot  // how the primary decision of Conf was made; must not be changed
	Ring        ring.Status        // zero before the first configuration
	Stats       Stats
	Groups      int
	Stalled     int // clients whose input waits for the token
	Waiting     int // bytes of clients that wait for the token
	Peers       []membership.Peer
	Slowdown    int      // factor by which overload has stretched this daemon's timers
	Starved     bool     // its timers have lately run late again and again
	Overloaded  []string // other daemons that are heard, and have stretched their timers
	Departed    []peers.Departure
	Flapping    []string // daemons that stay out because they stall again and again, this one included
	Lossy       []string // daemons that stay out because most of their links lose packets, this one included
	Late        []string // daemons that stay out because they answer late, this one included
	Delays      Delays
	Strangers   []admit.Stranger // daemons of other clusters that send to this one
	Unlisted    []admit.Stranger // see Machine.Unlisted
	RefusedBy   []admit.Stranger // daemons that do not list this one, which has neither a file nor a key
	TooOld      []order.Older    // daemons that this one refuses for their release
	Reach       Reach
	Excludable  []string      // members that a roll call may exclude
	Timeout     time.Duration // token timeout in force
	FixedTimers bool          // the file sets timers, so they do not stretch
	Levels      []uint8       // of the members of Conf
	// TLSRequired: clients over TCP without TLS are refused.
	TLSRequired bool
	// Unstored and Unserved are the results of Machine.Unstored.
	Unstored, Unserved bool
	Nameless           bool     // in no ring, because another daemon has this one's name
	IsReaching         bool     // groups wait for the peers of this starting daemon
	Changes            []Change // the last ones, oldest first; must not be changed

	// Partition is the component of each daemon while an operator's partition is in force, nil otherwise. It ends at
	// PartitionUntil if it is not renewed. The map must not be changed.
	Partition      map[string]int
	PartitionUntil time.Duration
}

// Status returns the state of the daemon. It changes nothing.
func (m *Machine) Status(now time.Duration) Status {
	s := Status{
		Me: m.cfg.Me, Membership: m.order.Membership().State(), GroupState: m.groups.State(), Conf: m.order.Configuration(), Primary: m.groups.Primary(),
		Ballot: m.order.Membership().Ballot(), TLSRequired: m.cfg.Session.TLSRequired,
		Stats: m.Stats(), Groups: m.groups.Count(), Stalled: len(m.stalled), Waiting: m.order.QueuedAll(),
		Changes: slices.Clone(m.changes), Peers: m.order.Membership().Peers(now),
	}
	s.Slowdown, s.Starved = m.order.Detector().Slowdown(), m.order.Detector().LacksCPU(now)
	s.Overloaded, s.Timeout = m.order.Detector().Overloaded(now), m.order.Detector().TokenTimeout()
	s.Flapping = m.order.Detector().Flapping(now)
	s.Departed = m.order.Table().Departed()
	s.Lossy = m.order.Detector().Lossy(now)
	s.Late = m.order.Detector().Late(now)
	s.Delays = m.delays(now)
	s.Strangers = m.order.Gate().Strangers(now)
	s.Unlisted, s.RefusedBy = m.Unlisted(now), m.order.Membership().RefusedBy(now)
	s.TooOld = m.TooOld(now)
	s.Reach = m.reach.Reach
	s.IsReaching = m.holdsGroups
	s.Excludable = m.order.Detector().Excludable(now)
	s.FixedTimers = m.cfg.Membership.FixedTimers
	s.Stats.Closed = maps.Clone(m.stats.Closed)
	if r := m.order.Ring(); r != nil {
		s.Ring = r.Status()
	}
	if s.Conf != nil {
		for _, p := range s.Conf.Members {
			s.Levels = append(s.Levels, m.order.Membership().LevelOf(p))
		}
	}
	s.Partition, s.PartitionUntil = m.order.Partitioned(now)
	s.Unstored, s.Unserved = m.Unstored()
	_, s.Nameless = m.order.Membership().Nameless()
	return s
}

// Pace returns the token timeout in force, and whether the daemon gets too little processor time.
func (m *Machine) Pace(now time.Duration) (tokenTimeout time.Duration, starved bool) {
	return m.order.Detector().TokenTimeout(), m.order.Detector().LacksCPU(now)
}

// Peers are the other daemons that have spoken lately.
func (m *Machine) Peers(now time.Duration) []membership.Peer { return m.order.Membership().Peers(now) }

// AddrOf returns the address of another daemon. It is invalid if it is unknown.
func (m *Machine) AddrOf(p evs.ProcID) netip.AddrPort { return m.order.Membership().AddrOf(p) }

// remember notes why a configuration was installed.
func (m *Machine) remember(now time.Duration, before, conf *evs.Configuration) {
	c := Change{At: now, Ring: conf.ID.New, Members: conf.Members, Causes: m.order.Membership().Causes()}
	if before != nil {
		c.Joined, c.Gone = without(conf.Members, before.Members), without(before.Members, conf.Members)
	}
	m.changed++
	if len(m.changes) == maxChanges {
		m.changes = slices.Delete(m.changes, 0, 1)
	}
	m.changes = append(m.changes, c)
}

// ChangesAfter returns the membership changes since the daemon's start without the first n, as far as they are
// remembered. They must not be changed.
func (m *Machine) ChangesAfter(n int) []Change {
	return m.changes[max(len(m.changes)-max(m.changed-n, 0), 0):]
}

// notePrimary says when this daemon comes into a primary configuration, and when it is in none any more, and why. b is
// how conf came about.
func notePrimary(before, conf *evs.Configuration, b membership.Ballot, fx *Effects) {
	was := before != nil && before.Primary == evs.PrimaryYes
	attrs := []evs.Attr{{Key: "ring", Value: conf.ID.New.String()}, {Key: "members", Value: len(conf.Members)}}
	switch is := conf.Primary == evs.PrimaryYes; {
	case is && !was:
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Info, Text: "primary: this membership has a majority of the daemons", Attrs: attrs})
	case was && !is:
		reason := "no connected daemon has a PrimaryRule in its file"
		if conf.Primary == evs.PrimaryNo {
			reason = b.Reason()
		}
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn, Text: "primary lost", Attrs: append(attrs, evs.Attr{Key: "reason", Value: reason})})
	}
}

// detailOf is what clients learn of the causes of a configuration.
func detailOf(causes []membership.Cause) evs.Detail {
	detail := evs.DetailNone
	for _, c := range causes {
		d := evs.DetailDaemons
		switch c.Reason {
		case membership.ReasonMemberLeaving:
			d = evs.DetailGoodbye
		case membership.ReasonVanished, membership.ReasonCutOff, membership.ReasonRestarted:
			d = evs.DetailVanished
		case membership.ReasonUnreachable, membership.ReasonHearsNobody, membership.ReasonFailedToReceive,
			membership.ReasonRemoved, membership.ReasonStranger, membership.ReasonFlapping, membership.ReasonLate:
			d = evs.DetailLeftOut
		case membership.ReasonMerge, membership.ReasonStart:
			d = evs.DetailMet
		}
		if detail != evs.DetailNone && detail != d {
			return evs.DetailDaemons
		}
		detail = d
	}
	return detail
}

// without is the daemons of a that are not in b.
func without(a, b []evs.ProcID) []evs.ProcID {
	var out []evs.ProcID
	for _, p := range a {
		if !slices.Contains(b, p) {
			out = append(out, p)
		}
	}
	return out
}

// SessionPage returns a page of Sessions: those with numbers above after, at most limit. It visits every connection
// once.
func (m *Machine) SessionPage(after uint64, limit int) []SessionStatus {
	ids := make([]uint64, 0, min(limit, len(m.conns))+1)
	for id := range m.conns {
		if id <= after || m.conns[id].closing || len(ids) == limit && (limit == 0 || id > ids[limit-1]) {
			continue
		}
		i, _ := slices.BinarySearch(ids, id)
		ids = slices.Insert(ids, i, id)
		ids = ids[:min(len(ids), limit)]
	}
	page := make([]SessionStatus, 0, len(ids))
	for _, id := range ids {
		page = append(page, m.sessionStatus(m.conns[id]))
	}
	return page
}

// SlowSessions returns the connections with the longest queues, the longest first, at most limit, and none with an
// empty queue. It visits every connection once.
func (m *Machine) SlowSessions(limit int) []SessionStatus {
	slowest := make([]*conn, 0, limit+1)
	for _, c := range m.conns {
		if c.queue.Bytes() == 0 || c.closing {
			continue
		}
		i, _ := slices.BinarySearchFunc(slowest, c, func(a, b *conn) int {
			return cmp.Or(b.queue.Bytes()-a.queue.Bytes(), cmp.Compare(a.id, b.id))
		})
		if i < limit {
			slowest = slices.Insert(slowest, i, c)
			slowest = slowest[:min(len(slowest), limit)]
		}
	}
	page := make([]SessionStatus, 0, len(slowest))
	for _, c := range slowest {
		page = append(page, m.sessionStatus(c))
	}
	return page
}

// CloseSession ends a client's session on an operator's wish. It reports whether there was one with this number.
func (m *Machine) CloseSession(now time.Duration, id uint64, fx *Effects) bool {
	m.begin()
	c := m.conns[id]
	if c == nil || c.closing {
		return false
	}
	m.dismiss(now, c, session.ReasonEvicted, fx)
	m.finish(now, fx)
	return true
}

// Partition cuts off, until the time until, the daemons that are in another component than this one; see
// order.Machine.Partition.
func (m *Machine) Partition(now, until time.Duration, components map[string]int, fx *Effects) {
	m.begin()
	m.order.Partition(now, until, components, &m.ofx)
	m.finish(now, fx)
}

// Heal ends a partition before its time.
func (m *Machine) Heal(now time.Duration, fx *Effects) {
	m.begin()
	m.order.Heal(now, &m.ofx)
	m.finish(now, fx)
}
