// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Pace holds the extremes of the token timeouts of the living daemons, as each reports its own. They differ while an
// operator changes the files. Then each daemon waits as long as the slowest and sends as often as the quickest. So no
// daemon counts as dead because its file differs.
type Pace struct {
	Slowest, Quickest time.Duration
	// Wait stretches the token timeout for the number of daemons and their distance. Repeat stretches the time between
	// retransmissions for that number, and for overload. Both are at least 1.
	Wait, Repeat float64
	Distance
}

// maxStretch bounds how much slower or quicker than its own configuration a daemon becomes for the sake of others.
// Where they differ more, the ring may break; a note says that they differ.
const maxStretch = 32

// patientHalves is the factor, in halves, for the timers of a patient change. The wait for consensus then lasts a token
// timeout longer.
const patientHalves = 7

// Pace is the present pace; order applies it to its rings.
func (m *Machine) Pace() Pace { return m.pace }

// keepPace computes the pace and the timers again.
func (m *Machine) keepPace(now time.Duration) {
	if m.hasRecovered(now) {
		m.health.ResetLevel()
	}
	t := m.cfg.TokenTimeout
	c := conditions{
		living: m.timers.living, slowdown: m.health.SharedLevel(), fixed: m.cfg.FixedTimers,
		own: t, base: m.baseTimeout(now), quickest: t, distance: m.timers.distance,
	}
	c.plainBase = c.base
	if m.chooseWidth(now) {
		c.base = WideTokenTimeout
	}
	c.slowest = c.base
	m.chooseStretch(now, &c)
	if c.stretch < m.timers.stretch && m.tickAt != 0 { // the next packet announces the shorter intervals
		m.tickAt = min(m.tickAt, now+m.cfg.JoinInterval)
	}
	m.timers = newTimers(&m.cfg, c) // for windowOf
	m.ignored = m.starvedMinority(now)
	for _, s := range m.order {
		r := m.rows[s]
		if r.timeout == t {
			continue // it changes neither the slowest nor the quickest timeout
		}
		gone := r.refused || r.heardAt == never
		if (gone || m.ignored.has(s)) && m.isMyTimeout(millis(r.timeout)) {
			continue // its overload must not delay the others
		}
		if s != 0 && r.timeout != 0 && r.usable() && !r.kept && now-r.rowAt <= m.windowOf(r) {
			c.slowest = max(c.slowest, min(r.timeout, maxStretch*c.base))
			if m.isMyTimeout(millis(r.timeout)) {
				c.slowest = max(c.slowest, r.timeout*(c.base/t)) // see timeoutIn
			}
			c.quickest = min(c.quickest, max(r.timeout, t/maxStretch))
		}
	}
	c.shared = c.slowest
	c.slowest = max(c.slowest, c.base<<m.health.Level())
	if !m.ignored.has(0) {
		c.shared = c.slowest
	}
	m.pace = Pace{
		Slowest: c.slowest, Quickest: c.quickest,
		Wait: float64(m.timers.token) / float64(t), Repeat: float64(m.timers.token<<c.slowdown) / float64(t),
	}
	if !m.followsDistance() {
		m.pace.Repeat *= float64(c.plainBase / t) // a released member holds an idle token by its own timers
	}
	m.findLate(now)
	c.distance = m.distanceInForce(now)
	m.findArrivals(now, c.distance)
	m.pace.Distance = c.distance
	near := m.TokenTimeout()
	m.pace.Wait *= float64(c.distance.token(near)) / float64(near)
	hasShrunk := c.distance.Rotation < m.timers.distance.Rotation
	if m.patient {
		c.slowest = max(c.slowest, t*patientHalves/2)
	}
	m.timers = newTimers(&m.cfg, c)
	m.setPauses(now)
	if hasShrunk && m.limitAt != 0 && m.waitEnd() != 0 {
		m.limitAt = max(m.waitEnd(), now)
	}
}

// starvedMinority returns the starved daemons, if the others are a sound majority. Daemons of older releases are
// not among them: they do not stay out, so their rings would fail again and again.
func (m *Machine) starvedMinority(now time.Duration) (starved set) {
	for _, s := range m.order {
		if s == 0 && m.isStarved(now) || m.rows[s].condition&packet.Starved != 0 {
			starved.add(s)
		}
	}
	if starved.empty() || !m.cfg.Features.Has(evs.FeatureRollCall) {
		return set{}
	}
	sound := m.others(func(r *row) bool { return !m.isStarvedPeer(r) })
	if !starved.has(0) {
		sound.add(0)
	}
	if !m.areSoundMajority(sound) {
		return set{}
	}
	return starved
}
