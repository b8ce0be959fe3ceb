// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"fmt"
	"slices"

	"evensong/internal/proto/evs"
)

// HandleTransitional takes a transitional configuration. Its members stay together; the other members of the last
// regular one are out of reach (groups.md, step 1). The machine keeps conf, which must not change.
func (m *Machine) HandleTransitional(conf *evs.Configuration, fx *Effects) {
	m.configuration(input{conf: conf}, fx)
}

// HandleRegular takes a regular configuration and begins the exchange. Every member's Origins must be set. The machine
// keeps conf, which must not change. why is the detail of the views that follow from it.
func (m *Machine) HandleRegular(conf *evs.Configuration, why evs.Detail, fx *Effects) {
	m.configuration(input{conf: conf, why: why}, fx)
}

func (m *Machine) configuration(in input, fx *Effects) {
	m.checked = false
	if m.More() {
		m.wait(in, fx)
		return
	}
	m.take(&in, fx)
	m.work(fx)
}

func (m *Machine) transitional(conf *evs.Configuration, fx *Effects) {
	m.checkConf(conf, evs.Transitional)
	m.came = make(map[evs.ProcID]bool, len(conf.Members))
	for _, p := range conf.Members {
		if _, ok := m.index[p]; !ok {
			panic(fmt.Sprintf("groups: %v is in %v but not in %v before it", p, conf.ID, m.conf.ID))
		}
		m.came[p] = true
	}
	m.peers = slices.DeleteFunc(m.peers, func(p evs.ProcID) bool { return !m.came[p] })
	if m.state == Stable && m.lesson == nil && len(m.peers) != len(m.came) {
		panic(fmt.Sprintf("groups: %d of %d that go on to %v hold the table that all had agreed on", len(m.peers), len(m.came), conf.ID))
	}
	m.idConf = conf.ID // the index continues, so that ids rise at each member (GRP-3)
	m.tellPrimary(conf.Primary, fx)
	m.telling, m.lesson = nil, nil
	switch m.state {
	case Exchange:
		m.abort(fx)
		m.enter(Aborted)
	case Learning:
		m.abort(fx) // messages to private names continue
	default:
		m.enter(Transitional)
	}
	m.beginSignals()
}

// beginSignals ends the views of the groups that lose members. It collects these groups from the daemons out of reach,
// and then signals them in the order of their names.
func (m *Machine) beginSignals() {
	var lost []*session
	for _, p := range m.conf.Members {
		if r := m.rosters[p]; r != nil && !m.came[p] {
			lost = append(lost, r.list...)
		}
	}
	if len(lost) == 0 {
		return
	}
	var hit groupSet
	from := cursor{s: &lost[0].groups}
	m.begin(func(*Effects) bool {
		if g := from.next(); g != nil {
			if !g.signalled {
				hit.add(g)
			}
			return true
		}
		if lost = lost[1:]; len(lost) > 0 {
			from = cursor{s: &lost[0].groups}
			return true
		}
		from = cursor{s: &hit}
		m.begin(func(fx *Effects) bool {
			g := from.next()
			if g != nil {
				m.signal(g, fx)
			}
			return g != nil
		})
		return false
	})
}

func (m *Machine) regular(conf *evs.Configuration, why evs.Detail, fx *Effects) {
	if m.why != evs.DetailNone && m.why != why {
		why = evs.DetailDaemons // the previous exchange did not end, so its reasons are reported with these
	}
	m.why = why
	m.checkConf(conf, evs.Regular)
	if len(conf.Origins) != len(conf.Members) {
		panic(fmt.Sprintf("groups: %v has %d members and %d origins", conf.ID, len(conf.Members), len(conf.Origins)))
	}
	m.conf, m.came = conf, nil
	m.index = make(map[evs.ProcID]int, len(conf.Members))
	for i, p := range conf.Members {
		m.index[p] = i
	}
	m.peers = slices.DeleteFunc(m.peers, func(p evs.ProcID) bool {
		i, ok := m.index[p]
		if ok && conf.Origins[i] != conf.Origins[m.index[m.cfg.Me]] {
			panic(fmt.Sprintf("groups: %v came to %v from another ring than we, after a common transitional configuration (EVS-7)", p, conf.ID))
		}
		return !ok
	})
	m.idConf, m.counter = conf.ID, 1 // 1 is the index of network views
	m.enter(Exchange)
	m.openExchange()
	m.beginRestrict()
}

// beginRestrict removes the members on daemons outside the table set, and then begins the exchange. The previous views
// remain. The removed members were out of reach in the transitional configuration, so their groups have been signalled:
// all members of that configuration are in the next regular one (EVS-7).
func (m *Machine) beginRestrict() {
	here := make(map[evs.ProcID]bool, len(m.peers))
	for _, p := range m.peers {
		here[p] = true
	}
	gone := false
	for p := range m.rosters {
		gone = gone || !here[p]
	}
	name := ""
	m.begin(func(fx *Effects) bool {
		if gone {
			if g := m.ended.next(name); g != nil {
				name = g.name
				m.restrict(g, here, fx)
				return true
			}
			for p, r := range m.rosters { // order does not matter: nothing leaves the machine
				if !here[p] && r.memberships > 0 {
					panic(fmt.Sprintf("groups: a group loses members of %v without a signal (EVS-7, GRP-7)", p))
				}
				if !here[p] {
					delete(m.rosters, p)
				}
			}
		}
		m.beginExchange(fx)
		return false
	})
}

// restrict does the work of beginRestrict for one group.
func (m *Machine) restrict(g *group, here map[evs.ProcID]bool, fx *Effects) {
	fx.steps += len(g.members) / 64
	g.members = slices.DeleteFunc(g.members, func(x *Member) bool {
		if here[x.Proc] {
			return false
		}
		s := m.session(x.Proc, x.Session)
		s.home.memberships--
		m.digest.sub(memberDigest(s.digest, g.name))
		return true
	})
	if len(g.members) == 0 {
		m.dropGroup(g)
	}
}

func (m *Machine) checkConf(conf *evs.Configuration, kind evs.ConfKind) {
	if conf.ID.Kind != kind || conf.Index(m.cfg.Me) < 0 {
		panic(fmt.Sprintf("groups: %v is no %v configuration of %v", conf.ID, kind, m.cfg.Me))
	}
	if kind == evs.Transitional != (m.state != Fresh && m.came == nil) {
		panic(fmt.Sprintf("groups: %v in state %v (EVS-6)", conf.ID, m.state))
	}
}

// tellPrimary delivers the present primary state, if it has changed.
func (m *Machine) tellPrimary(p evs.Primary, fx *Effects) {
	if p != m.primary {
		m.primary = p
		fx.Deliveries = append(fx.Deliveries, Delivery{Kind: KindPrimary, Primary: p, Request: m.PrimaryRing()})
	}
}
