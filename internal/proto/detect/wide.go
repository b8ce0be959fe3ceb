// SPDX-License-Identifier: Apache-2.0

package detect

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

// baseTimeout returns the token timeout without the factors for size, overload and distance. See Config.Wide.
func (d *Detector) baseTimeout(now time.Duration) time.Duration {
	isReleasedPeer := func(s int) bool {
		r := d.table.Rows[s]
		return r.IsReleased() && d.table.IsExpected(now, r)
	}
	if d.cfg.Wide && slices.ContainsFunc(d.table.Order, isReleasedPeer) {
		return WideTokenTimeout
	}
	return d.cfg.TokenTimeout
}

// BaseTimeout returns the last result of baseTimeout, or WideTokenTimeout while groups need that (sites.go).
func (d *Detector) BaseTimeout() time.Duration { return d.timers.base }

// TimeoutForReleases returns the token timeout for a packet without the fields of evs.Level1, in milliseconds. A
// released daemon with the same file expects that value.
func (d *Detector) TimeoutForReleases() uint32 {
	if d.cfg.Wide {
		return announced(WideTokenTimeout, d.health.Level())
	}
	return d.timeoutForLevels()
}

// timeoutForLevels returns the token timeout for a packet with the fields of evs.Level1, in milliseconds.
func (d *Detector) timeoutForLevels() uint32 {
	if d.sites.asksWide {
		return announced(WideTokenTimeout, d.health.Level())
	}
	return d.timeoutMillis(d.health.Level())
}

// asksWide reports whether the sender of a packet announces WideTokenTimeout for the sake of its groups.
func (d *Detector) asksWide(j *packet.Join) bool {
	hasLevel := j.Level1 && (d.cfg.Features & j.Features).Has(evs.Level2)
	return hasLevel && !j.Timing.Chosen && j.TokenTimeout >= millis(WideTokenTimeout)
}

// timeoutIn returns the token timeout of a packet's sender in milliseconds. It undoes the two functions above.
func (d *Detector) timeoutIn(j *packet.Join) uint32 {
	isForReleases := !j.Level1 && (d.cfg.Wide || j.Features.Has(evs.Level1))
	if !isForReleases && !d.asksWide(j) {
		return j.TokenTimeout
	}
	file := DefaultTokenTimeout
	if isForReleases {
		file = d.cfg.TokenTimeout
	}
	for level := range uint8(health.MaxLevel + 1) {
		if j.TokenTimeout == announced(WideTokenTimeout, level) {
			return announced(file, level)
		}
	}
	return j.TokenTimeout
}

func millis(d time.Duration) uint32 { return uint32(d / time.Millisecond) }
