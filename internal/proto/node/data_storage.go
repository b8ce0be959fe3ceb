// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strings"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// WhyRefusing says why the daemon refuses its clients' updates, and what to do; empty: it does not. The cause is a
// voter that lacks storage: see storage.go in package replica. Reads continue, and so does the upkeep of the data.
func (m *Machine) WhyRefusing() advice.Text {
	needed := m.replica.UnbackedVoters()
	switch {
	case m.cfg.DataLacksStorage && m.replica.State() == replica.StateStarted && m.isVoter():
		return advice.Textf("this daemon refuses updates, because it is a voter without a state directory; %s",
			m.storageRemedy("it"))
	case len(needed) > 0:
		return advice.Textf("this daemon refuses updates, because the quorum needs voters without a state directory "+
			"(%s); %s", strings.Join(needed, ", "), m.storageRemedy("them"))
	case m.data.next < m.replica.UnbackedThrough():
		return advice.Textf("this daemon refuses updates, because the last quorum has needed a voter without a " +
			"state directory; try again")
	}
	return advice.Text{}
}

// storageRemedy advises memory only if no voter has a disk, because a mix would weaken those that do.
func (m *Machine) storageRemedy(whom string) advice.Text {
	caution := ""
	if m.replica.IsUsed() {
		caution = ". Restart one voter at a time, and wait until it is complete, or the data in their memory is lost"
	}
	if m.replica.HasVoterOnDisk() {
		return advice.Textf("restart %s with %s%s", whom, advice.StateDir, caution)
	}
	return advice.Textf("restart %s with %s, or with %s if the data may be lost when the daemons stop%s",
		whom, advice.StateDir, advice.InMemory, caution)
}

// rejectUpdate answers an update with the daemon's refusal.
func (m *Machine) rejectUpdate(now time.Duration, c *conn, u *update.Info, fx *Effects) {
	r := frame.NativeRejectInfo{
		Code: frame.ErrRejectAuth, Type: frame.NativeUpdate, Group: u.Space, Sentence: m.data.status.Refusal,
	}
	if u.Client != 0 {
		r.Request = uint32(u.Number)
	}
	m.tell(now, c, m.arena.End(frame.AppendNativeReject(m.arena.Begin(frame.NativeRejectSize(&r)), &r)), fx)
}
