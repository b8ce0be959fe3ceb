// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
)

// The membership leaves out no daemon that the majority of the data needs. This file tells it those voters.

// lackTime is for how many token timeouts updates wait on one ring until its absent voters are needed.
const lackTime = 3

// voterWatch has what the membership knows about the voters.
type voterWatch struct {
	voters    []replica.Voter
	isUsed    bool
	ring      evs.RingID
	committed data.Position
	movedAt   time.Duration // when the ring or the position last changed, or no update waited
}

// tellVoters tells the membership when the list of voters changes, or programs begin to use the data.
func (m *Machine) tellVoters() {
	list := m.replica.VoterList()
	isUsed := m.replica.IsUsed()
	if slices.Equal(list.Voters, m.voterWatch.voters) && isUsed == m.voterWatch.isUsed {
		return
	}
	m.voterWatch.voters = slices.Clone(list.Voters)
	m.voterWatch.isUsed = isUsed
	m.order.Membership().SetDataVoters(list.Counting(), isUsed)
}

// watchVoters tells the membership whether updates wait while voters are absent. The voters that are present may have
// full disks, or no copy.
func (m *Machine) watchVoters(now time.Duration) {
	if m.conf == nil {
		return
	}
	w, committed := &m.voterWatch, m.replica.Committed()
	hasData := m.replica.Epoch() != 0 && m.data.fault == dataserver.NoFault
	waits := hasData && (!m.data.status.Commits || committed < m.replica.Len())
	if !waits || w.ring != m.conf.ID.New || w.committed != committed {
		w.ring = m.conf.ID.New
		w.committed = committed
		w.movedAt = now
	}
	long := now-w.movedAt >= lackTime*m.order.RingConfig().TokenTimeout
	m.order.Membership().SetLacksVoters(long && len(m.replica.Absent()) > 0)
}
