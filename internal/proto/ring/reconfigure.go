// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"fmt"
	"time"
)

// WithWindows returns c with other windows, and adapts all settings that depend on them. A number below 1 keeps a
// window, but the accelerated one never exceeds the personal one. These windows are not tuned. The error lists
// everything that is wrong with the result. c has its defaults filled in.
func (c Config) WithWindows(global, personal, accelerated int) (Config, error) {
	if global > 0 {
		c.GlobalWindow = global
	}
	if personal > 0 {
		c.PersonalWindow = personal
	}
	c.Tune = 0
	c.TuneLong = 0
	c.TuneGlobal = 0
	c.WholeVisit = 1 // chosen windows apply exactly
	c.AcceleratedWindow = min(c.AcceleratedWindow, c.PersonalWindow)
	if accelerated > 0 {
		c.AcceleratedWindow = accelerated
	}
	if c.GlobalWindow > MaxSpan/2 {
		return c, fmt.Errorf("window %d: use at most %d", c.GlobalWindow, MaxSpan/2)
	}
	c.MaxGap = min(max(c.MaxGap, 4*c.GlobalWindow), MaxSpan/2) // the gap must not limit full windows
	return c, c.Validate()
}

// WithTimers returns c with the timers of d.
func (c Config) WithTimers(d Config) Config {
	c.TokenTimeout, c.TokenRetransmit, c.Hold, c.Linger, c.HurryInterval = d.TokenTimeout, d.TokenRetransmit, d.Hold, d.Linger, d.HurryInterval
	c.FixedRetransmit = d.FixedRetransmit
	return c
}

// AtPace returns c with timers for a ring whose members have other token timeouts, from quickest to slowest. The ring
// waits for a token or data as long as the slowest needs. It holds and retransmits the token as often as the quickest
// expects.
func (c Config) AtPace(slowest, quickest time.Duration) Config {
	t := c.TokenTimeout
	c.TokenTimeout = max(t, slowest)
	if quickest < t {
		for _, d := range []*time.Duration{&c.TokenRetransmit, &c.Hold, &c.Linger, &c.HurryInterval} {
			*d = max(time.Duration(float64(*d)*(float64(quickest)/float64(t))), 1)
		}
	}
	return c
}

// Stretched returns c for a ring with slow rotations. One factor is for the wait for the token, and one for the time
// between retransmissions. The hold time stays.
func (c Config) Stretched(wait, repeat float64) Config {
	c.TokenTimeout = time.Duration(float64(c.TokenTimeout) * wait)
	c.TokenRetransmit = time.Duration(float64(c.TokenRetransmit) * repeat)
	c.HurryInterval = time.Duration(float64(c.HurryInterval) * repeat)
	return c
}

// AtDistance returns c for a ring in which the token timeout of every member allows for the given rotation time.
func (c Config) AtDistance(rotation time.Duration) Config {
	if rotation == 0 {
		return c
	}
	c.Rotation = rotation
	c.FailToReceive = min(c.FailToReceive, failRotations(c.TokenTimeout))
	return c
}

// Reconfigure changes windows and timers while the ring runs. cfg is valid and has its defaults filled in. Everything
// about datagrams stays, since buffers and sockets depend on it. Members may have different windows, since each uses
// only its own.
func (m *Machine) Reconfigure(now time.Duration, cfg Config) {
	old := m.cfg
	cfg.PacketBytes, cfg.Larger, cfg.LargerCut, cfg.Group = old.PacketBytes, old.Larger, old.LargerCut, old.Group
	cfg.Overhead = old.Overhead
	m.cfg = cfg
	m.path.SetTokenTimeout(cfg.TokenTimeout)
	if cfg.Tune != old.Tune {
		m.startControl()
	}
	m.setWindows()
	// A longer timeout counts from the last sign of life, a shorter one from now.
	m.away.lossAt = min(m.away.lossAt+max(cfg.TokenTimeout-old.TokenTimeout, 0), now+cfg.TokenTimeout)
	sooner := func(at *time.Duration, d time.Duration) {
		if *at != 0 {
			*at = min(*at, now+d)
		}
	}
	sooner(&m.away.retryAt, max(m.Retransmit(), m.idleRotation()*5/4))
	sooner(&m.rest.hurryAt, m.hurryInterval())
	sooner(&m.rest.until, cfg.Hold)
}

// Config returns the present configuration.
func (m *Machine) Config() Config { return m.cfg }
