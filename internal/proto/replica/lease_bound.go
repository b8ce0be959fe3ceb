// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// A read lease above leaseTime needs a bound that the log has committed, because a voter that restarts knows only its
// log. A daemon raises the bound when it needs more. The voters lower it in two steps when no daemon does: first for
// new leases, and one review later for restarts.

// reviewTime is the time between two reviews of a bound. It exceeds the wait for the longest lease.
const reviewTime = 30 * time.Second

// bounding is the state of the bound in the present configuration.
type bounding struct {
	raised      data.ReadBound  // Length: this replica's proposal; Since: of the bound at that time
	reviewed    update.Position // Since of the committed bound that is under review
	reviewAt    time.Duration   // zero: there is nothing to lower
	longestTick time.Duration   // the longest lease above leaseTime that a member has asked for in this review
}

// bound returns the bound at the end of the log.
func (c *content) bound() data.ReadBound {
	if len(c.bounds) == 0 {
		return data.ReadBound{}
	}
	return c.bounds[len(c.bounds)-1]
}

// noteBound takes the last update of the log.
func (c *content) noteBound(update []byte) {
	next := c.bound().After(update, c.log.length)
	if next != c.bound() {
		c.bounds = append(c.bounds, next)
	}
}

// permittedLease returns the longest lease that may begin. A higher bound counts from its commit, and a lower one as
// soon as the log has it, because another replica may have committed it.
func (m *Machine) permittedLease() time.Duration {
	length := data.MaxReadLease
	for _, b := range slices.Backward(m.bounds) {
		length = min(length, b.Length)
		if b.Since <= m.committed {
			return max(length, leaseTime)
		}
	}
	return leaseTime
}

// requestBound proposes a higher bound if a lease needs it. It returns the lease that a tick may ask for.
func (m *Machine) requestBound(wanted time.Duration, fx *Effects) time.Duration {
	b := m.bound()
	if !m.level1 || b.Length == 0 {
		return leaseTime
	}
	isProposed := m.raised.Since == b.Since && m.raised.Length >= wanted
	if wanted > b.Length && !isProposed {
		m.raised = data.ReadBound{Length: boundFor(min(2*wanted, m.longestLease())), Since: b.Since}
		fx.send(evs.Safe, AppendUpdate(nil, update.AppendRaiseReadBound(nil, m.raised.Length)))
	}
	return wanted
}

// boundFor rounds a lease up, so that small changes cause no update.
func boundFor(lease time.Duration) time.Duration {
	return max((lease + leaseTime - 1).Truncate(leaseTime), leaseTime)
}

// maybeBeginReview begins the review of a bound that has just committed. All longer leases have begun before.
func (m *Machine) maybeBeginReview() {
	b := m.bound()
	if b.Longest > leaseTime && b.Since != m.reviewed && b.Since <= m.committed {
		m.reviewed = b.Since
		m.reviewAt = m.now + reviewTime
	}
}

// advanceReview lowers the bound to twice the leases that members have asked for, when the review is due.
func (m *Machine) advanceReview(fx *Effects) {
	if m.reviewAt == 0 || m.now < m.reviewAt {
		return
	}
	b := m.bound()
	if b.Since != m.reviewed {
		m.reviewAt = 0
		return
	}
	needed := min(boundFor(2*m.longestTick), b.Length)
	m.longestTick = 0
	m.reviewAt = m.now + reviewTime
	if needed < b.Longest && m.state == StateStarted && m.voters().HasName(m.cfg.Me) {
		fx.send(evs.Safe, AppendUpdate(nil, update.AppendLowerReadBound(nil, needed, b.Since)))
	}
}
