// SPDX-License-Identifier: Apache-2.0

package serve

import (
	"time"

	"evensong/internal/proto/data"
)

// lookTime is the least time between two looks that new keeps cause. A look takes time for each home.
const lookTime = 50 * time.Millisecond

// seen describes another home.
type seen struct {
	kept  uint64        // position of its last keep
	at    time.Duration // when this daemon has noticed that
	retry time.Duration // a lost is under way until then
}

// watch follows new entries or a new status: it notes the keeps of other homes, and the length of the lease.
func (m *Machine) watch(now time.Duration, fx *Effects) {
	l := &m.leases
	if m.state == nil {
		l.lookAt = 0
	} else if m.state.Kept() != l.kept {
		l.lookAt = sooner(l.lookAt, l.looked+lookTime)
	}
	if l.lookAt != 0 && now >= l.lookAt {
		m.look(now, fx)
	}
	m.proposeLength(now, fx)
}

// look looks for homes that are lost.
func (m *Machine) look(now time.Duration, fx *Effects) {
	l := &m.leases
	homes := map[uint64]seen{}
	l.kept, l.looked, l.lookAt = m.state.Kept(), now, 0
	for home, kept := range m.state.Homes {
		if home == l.home {
			continue
		}
		h := l.homes[home]
		if h.kept != kept {
			h = seen{kept: kept, at: now}
		}
		due := max(h.at+later(m.state.Lease().Longest), l.grace, h.retry)
		if m.status.Commits && now >= due {
			due = now + retryTime
			h.retry = due
			fx.Updates = append(fx.Updates, data.AppendLost(nil, home, kept))
		}
		homes[home] = h
		if m.status.Commits {
			l.lookAt = sooner(l.lookAt, due)
		}
	}
	l.homes = homes
}
