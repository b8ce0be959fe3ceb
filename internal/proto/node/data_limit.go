// SPDX-License-Identifier: Apache-2.0

package node

import (
	"maps"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/shares"
	"evensong/internal/proto/update"
)

// The default limit of the data follows the memory of the daemons. The node collects the facts, and package dataserver
// proposes the limit. Up to data.DefaultBytes, only voters count. Above that, all daemons count, so each one names its
// capacity when a configuration begins.

// limitState is a node's state about the default limit.
type limitState struct {
	handed *dataserver.DefaultLimit // the last default for package dataserver
	isNew  bool                     // a reload may have changed the default
	since  update.Position          // of the list of voters in handed

	// capacities has the members, and former members that are voters, or named in the configuration. So the limit does
	// not rise while a small daemon restarts. Zero: the daemon has a setting, or has named no capacity.
	capacities map[string]int64
}

// capacity returns the greatest default limit for this daemon, or zero if it has a setting.
func (m *Machine) capacity() int64 {
	if m.cfg.DataLimit != 0 {
		return 0
	}
	return data.Capacity(m.dataShare())
}

// dataShare returns the bytes of data for which this daemon has memory by default.
func (m *Machine) dataShare() int64 {
	if m.cfg.IsEmbedded {
		return shares.Embedded.Of(m.cfg.Memory)
	}
	return shares.Data.Of(m.cfg.Memory)
}

// defaultLimit returns the default limit of this daemon; nil: it has none. changed says that it may differ from the
// last result. newRing says that the configuration has changed since the last call.
func (m *Machine) defaultLimit(newRing bool) (_ *dataserver.DefaultLimit, changed bool) {
	s := &m.data.defaults
	if m.cfg.Memory == 0 || m.replica.Epoch() == 0 {
		return nil, false
	}
	list := m.replica.VoterList()
	if !newRing && !s.isNew && list.Since == s.since {
		return s.handed, false
	}
	s.handed = nil
	s.isNew = false
	s.since = list.Since
	m.noteCapacities()
	if !m.isVoter() {
		return nil, true
	}
	d := &dataserver.DefaultLimit{All: len(m.replica.Absent()) == 0}
	d.Limit = data.Default(data.MarkOf(m.cfg.Me.Name), m.dataShare())
	for _, v := range list.Voters {
		d.Voters = append(d.Voters, data.MarkOf(v.Name))
	}
	all := slices.Compact(slices.Sorted(maps.Values(s.capacities)))
	d.MayRaise = all[0] != 0
	d.Capacities = slices.DeleteFunc(all, func(capacity int64) bool { return capacity == 0 })
	s.handed = d
	return d, true
}

// noteCapacities updates the capacities of the daemons.
func (m *Machine) noteCapacities() {
	s := &m.data.defaults
	if s.capacities == nil {
		s.capacities = map[string]int64{}
	}
	known := slices.Concat(m.cfg.named(), m.replica.VoterList().Names())
	maps.DeleteFunc(s.capacities, func(name string, _ int64) bool { return !slices.Contains(known, name) })
	maps.Insert(s.capacities, m.replica.Capacities())
	// After a reload, the others still count on the capacity that this daemon has named.
	named, hasNamed := s.capacities[m.cfg.Me.Name]
	if !hasNamed || m.capacity() < named {
		s.capacities[m.cfg.Me.Name] = m.capacity()
	}
}
