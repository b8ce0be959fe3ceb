// SPDX-License-Identifier: Apache-2.0

package membership

import "time"

// Pace holds the extremes of the token timeouts of the living daemons, as each reports its own. They differ while an
// operator changes the files. Then each daemon waits as long as the slowest and sends as often as the quickest. So no
// daemon counts as dead because its file differs.
type Pace struct {
	Slowest, Quickest time.Duration
	// Wait stretches the token timeout for the number of daemons. Repeat stretches the time between retransmissions
	// for that, and for overload. Both are at least 1.
	Wait, Repeat float64
}

// maxStretch bounds how much slower or quicker than its own configuration a daemon becomes for the sake of others.
// Where they differ more, the ring may break; a note says that they differ.
const maxStretch = 32

// Pace is the present pace; order applies it to its rings.
func (m *Machine) Pace() Pace { return m.pace }

// keepPace computes the pace and the timers again.
func (m *Machine) keepPace(now time.Duration) {
	t := m.cfg.TokenTimeout
	c := conditions{
		living: m.timers.living, slowdown: min(m.overload.level, m.overload.announced), fixed: m.cfg.FixedTimers,
		own: t, slowest: t << m.overload.level, quickest: t,
	}
	m.timers = newTimers(&m.cfg, c) // for windowOf
	for _, s := range m.order {
		r := m.rows[s]
		if (r.refused || r.heardAt == never) && m.isMyTimeout(millis(r.timeout)) {
			continue // the overload of a daemon that is gone must not delay the others
		}
		if s != 0 && r.timeout != 0 && r.usable() && !r.kept && now-r.rowAt <= m.windowOf(r) {
			c.slowest = max(c.slowest, min(r.timeout, maxStretch*t))
			c.quickest = min(c.quickest, max(r.timeout, t/maxStretch))
		}
	}
	m.timers = newTimers(&m.cfg, c)
	m.pace = Pace{
		Slowest: c.slowest, Quickest: c.quickest,
		Wait: float64(m.timers.token) / float64(t), Repeat: float64(m.timers.token<<c.slowdown) / float64(t),
	}
}
