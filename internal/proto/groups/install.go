// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"slices"

	"evensong/internal/proto/evs"
)

// install makes the table of the configuration: it adds the tables of the other sets to the table of this one, and
// delivers the new views in the order of the groups' names (groups.md, step 4). A group keeps its view if one set has
// all members of that view; its members get no message (client-protocol 5.2). So a group of the own set costs nothing
// unless it has lost members, or another set has members of it.
type install struct {
	m       *Machine
	from    []source   // the other sets
	set     []int      // the number of each daemon's set, by index in the configuration
	sets    int        // number of sets
	network evs.ViewID // of all new views
}

// source reads the state of a set, group by group.
type source struct {
	parts [][]byte
	rest  []byte // of the present part
	group groupEntry
	ok    bool // group is one
}

func (s *source) next() {
	if s.ok = len(s.rest) > 0 || len(s.parts) > 0; !s.ok {
		return
	}
	if len(s.rest) == 0 {
		s.rest, s.parts[0], s.parts = s.parts[0], nil, s.parts[1:]
	}
	s.group, _ = takeGroup(s.rest) // they were checked on arrival
}

// beginInstall ends the exchange.
func (m *Machine) beginInstall(fx *Effects) {
	in := &install{m: m, set: make([]int, len(m.conf.Members)), sets: len(m.ex.streams), network: viewID(m.conf.ID, m.conf.Representative(), 1)}
	for i, s := range m.ex.streams {
		for _, d := range s.cover {
			in.set[d] = i
		}
		if !s.includesMe && len(s.parts) > 0 {
			in.from = append(in.from, source{parts: s.parts})
			in.from[len(in.from)-1].next()
		}
		s.parts = nil // freed as they are read
	}
	m.tellPrimary(m.conf.Primary, fx)
	m.begin(in.step)
}

// step handles one group.
func (in *install) step(fx *Effects) bool {
	m := in.m
	name := ""
	if g := m.ended.next(""); g != nil {
		name = g.name
	}
	for i := range in.from {
		if s := &in.from[i]; s.ok && (name == "" || string(s.group.name) < name) {
			name = string(s.group.name)
		}
	}
	if name == "" {
		m.installed(fx)
		return false
	}
	g, sets := m.groups[name], 1
	if g == nil {
		g, sets = m.addGroup(name), 0
	}
	id, ended := g.id, g.signalled
	for i := range in.from {
		if s := &in.from[i]; s.ok && string(s.group.name) == name {
			sets, id, ended = sets+1, s.group.id, ended || s.group.signalled
			in.take(s, g)
		}
	}
	fx.steps += len(g.members) / 64
	if sets > 1 {
		slices.SortFunc(g.members, (*Member).compare)
	}
	if sets == 1 && !ended {
		m.setView(g, id, false)
		return true
	}
	m.setView(g, in.network, false)
	fx.Notes = append(fx.Notes, Note{
		Kind: NoteView, Group: g.name, ID: g.id, Cause: evs.CausedByNetwork, Count: len(g.members),
	})
	if hasNotices(g.locals) {
		v := &View{Group: g.name, ID: g.id, Cause: evs.CausedByNetwork, Detail: m.why, Members: slices.Clone(g.members)}
		mine := 0
		v.Sets, mine = in.split(v.Members)
		m.deliverView(v, g.locals, mine, fx)
	}
	return true
}

// take adds the members of the group at s, whose entries may come in several parts.
func (in *install) take(s *source, g *group) {
	m := in.m
	for s.ok && string(s.group.name) == g.name {
		rest := s.group.members
		for range s.group.count {
			var e memberEntry
			e, rest, _ = takeMember(rest)
			proc := m.conf.Members[e.daemon]
			x := m.session(proc, e.session)
			if x == nil {
				x = m.addSession(Member{Proc: proc, Session: e.session, User: string(e.user)})
			}
			g.members = append(g.members, &x.Member)
			m.addMembership(g, x)
		}
		s.rest = rest
		s.next()
	}
}

// split makes the VS sets of a view, and returns the index of the one with this daemon (GRP-5).
func (in *install) split(members []*Member) (sets [][]*Member, mine int) {
	all := make([][]*Member, in.sets)
	for _, x := range members {
		i := in.set[in.m.index[x.Proc]]
		all[i] = append(all[i], x)
	}
	set := in.set[in.m.index[in.m.cfg.Me]]
	for i, s := range all {
		if len(s) > 0 {
			if i == set {
				mine = len(sets)
			}
			sets = append(sets, s)
		}
	}
	return sets, mine
}

// installed lets the configuration begin for clients.
func (m *Machine) installed(fx *Effects) {
	ex := m.ex
	m.ex = exchange{}
	m.enter(Stable)
	if m.lesson == nil {
		m.peers = slices.Clone(m.conf.Members)
	}
	m.why = evs.DetailNone
	fx.Ready = true
	fx.Notes = append(fx.Notes, Note{Kind: NoteReady, Ring: m.conf.ID.New, Count: len(m.groups)})
	m.waiting, m.waitingBytes = append(ex.queue, m.waiting...), m.waitingBytes+ex.queueBytes
	if m.telling = nil; m.lesson != nil && m.peers[0] == m.cfg.Me {
		m.beginTelling(m.lesson.cover, fx)
	}
}
