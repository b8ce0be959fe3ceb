// SPDX-License-Identifier: Apache-2.0

package order

import (
	"maps"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// partition is an operator's partition of the cluster, to test programs. The daemon ignores packets of daemons in other
// components, as if the network had lost them. It ends by itself, so that an operator who loses the connection cannot
// leave a cluster in pieces.
type partition struct {
	on         bool
	began      time.Duration
	until      time.Duration
	lease      time.Duration  // time that a renewal adds
	renewed    bool           // by an operator at this daemon
	components map[string]int // by daemon; others are in component 0
}

// healAfter is how old a partition must be before a daemon beyond it can end it: that may still speak of an earlier
// one.
const healAfter = time.Second

// Partition ignores all packets from daemons in other components, until the time until. components has the component of
// each daemon by name; others are in component 0. The machine keeps a copy. A further call replaces the partition, or
// renews the same one.
//
// A command cannot reach daemons beyond a partition. They learn from Joins and probes that it was renewed or has ended,
// and do the same.
func (m *Machine) Partition(now, until time.Duration, components map[string]int, fx *Effects) {
	p := partition{on: true, began: now, until: until, lease: until - now, components: maps.Clone(components)}
	if old := &m.partition; old.on && now < old.until && maps.Equal(old.components, components) {
		p.began, p.renewed = old.began, true
		m.partition = p
		m.membership.SetKept(until)
		return
	}
	m.partition = p
	m.membership.SetHealed(0)
	m.membership.SetKept(0)
	m.membership.SetPartition(now, p.components)
	m.notePartition("an operator has started a partition; this daemon ignores the daemons on the other sides", fx)
}

// Heal ends a partition before its time, on all sides.
func (m *Machine) Heal(now time.Duration, fx *Effects) {
	if m.partition.on {
		m.heal(now, "an operator has ended the partition", fx)
	}
}

// heal ends the partition and has the daemons beyond it end theirs, which last for one more lease at most.
func (m *Machine) heal(now time.Duration, text string, fx *Effects) {
	m.membership.SetHealed(now + m.partition.lease)
	m.endPartition(now, text, fx)
}

// Partitioned returns the partition in force and its end; nil if there is none. The map must not be changed.
func (m *Machine) Partitioned(now time.Duration) (components map[string]int, until time.Duration) {
	if !m.partition.on || now >= m.partition.until {
		return nil, 0
	}
	return m.partition.components, m.partition.until
}

// isCutOff reports whether the partition keeps a packet out. It decides by the sender's name, so that a restart or a
// second address does not avoid the partition. While the sender's name is unknown, only packets that contain it can
// pass. Parts always pass, because the reassembled packet comes here again.
func (m *Machine) isCutOff(now time.Duration, h *packet.Header, body []byte, fx *Effects) bool {
	p := &m.partition
	if now >= p.until {
		m.expirePartition(now, fx)
		return false
	}
	if h.Kind == packet.KindPart {
		return false
	}
	name, ok := m.membership.Name(h.Sender)
	if !ok && (h.Kind == packet.KindJoin || h.Kind == packet.KindProbe) && packet.ReadJoin(body, &m.join) == nil {
		name, ok = m.join.Procs[0].ID.Name, true
	}
	if c, err := packet.ParseClaim(body); !ok && h.Kind == packet.KindClaim && err == nil && c.Asker == h.Sender {
		name, ok = c.Name, true
	}
	if !ok && h.Kind == packet.KindRoster {
		roster, err := packet.ParseRoster(body)
		name = roster.Name
		ok = err == nil
	}
	if ok && p.components[name] == p.components[m.cfg.Me.Name] {
		return false
	}
	if h.Kind != packet.KindJoin && h.Kind != packet.KindProbe {
		return true
	}
	switch {
	case h.Flags&packet.Healed != 0 && now-p.began >= healAfter:
		m.heal(now, "an operator has ended the partition on the other side", fx)
		return false
	case h.Flags&packet.Kept != 0 && !p.renewed:
		p.until = now + p.lease
	}
	return true
}

func (m *Machine) expirePartition(now time.Duration, fx *Effects) {
	if text := "the operator's partition has expired"; m.partition.renewed {
		m.heal(now, text, fx) // others renew theirs for as long as they take this one for renewed
	} else {
		m.endPartition(now, text, fx)
	}
	fx.Notes[len(fx.Notes)-1].Topic = evs.TopicExpired
}

func (m *Machine) endPartition(now time.Duration, text string, fx *Effects) {
	m.partition = partition{}
	m.membership.SetKept(0)
	m.membership.SetPartition(now, nil)
	m.notePartition(text, fx)
}

func (m *Machine) notePartition(text string, fx *Effects) {
	fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn, Text: text, Attrs: []evs.Attr{{Key: "reason", Value: "monitor"}}})
}
