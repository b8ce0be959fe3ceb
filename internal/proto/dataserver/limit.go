// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"slices"

	"evensong/internal/proto/data"
)

// DefaultLimit describes the default limit of a voter.
type DefaultLimit struct {
	Limit  data.Limit  // that fits its memory
	Voters []data.Mark // all voters
	All    bool        // they are connected
}

// limiting brings the limit of all data into the log, where it counts for all daemons.
//
// A daemon proposes its setting once: when it starts, when an operator changes the setting, and when new data begin. So
// daemons with different settings do not undo each other's proposals. The last one to read its setting decides. A
// setting always replaces a default.
//
// A voter without a setting lowers a default that does not fit its memory, unless the data is larger already. It raises
// its own default when it has more memory, and the default of a daemon that has left the voters. Smaller voters then
// lower that again. A daemon sends nothing unless the limit changes: only a log without updates can begin anew.
type limiting struct {
	setting  int          // zero: there is none
	defaults DefaultLimit // zero: this daemon is no voter, or does not know its memory

	open     bool          // the setting or the memory is not compared with the log yet
	accepted data.Limit    // needs no proposal
	behind   data.Position // position that the state must reach before its limit counts
	proposed data.Limit    // since the last status, and not applied; an older proposal may be lost
}

// set takes the setting and the memory of an InputStatus.
func (l *limiting) set(in *Input, fresh bool) {
	var defaults DefaultLimit
	if in.DefaultLimit != nil && in.Limit == 0 {
		defaults = *in.DefaultLimit
	}
	setting := int(in.Limit)
	if fresh || setting != l.setting || defaults.Limit != l.defaults.Limit || !slices.Equal(defaults.Voters, l.defaults.Voters) {
		l.open = true
	}
	l.setting, l.defaults, l.behind, l.proposed = setting, defaults, in.Committed, data.Limit{}
}

// propose sends another limit if this daemon needs one.
func (l *limiting) propose(m *Machine, fx *Effects) {
	if l.proposed.Bytes != 0 || !m.status.Commits || m.state == nil || m.state.Index() < l.behind {
		return
	}
	now := m.state.LimitInForce()
	if !l.open && now == l.accepted {
		return
	}
	switch next := l.wanted(now, m.state.Bytes()); {
	case next == now:
		l.open, l.accepted = false, now
	case next.Voter != 0 && next.Bytes > now.Bytes && !l.defaults.All: // an absent voter may have less memory
	default:
		l.proposed = next
		fx.Updates = append(fx.Updates, next.Append(nil))
	}
}

// wanted returns the limit that this daemon wants for data of a size.
func (l *limiting) wanted(now data.Limit, bytes int) data.Limit {
	own, isDefault := l.defaults.Limit, now.Voter != 0
	switch {
	case l.setting != 0 && (l.open || isDefault):
		return data.Setting(l.setting)
	case own.Bytes == 0:
	case own.Bytes < now.Bytes:
		// Data that was full under an equal default can exceed this one by the reserve.
		if isDefault && bytes <= own.Bytes+data.ReserveBytes {
			return own
		}
		if l.open && now.Bytes == data.DefaultBytes && bytes <= own.Bytes {
			return own
		}
	case own.Bytes > now.Bytes:
		if l.open && isDefault && (now.Voter == own.Voter || !slices.Contains(l.defaults.Voters, now.Voter)) {
			return own
		}
	}
	return now
}

// observe notes after each update whether it was the proposal.
func (l *limiting) observe(s *data.State) {
	if l.proposed.Bytes != 0 && s.LimitInForce() == l.proposed {
		l.open, l.accepted, l.proposed = false, l.proposed, data.Limit{}
	}
}
