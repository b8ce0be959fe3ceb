// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

	"evensong/internal/proto/packet"
)

// DefaultTuneFar is the largest tuned personal window on a long path, in packets. Each member sends one window in a
// rotation, so the windows of a local network leave a long path empty.
//
// The global window and the gap do not grow with it. A member sends nothing while the ring's gap exceeds its own
// Config.MaxGap, so a larger gap would starve members of older releases. With some loss, the aru lags up to three
// rotations. Three of these windows fit into the gap. Several senders can fill it: see gapRoom.
const DefaultTuneFar = 512

const (
	// farRotation is the rotation time from which a path is long. Config.Tune is the window for this time.
	farRotation = 20 * time.Millisecond
	// farStep is the part by which a full window grows on a long path, until the first sign of congestion: a quarter.
	// From 40 to 512 then takes 12 rotations, and not 45.
	farStep = 4
	// farReserve is the part of the gap that large windows leave free on a long path: an eighth.
	farReserve = 8
	// farShare is how many packets of that reserve a member may use in one visit.
	farShare = 8
)

// measurePath records the last rotation if the token has visited all members without a hold. The token always does so
// during recovery, and while new packets of this member wait to become stable.
func (m *Machine) measurePath() {
	a := &m.away
	full := m.phase == Recovering || m.last.originated > 0 && !m.rest.skipped
	if full && a.since != 0 && (a.shortest == 0 || a.rotation < a.shortest) {
		a.shortest = a.rotation
	}
}

// distance is the part of a rotation that the token spends on a long path; zero on a short one. Load only lengthens
// rotations, so the shortest one shows the path.
func (m *Machine) distance() time.Duration {
	if m.cfg.TuneFar == 0 || m.away.shortest < farRotation {
		return 0
	}
	return m.away.shortest
}

// gapRoom is how many new packets fit into the gap between the ring's aru and its newest packet. On a long path, a lost
// packet holds the aru back while members with large windows fill the gap. The reserve lets the others send meanwhile.
func (m *Machine) gapRoom(t *packet.Token) int64 {
	room := int64(t.ARU) + int64(m.cfg.MaxGap) - int64(t.Seq)
	if m.distance() == 0 {
		return room
	}
	return max(room-int64(m.cfg.MaxGap/farReserve), min(room, int64(farShare-m.visit.originated)))
}

// topFar is the largest personal window for a distance. It grows in proportion, up to Config.TuneFar.
func (c *Config) topFar(distance time.Duration) int {
	return int(min(int64(c.Tune)*int64(distance)/int64(farRotation), int64(c.TuneFar)))
}
