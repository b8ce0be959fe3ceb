// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// lookTime is the least time between two looks that new keepalives cause. A look takes time for each owner.
const lookTime = 50 * time.Millisecond

// seen describes another owner.
type seen struct {
	aliveAt uint64        // position of its last keepalive
	at      time.Duration // when this daemon has noticed that
	retry   time.Duration // a lost is under way until then

	shortest update.ShortLease // the shortest lease of its sessions
}

// watch follows new entries or a new status: it notes the keepalives of other owners, and the length of the lease.
func (m *Machine) watch(now time.Duration, fx *Effects) {
	l := &m.leases
	if m.state == nil {
		l.lookAt = 0
	} else if m.state.LastKeepalive() != l.lastKeepalive {
		l.lookAt = evs.Sooner(l.lookAt, l.looked+lookTime)
	}
	if l.lookAt != 0 && now >= l.lookAt {
		m.look(now, fx)
	}
	m.proposeLength(now, fx)
	m.watchLockWait(now, fx)
}

// look looks for owners that are lost.
func (m *Machine) look(now time.Duration, fx *Effects) {
	l := &m.leases
	owners := map[update.Owner]seen{}
	l.lastKeepalive, l.looked, l.lookAt = m.state.LastKeepalive(), now, 0
	for owner, aliveAt := range m.state.Owners {
		if owner == l.owner {
			continue
		}
		h := l.owners[owner]
		if h.aliveAt != aliveAt {
			h = seen{aliveAt: aliveAt, at: now}
		}
		shortest := m.state.ShortestLease(owner)
		if shortest != h.shortest {
			h.shortest = shortest
			h.retry = 0
		}
		longest := m.state.SessionLease().Longest
		due := max(h.at+later(shortest.Within(longest)), l.grace, h.retry)
		if m.status.Commits && now >= due {
			due = now + retryTime
			h.retry = due
			if now >= h.at+later(longest) {
				fx.Updates = append(fx.Updates, update.AppendLost(nil, owner, aliveAt))
			} else {
				fx.Updates = append(fx.Updates, update.AppendLostShort(nil, owner, aliveAt, shortest))
			}
		}
		owners[owner] = h
		if m.status.Commits {
			l.lookAt = evs.Sooner(l.lookAt, due)
		}
	}
	l.owners = owners
}
