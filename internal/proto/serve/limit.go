// SPDX-License-Identifier: Apache-2.0

package serve

import "evensong/internal/proto/data"

// limiting brings the limit of all data from the configuration of this daemon into the log, where it counts for all
// daemons. A daemon proposes its setting once: when it starts, when an operator changes the setting, and when new data
// begin. So daemons with different settings do not undo each other's proposals. The last one to read its setting
// decides.
type limiting struct {
	setting  uint64 // zero: there is none
	open     bool   // the log may have another limit
	behind   uint64 // position that the state must reach before its limit counts
	proposed bool   // since the last status; an older proposal may be lost
}

// set takes the setting of an InputStatus.
func (l *limiting) set(in *Input, fresh bool) {
	if fresh || in.Limit != l.setting {
		l.setting, l.open = in.Limit, in.Limit != 0
	}
	l.behind, l.proposed = in.Number, false
}

// propose sends the setting if the log has another one.
func (l *limiting) propose(m *Machine, fx *Effects) {
	if !l.open || l.proposed || !m.status.Commits || m.state == nil || m.state.Index() < l.behind {
		return
	}
	if l.open = uint64(m.state.Limit()) != l.setting; l.open {
		l.proposed = true
		fx.Updates = append(fx.Updates, data.AppendLimit(nil, l.setting))
	}
}

// look notes after each update whether it was the proposal.
func (l *limiting) look(s *data.State) {
	if l.open && l.proposed && uint64(s.Limit()) == l.setting {
		l.open = false
	}
}
