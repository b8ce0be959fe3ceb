// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// Releases below evs.Level1 choose their timers by the addresses of the daemons. Beside them, this daemon does too.

// WideTokenTimeout is the token timeout of the profile for wide-area networks. A rotation between continents takes
// up to about a second, and one lost token must not end the ring.
const WideTokenTimeout = 2 * time.Second

// isReleased reports whether the daemon's own packets show that it runs a release below evs.Level1.
func (r *row) isReleased() bool { return r.timeout != 0 && !r.offersLevel1() }

// baseTimeout returns the token timeout without the factors for size, overload and distance. See Config.Wide.
func (m *Machine) baseTimeout(now time.Duration) time.Duration {
	isReleasedPeer := func(s int) bool {
		r := m.rows[s]
		return r.isReleased() && m.isExpected(now, r)
	}
	if m.cfg.Wide && slices.ContainsFunc(m.order, isReleasedPeer) {
		return WideTokenTimeout
	}
	return m.cfg.TokenTimeout
}

// BaseTimeout returns the last result of baseTimeout, or WideTokenTimeout while groups need that (sites.go).
func (m *Machine) BaseTimeout() time.Duration { return m.timers.base }

// timeoutForReleases returns the token timeout for a packet without the fields of evs.Level1, in milliseconds. A
// released daemon with the same file expects that value.
func (m *Machine) timeoutForReleases() uint32 {
	if m.cfg.Wide {
		return announced(WideTokenTimeout, m.health.Level())
	}
	return m.timeoutForLevels()
}

// timeoutForLevels returns the token timeout for a packet with the fields of evs.Level1, in milliseconds.
func (m *Machine) timeoutForLevels() uint32 {
	if m.sites.asksWide {
		return announced(WideTokenTimeout, m.health.Level())
	}
	return m.timeoutMillis(m.health.Level())
}

// asksWide reports whether the sender of a packet announces WideTokenTimeout for the sake of its groups.
func (m *Machine) asksWide(j *packet.Join) bool {
	hasLevel := j.Level1 && (m.cfg.Features & j.Features).Has(evs.Level2)
	return hasLevel && !j.Timing.Chosen && j.TokenTimeout >= millis(WideTokenTimeout)
}

// timeoutIn returns the token timeout of a packet's sender in milliseconds. It undoes the two functions above.
func (m *Machine) timeoutIn(j *packet.Join) uint32 {
	isForReleases := !j.Level1 && (m.cfg.Wide || j.Features.Has(evs.Level1))
	if !isForReleases && !m.asksWide(j) {
		return j.TokenTimeout
	}
	file := defaultTokenTimeout
	if isForReleases {
		file = m.cfg.TokenTimeout
	}
	for level := range uint8(health.MaxLevel + 1) {
		if j.TokenTimeout == announced(WideTokenTimeout, level) {
			return announced(file, level)
		}
	}
	return j.TokenTimeout
}
