// SPDX-License-Identifier: Apache-2.0

package order

import (
	"errors"
	"time"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/ring"
)

// CheckConfig reports everything that Reconfigure could not work with.
func (m *Machine) CheckConfig(r ring.Config, ms membership.Config) error {
	r, ms = m.merged(r, ms)
	return errors.Join(r.Validate(), ms.Validate(), m.membership.CheckReconfigure(ms))
}

// merged adds the fields that cannot change to the configuration from Reconfigure.
func (m *Machine) merged(r ring.Config, ms membership.Config) (ring.Config, membership.Config) {
	r = r.WithDefaults()
	r.PacketBytes, r.Larger, r.LargerCut, r.Group = m.cfg.Ring.PacketBytes, m.cfg.Ring.Larger, m.cfg.Ring.LargerCut, m.cfg.Ring.Group
	r.Overhead = m.cfg.Ring.Overhead
	ms.Me, ms.TokenTimeout = m.cfg.Me, r.TokenTimeout
	return r, ms
}

// Reconfigure changes windows, timers, peers and facts of a running daemon, in every state (P-31). The current ring and
// an attempt continue. Packets keep their size. CheckConfig has accepted r and ms.
func (m *Machine) Reconfigure(now time.Duration, r ring.Config, ms membership.Config, fx *Effects) {
	m.now = now
	r, ms = m.merged(r, ms)
	m.membership.Reconfigure(now, ms, &m.mfx)
	m.setRing(now, r)
	m.finish(now, fx)
}

// SetWindows changes only the flow control windows, from the next visit of the token on. A number below 1 keeps a
// window. It reports all errors in the result, and then changes nothing.
func (m *Machine) SetWindows(now time.Duration, global, personal, accelerated int) error {
	r, err := m.cfg.Ring.WithWindows(global, personal, accelerated)
	if err != nil {
		return err
	}
	m.setRing(now, r)
	return nil
}

// setRing makes r the configuration of the current ring, the attempted one, and all later ones.
func (m *Machine) setRing(now time.Duration, r ring.Config) {
	m.cfg.Ring = r
	m.pace = m.Detector().Pace()
	m.applyRing(now)
}

// applyRing gives the existing rings their configuration.
func (m *Machine) applyRing(now time.Duration) {
	r := m.ringConfig()
	if m.ring != nil {
		m.ring.Reconfigure(now, r)
	}
	if m.next != nil {
		m.next.ring.Reconfigure(now, r)
	}
}

// ringConfig returns the configuration of a ring, at the pace of all live daemons (detect.Pace).
func (m *Machine) ringConfig() ring.Config {
	paced := m.cfg.Ring.AtPace(m.pace.Slowest, m.pace.Quickest).Stretched(m.pace.Wait, m.pace.Repeat)
	return paced.AtDistance(m.pace.Rotation)
}

// RingConfig is what this daemon's configuration says of rings, windows changed by SetWindows included.
func (m *Machine) RingConfig() ring.Config { return m.cfg.Ring }
