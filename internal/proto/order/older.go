// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// A daemon shares no ring with a daemon below evs.LowestLevel. It drops that daemon's Joins and probes, so it never
// hears it, and never proposes it. Claims and rosters have no level, and let no daemon into a ring, so they get their
// answers. An older daemon that has admitted this one sends it probes, which show its name and level.
//
// The older daemons may have a quorum of their own, so operators and recoveries must know about them. A table has each
// one until it falls silent or says good-bye, or until it sends at a current level.

const (
	// maxOlder bounds the table. At the bound, only a configured daemon enters, and replaces one that is not.
	maxOlder = packet.MaxProcs
	// An entry lasts for olderMargin and olderProbes of its daemon's probe intervals, and at most for longestOlder.
	// The margin covers a daemon that does not hear this one, and so probes it seldom (membership/absent.go).
	olderMargin  = 5 * time.Second
	olderProbes  = 10
	longestOlder = 10 * time.Minute
)

// Older is a running daemon that this one refuses, because its protocol level is below evs.LowestLevel.
type Older struct {
	Name  string
	Addr  netip.AddrPort
	Level uint8
	// IsConfigured says that the configuration has its name or its address, or that it is a voter of the data.
	IsConfigured bool
}

// olderEntry is what the machine remembers about a refused daemon.
type olderEntry struct {
	id     evs.ProcID
	addr   netip.AddrPort
	level  uint8
	memory time.Duration // how long the entry outlasts a packet
	until  time.Duration
	// hiddenUntil is set when the daemon has left or has been replaced, so that its late packets do not bring it back.
	hiddenUntil time.Duration
}

func (e *olderEntry) isListed(now time.Duration) bool { return e.hiddenUntil <= now && now < e.until }

// Older returns the older daemons that have sent a packet recently, sorted by name.
func (m *Machine) Older(now time.Duration) (list []Older) {
	for i := range m.older {
		if e := &m.older[i]; e.isListed(now) {
			list = append(list, Older{e.id.Name, e.addr, e.level, m.Gate().IsConfigured(e.id.Name, e.addr)})
		}
	}
	slices.SortFunc(list, func(a, b Older) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// refuseOlder drops a Join or probe of an older daemon, and remembers the sender.
func (m *Machine) refuseOlder(now time.Duration, from netip.AddrPort, level uint8, j *packet.Join, fx *Effects) {
	m.drop(DropOlder)
	m.membership.ObserveNoPeer(from)
	from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
	id := j.Procs[0].ID
	e := m.olderEntryFor(now, id.Name, from)
	if e == nil {
		return
	}
	wasListed := e.isListed(now)
	if e.id != id {
		e.hiddenUntil = 0
	}
	// In a large cluster, probes are rarer than the interval that they announce.
	daemons := max(j.Count(), len(m.cfg.Membership.Peers), peers.LargeAt)
	interval := min(time.Duration(j.ProbeInterval)*time.Millisecond, longestOlder)
	e.memory = min((olderMargin+olderProbes*interval)*time.Duration(daemons)/peers.LargeAt, longestOlder)
	e.id = id
	e.addr = from
	e.level = level
	e.until = now + e.memory
	if j.State == packet.StateLeaving {
		e.hiddenUntil = e.until
	}
	if !wasListed && e.isListed(now) {
		fx.Notes = append(fx.Notes, evs.Note{
			Level: evs.Error, Text: "refusing a daemon of a release before 0.8.0. See: evensong help upgrade",
			Attrs: []evs.Attr{{Key: "peer", Value: id.Name}, {Key: "address", Value: from.String()}},
		})
	}
}

// olderEntryFor returns the entry of a name, and adds it if needed. It returns nil if the table has no space for it.
func (m *Machine) olderEntryFor(now time.Duration, name string, addr netip.AddrPort) *olderEntry {
	m.older = slices.DeleteFunc(m.older, func(e olderEntry) bool { return now >= e.until })
	i := slices.IndexFunc(m.older, func(e olderEntry) bool { return e.id.Name == name })
	switch {
	case i >= 0:
		return &m.older[i]
	case len(m.older) < maxOlder:
		m.older = append(m.older, olderEntry{})
		return &m.older[len(m.older)-1]
	case !m.Gate().IsConfigured(name, addr):
		return nil
	}
	i = slices.IndexFunc(m.older, func(e olderEntry) bool { return !m.Gate().IsConfigured(e.id.Name, e.addr) })
	if i < 0 {
		return nil
	}
	m.older[i] = olderEntry{}
	return &m.older[i]
}

// hideOlder ends the entry of a daemon that has sent at a current level. A namesake on another host ends none, because
// the older daemon may still run.
func (m *Machine) hideOlder(now time.Duration, name string, from netip.Addr) {
	for i := range m.older {
		if e := &m.older[i]; e.id.Name == name && e.addr.Addr() == from.Unmap() {
			e.hiddenUntil = now + e.memory
		}
	}
}
