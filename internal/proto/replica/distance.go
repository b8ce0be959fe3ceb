// SPDX-License-Identifier: Apache-2.0

package replica

import "time"

// Distance describes the network of the present configuration. Load does not change it, and safety does not depend on
// it. The zero value is a local network.
type Distance struct {
	RoundTrip time.Duration // to the farthest member
	Pause     time.Duration // the longest time that the membership needs to exclude a member
}

// SetDistance takes a new estimate.
func (m *Machine) SetDistance(d Distance) { m.distance = d }

// rotation estimates how long the token travels, as if all members were as far apart as the farthest one.
func (m *Machine) rotation() time.Duration {
	return time.Duration(len(m.members)) * m.distance.RoundTrip / 2
}

// CommitDelay estimates how much the distance and the leases of absent daemons delay the next commit.
func (m *Machine) CommitDelay(now time.Duration) time.Duration {
	return max(m.commitAfter-now, 0) + leaseRotations*m.rotation()
}
