// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/rtt"
)

// Distance is the delay of the network that the timers allow for. Both times are zero on a local network.
type Distance struct {
	RoundTrip time.Duration // the longest round trip between two members
	Rotation  time.Duration // how long a token travels in one rotation
}

// RoundTrip returns the estimate for the path to another daemon. It has no sample for a daemon below level 1.
func (m *Machine) RoundTrip(p evs.ProcID) rtt.Estimator {
	if r := m.byInc[p.Inc]; r != nil {
		return r.trip
	}
	return rtt.Estimator{}
}
