// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"bytes"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

// Reconfigure changes the machine's configuration: peers, lists, voters, timers, facts and the ring variant of cfg. The
// daemon's identity, the stored numbers and the way of storing them stay as they are. It may be called in every state
// and causes no transition by itself (P-31): an attempt under way continues, running timers keep their end, and only
// new ones use the new times. The machine soon tells the others. With the next probe it applies the lists to the
// present configuration (tickOperational).
//
// cfg must be valid, and CheckReconfigure must accept it. The machine does not keep it.
func (m *Machine) Reconfigure(now time.Duration, cfg Config, fx *Effects) {
	cfg.Me, cfg.StoredRingSeq, cfg.Stable, cfg.StoreAhead = m.cfg.Me, m.cfg.StoredRingSeq, m.cfg.Stable, m.cfg.StoreAhead
	cfg.Placed = m.cfg.Placed
	cfg.Dials, cfg.Host = m.cfg.Dials, m.cfg.Host
	cfg.Level = m.cfg.Level // a Commit token on its way may already contain the offer
	if err := cfg.Validate(); err != nil {
		panic(err)
	}
	ahead := cfg.StoreAhead
	cfg = cfg.WithDefaults()
	cfg.StoreAhead = ahead // here, zero means none, not the default
	cfg.unshare()
	old := m.cfg
	m.cfg = cfg
	m.table.Reconfigure(cfg.forTable())
	m.detector.Reconfigure(cfg.forDetector())
	if !slices.Equal(cfg.Daemons, old.Daemons) {
		m.listedAt, m.missedIn = now, evs.RingID{} // give new daemons time to come
	}
	m.keepVoters(old.Voters)
	m.sender.ownAddrs = slices.DeleteFunc(m.sender.ownAddrs, func(a netip.AddrPort) bool {
		return !slices.Contains(cfg.Peers, a)
	})
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		n := m.noted.Of(r)
		n.toldTimeout = n.toldTimeout && cfg.TokenTimeout == old.TokenTimeout
		n.toldVariant = n.toldVariant && cfg.Accelerated == old.Accelerated
		if r.IsListed {
			m.welcome(r)
		}
		n.tellFacts = n.tellFacts || !bytes.Equal(cfg.Facts, old.Facts)
	}
	m.gate.Reconfigure(now, cfg.forGate())
	m.keepPace(now)
	m.refreshSelf(now)
	switch m.state {
	case StateGather:
		m.tickAt = min(m.tickAt, now+m.timers.Join)
	case StateCommit, StateRecover:
		m.tickAt = min(m.tickAt, now+m.copyInterval())
		m.probeAt = min(m.probeAt, now+m.timers.QuickProbe)
	case StateOperational:
		m.tickAt = min(m.tickAt, now+m.timers.QuickProbe)
	case StateStarting, StateLeaving, StateLeft:
		return // nothing to send
	default:
		panic("membership: unknown state")
	}
	m.sendSoon(now, m.timers.Announce/4, fx)
}

// unshare copies the slices, so that the caller may change its own. It also makes peer addresses comparable.
func (c *Config) unshare() {
	c.Peers = slices.Clone(c.Peers)
	for i, a := range c.Peers {
		c.Peers[i] = unmap(a)
	}
	c.Listed = slices.Clone(c.Listed)
	c.Daemons = slices.Clone(c.Daemons)
	c.Facts = bytes.Clone(c.Facts)
	c.Voters = slices.Clone(c.Voters)
	c.DataVoters = slices.Clone(c.DataVoters)
	c.Named = slices.Clone(c.Named)
}
