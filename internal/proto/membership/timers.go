// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

// The timers of Config suit up to largeAt daemons with equal files and enough processor time. With N living daemons,
// these factors adapt them:
//
//	scaled       N/16, at least 1                    each daemon receives packets at a bounded rate
//	sized        N/32, at least 1                    a rotation takes longer; with scaled, the rate of the whole
//	                                                 cluster is bounded, which matters where daemons share processors
//	slowed       1, 2 or 4                           this daemon has announced overload (overload.go)
//	stretchWait  slowest token timeout to the own    this daemon waits for the slowest one (Pace)
//	brisk        quickest token timeout to the own   the quickest one waits for this daemon
//
// With Config.FixedTimers, sized and slowed are 1.

// isLarge reports whether so many daemons live that the timers follow their number.
func (m *Machine) isLarge() bool { return m.living > largeAt }

func (m *Machine) scaled(d time.Duration) time.Duration { return d * time.Duration(m.living) / largeAt }

func (m *Machine) sized(d time.Duration) time.Duration {
	if m.cfg.FixedTimers {
		return d
	}
	return max(d, m.scaled(d)/2)
}

func (m *Machine) slowed(d time.Duration) time.Duration {
	return d << min(m.overload.level, m.overload.announced)
}

func (m *Machine) stretchWait(d time.Duration) time.Duration {
	return stretch(d, m.pace.Slowest, m.cfg.TokenTimeout)
}

func (m *Machine) brisk(d time.Duration) time.Duration {
	return stretch(d, m.pace.Quickest, m.cfg.TokenTimeout)
}

// stretch is d times a/b, for times of the same magnitude as those in a Config.
func stretch(d, a, b time.Duration) time.Duration {
	if a == b {
		return d
	}
	return time.Duration(float64(d) * (float64(a) / float64(b)))
}

// jitter spreads d by a quarter to both sides, so that daemons do not fall into step.
func (m *Machine) jitter(d time.Duration) time.Duration {
	return d - d/4 + time.Duration(m.rnd.Int64N(int64(d/2)+1))
}

// sizedTimeout is the token timeout for the number of living daemons.
func (m *Machine) sizedTimeout() time.Duration { return m.sized(m.cfg.TokenTimeout) }

// repeatInterval is the time between two Joins.
func (m *Machine) repeatInterval() time.Duration {
	return m.slowed(m.brisk(m.scaled(m.sized(m.cfg.JoinInterval))))
}

// joinInterval is repeatInterval, or up to an eighth less.
func (m *Machine) joinInterval() time.Duration {
	d := m.repeatInterval()
	return d - d/8 + time.Duration(m.rnd.Int64N(int64(d/8)+1))
}

// changeGap is the least time between two Joins when the proposal changes. In a large cluster, it changes many times in
// a row.
func (m *Machine) changeGap() time.Duration {
	switch {
	case !m.isLarge():
		return m.cfg.JoinInterval / 4
	case m.hold:
		return m.repeatInterval()
	}
	return m.repeatInterval() / 2
}

// gatherWindow is how long a daemon that sends Joins may be silent and still count as a candidate.
func (m *Machine) gatherWindow() time.Duration {
	return m.stretchWait(m.scaled(m.sized(m.cfg.ConsensusTimeout)))
}

// leastVeto is how long a veto lasts at least, so that a large cluster can agree on a ring that respects it.
func (m *Machine) leastVeto() time.Duration {
	if !m.isLarge() {
		return 0
	}
	return m.gatherWindow()
}

// commitTimeout is the time for both rotations of the Commit token. The Joins of a large cluster delay it.
func (m *Machine) commitTimeout(members int) time.Duration {
	base := m.cfg.CommitTimeout
	if !m.cfg.FixedTimers {
		base = m.scaled(base)
	}
	return m.stretchWait(base + time.Duration(members)*m.cfg.TokenTimeout/25)
}

// copyInterval is the time until the next copy of the Commit token. The first one comes soon, because a long rotation
// may lose the token many times. Later ones follow the size of the cluster, if all members wait longer for that: those
// of older releases do not, nor do those with fixed timers.
func (m *Machine) copyInterval() time.Duration {
	older := slices.ContainsFunc(m.order, func(s int) bool {
		return s != 0 && m.attempt.set.has(s) && !m.rows[s].features.Has(evs.FeatureBrief)
	})
	if m.attempt.copies == 0 || older || m.cfg.FixedTimers {
		return m.slowed(m.brisk(m.cfg.JoinInterval))
	}
	return m.slowed(m.brisk(m.scaled(m.cfg.JoinInterval)))
}

// probeInterval is the time between the probes of a working ring.
func (m *Machine) probeInterval() time.Duration {
	return m.slowed(m.scaled(m.sized(m.cfg.ProbeInterval)))
}

// windowOf is how long r, which sends probes, may be silent and still count as heard. A slower pace of r extends it.
func (m *Machine) windowOf(r *row) time.Duration {
	return longProbes * m.scaled(max(m.sized(m.cfg.ProbeInterval), min(r.probe, maxStretch*m.cfg.ProbeInterval)))
}

// Pause returns the longest time for which the ring is expected to stand still when a member hangs. The others miss the
// token, wait for that member to gather, and form the next ring. It follows the timers of the slowest daemon.
func (m *Machine) Pause() time.Duration {
	gather := m.stretchWait(m.sizedTimeout()) + m.gatherWindow()
	if !m.isLarge() {
		return gather + m.stretchWait(m.cfg.CommitTimeout)
	}
	pause := gather + m.commitTimeout(m.living)
	if !m.cfg.FixedTimers && m.pace.Slowest == m.cfg.TokenTimeout {
		pause *= 2 // an attempt may fail, and the daemons then slow down
	}
	return pause
}
