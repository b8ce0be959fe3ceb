// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
)

// timers has the times in force. Those of Config suit up to largeAt daemons with equal files and enough processor time.
// keepPace computes the table again whenever one of these conditions changes.
type timers struct {
	conditions

	token        time.Duration // the token timeout for the number of daemons
	stall        time.Duration // a daemon that stalls for this long ends the ring
	nearStall    time.Duration // the same without the distance, because stalls can raise that
	join         time.Duration // between two Joins
	announce     time.Duration // at least between a packet to all and an additional probe
	goodbye      time.Duration // between two good-byes
	startHold    time.Duration // a starting daemon waits so long for the configured peers
	gather       time.Duration // a daemon that sends Joins may be silent so long, and still is a candidate
	firstCopy    time.Duration // until the first copy of the Commit token
	laterCopy    time.Duration // between its later copies
	formingProbe time.Duration // from the last Join until the first probe of an attempt in a large cluster
	probe        time.Duration // between the probes of a working ring
	quickProbe   time.Duration // the same without the factors for slow rotations and overload
	toldProbe    time.Duration // the probe interval that packets announce; receivers apply byTraffic
	window       time.Duration // a daemon that sends probes at this pace may be silent so long
	reach        time.Duration // two members may be out of each other's reach so long
	leastVeto    time.Duration // a large cluster needs so long to agree on a ring that respects a veto
	isDistant    bool          // the distance lengthens a change

	pause, nearPause time.Duration // see Pause; the same without the distance
	wideMargin       time.Duration // see WideMargin
}

// conditions are what the timers follow.
type conditions struct {
	living            int           // daemons alive at the last tick, at least largeAt
	slowdown          uint8         // doublings for overload that this daemon has announced (overload.go)
	own               time.Duration // the token timeout of this daemon's file
	base              time.Duration // see BaseTimeout
	plainBase         time.Duration // see baseTimeout
	distance          Distance      // see distanceInForce
	slowest, quickest time.Duration // see Pace
	shared            time.Duration // slowest, without an overload of this daemon that the majority ignores
	fixed             bool          // Config.FixedTimers

	// The factors for the budget (sites.go): in use, announced, and the greatest of all daemons. Zero means 1.
	stretch, toldStretch, slowestStretch uint8
}

// factors says which conditions a timer follows. N is the number of living daemons.
type factors uint8

const (
	// byRotation is N/32, at least 1, because a rotation takes longer. With byTraffic, it bounds the rate of the whole
	// cluster, which matters where daemons share processors. Fixed timers do not follow it.
	byRotation factors = 1 << iota
	// byTraffic is N/16, so that each daemon receives packets at a bounded rate.
	byTraffic
	// bySlowest is the slowest token timeout to the own one: this daemon waits for the slowest. It is at least the
	// greatest stretch, because these waits are for Joins and probes.
	bySlowest
	// byQuickest is the quickest token timeout to the own one: the quickest daemon waits for this one.
	byQuickest
	// byOverload is 1, 2 or 4.
	byOverload
	// byBudget is this daemon's stretch.
	byBudget
)

func newTimers(cfg *Config, c conditions) timers {
	const bySize = byRotation | byTraffic
	t := timers{
		conditions:   c,
		token:        c.scale(cfg.TokenTimeout, byRotation),
		join:         c.scale(cfg.JoinInterval, bySize|byQuickest|byOverload|byBudget),
		announce:     c.scale(cfg.JoinInterval, byTraffic|byBudget),
		goodbye:      min(c.scale(cfg.JoinInterval, byQuickest), goodbyeInterval),
		startHold:    c.scale(cfg.StartHold, bySize|bySlowest),
		gather:       c.scale(cfg.ConsensusTimeout, bySize|bySlowest),
		firstCopy:    c.scale(cfg.JoinInterval, byQuickest|byOverload),
		laterCopy:    c.scale(cfg.JoinInterval, c.unlessFixed(byTraffic)|byQuickest|byOverload|byBudget),
		formingProbe: c.scale(cfg.ConsensusTimeout, bySize|byOverload|byBudget) / 2,
		probe:        c.scale(cfg.ProbeInterval, bySize|byOverload|byBudget),
		quickProbe:   c.scale(cfg.ProbeInterval, byTraffic|byBudget),
		toldProbe:    c.scale(cfg.ProbeInterval, byRotation) * time.Duration(max(c.toldStretch, 1)),
		reach:        c.scale(cfg.ReachTimeout, bySize|bySlowest),
	}
	t.window = longProbes * c.scale(t.toldProbe, byTraffic)
	if c.living > largeAt {
		t.leastVeto = t.gather
	}
	t.allowForDistance(cfg)
	return t
}

// The timers allow for this many rotations or round trips. Each number has a margin for lost packets.
const (
	tokenRotations   = 4  // a token needs one, and each loss costs another
	commitRotations  = 4  // the Commit token needs two
	gatherTrips      = 3  // the daemons learn of a change, propose and agree within one and a half
	recoverRotations = 40 // recovery needs a few, and more if many packets are missing
)

// atDistance returns the timer for a wait in which packets travel for some time. Half of the timer for a local network
// is left for the hosts, so short distances change nothing.
func atDistance(near, travel time.Duration) time.Duration { return max(near, near/2+travel) }

// token returns the token timeout that follows from the one for a local network.
func (d Distance) token(near time.Duration) time.Duration {
	return atDistance(near, tokenRotations*d.Rotation)
}

// gather returns the wait for the Joins of other daemons, given that wait on a local network.
func (d Distance) gather(near time.Duration) time.Duration {
	return atDistance(near, gatherTrips*d.RoundTrip)
}

// allowForDistance lengthens the waits for other daemons.
func (t *timers) allowForDistance(cfg *Config) {
	d := t.distance
	t.nearStall = t.scale(t.base, byRotation)
	t.stall = d.token(t.nearStall)
	t.isDistant = d.gather(t.gather) > t.gather
	t.gather = d.gather(t.gather)
	t.startHold = d.gather(t.startHold)
	t.reach = d.token(t.reach)
	t.laterCopy = max(t.laterCopy, min(d.RoundTrip/4, cfg.ProbeInterval/2))
	if t.isDistant {
		t.leastVeto = t.gather + commitRotations*d.Rotation
	}
}

// recoverTimeout returns the time for the longest recovery.
func (m *Machine) recoverTimeout() time.Duration {
	t := &m.timers
	return atDistance(m.cfg.RecoverTimeout*(t.base/t.own), recoverRotations*t.distance.Rotation)
}

// scale multiplies a time by some factors.
func (c *conditions) scale(d time.Duration, by factors) time.Duration {
	if by&c.unlessFixed(byRotation) != 0 {
		d = max(d, d*time.Duration(c.living)/largeAt/2)
	}
	if by&byTraffic != 0 {
		d = d * time.Duration(c.living) / largeAt
	}
	overload := min(c.slowest/max(c.base, 1), 1<<health.MaxLevel)
	slowest := max(c.slowest, min(c.own, defaultTokenTimeout)*time.Duration(c.slowestStretch)*overload)
	if by&bySlowest != 0 && slowest != c.own {
		d = time.Duration(float64(d) * (float64(slowest) / float64(c.own)))
	}
	if by&byBudget != 0 {
		d *= time.Duration(max(c.stretch, 1))
	}
	if by&byQuickest != 0 && c.quickest != c.own {
		d = time.Duration(float64(d) * (float64(c.quickest) / float64(c.own)))
	}
	if by&byOverload != 0 {
		d <<= c.slowdown
	}
	return d
}

func (c *conditions) unlessFixed(by factors) factors {
	if c.fixed {
		return 0
	}
	return by
}

// isLarge reports whether so many daemons live that the timers follow their number.
func (m *Machine) isLarge() bool { return m.timers.living > largeAt }

// jitter spreads d by a quarter to both sides, so that daemons do not fall into step.
func (m *Machine) jitter(d time.Duration) time.Duration {
	return d - d/4 + time.Duration(m.rnd.Int64N(int64(d/2)+1))
}

// joinInterval is the time between two Joins, or up to an eighth less.
func (m *Machine) joinInterval() time.Duration {
	d := m.timers.join
	return d - d/8 + time.Duration(m.rnd.Int64N(int64(d/8)+1))
}

// changeGap is the least time between two Joins when the proposal changes. In a large cluster, it changes many times in
// a row.
func (m *Machine) changeGap() time.Duration {
	switch {
	case !m.isLarge():
		return m.timers.scale(m.cfg.JoinInterval, byBudget) / 4
	case m.hold:
		return m.timers.join
	}
	return m.timers.join / 2
}

// commitTimeout is the time for both rotations of the Commit token. The Joins of a large cluster delay it.
func (m *Machine) commitTimeout(members int) time.Duration {
	return m.timers.commitTimeout(&m.cfg, members)
}

func (c *conditions) commitTimeout(cfg *Config, members int) time.Duration {
	base := c.scale(cfg.CommitTimeout, c.unlessFixed(byTraffic))
	near := c.scale(base+time.Duration(members)*cfg.TokenTimeout/25, bySlowest)
	return atDistance(near, commitRotations*c.distance.Rotation)
}

// copyInterval is the time until the next copy of the Commit token. The first one comes soon, because a long rotation
// may lose the token many times. Later ones follow the size of the cluster, if all members wait longer for that: those
// of older releases do not.
func (m *Machine) copyInterval() time.Duration {
	older := slices.ContainsFunc(m.order, func(s int) bool {
		return s != 0 && m.attempt.set.has(s) && !m.rows[s].features.Has(evs.FeatureBrief)
	})
	if m.attempt.copies == 0 || older {
		return m.timers.firstCopy
	}
	return m.timers.laterCopy
}

// windowOf is how long r, which sends probes, may be silent and still count as heard. A slower pace of r extends it.
func (m *Machine) windowOf(r *row) time.Duration {
	if r.probe <= m.timers.toldProbe {
		return m.timers.window
	}
	interval := max(m.timers.toldProbe, min(r.probe, maxStretch*m.cfg.ProbeInterval))
	return longProbes * m.timers.scale(interval, byTraffic)
}

// Pause returns the longest time for which the ring is expected to stand still when a member hangs. The others miss the
// token, wait for that member to gather, and form the next ring. It follows the timers of the majority.
func (m *Machine) Pause() time.Duration { return m.timers.pause }

// DistancePause returns the part of Pause that follows from measured round trips.
func (m *Machine) DistancePause() time.Duration { return m.timers.pause - m.timers.nearPause }

// WideMargin returns how much longer Pause can be with clients of groups, and with half as much delay again. It is zero
// on a local network. Earlier data may have given such leases, although these clients are absent now.
func (m *Machine) WideMargin() time.Duration { return m.timers.wideMargin }

// setPauses computes the pauses from the other timers.
func (m *Machine) setPauses(now time.Duration) {
	t := &m.timers
	near := t.conditions
	near.distance, near.slowestStretch = Distance{}, 1
	near.base = t.plainBase
	near.shared = max(t.shared/(t.base/t.plainBase), t.plainBase)
	t.nearPause = m.pauseIn(near)

	c := t.conditions
	c.distance = m.lastingDistance(now)
	wide := c
	wide.base = max(c.base, WideTokenTimeout)
	wide.shared = max(c.shared, WideTokenTimeout)
	if now < m.sites.leasesUntil {
		c = wide
	}
	t.pause = m.pauseIn(c)

	t.wideMargin = 0
	if m.sites.mayBeDistant {
		wide.distance = Distance{c.distance.RoundTrip * 3 / 2, c.distance.Rotation * 3 / 2}
		t.wideMargin = m.pauseIn(wide) - t.pause
	}
}

func (m *Machine) pauseIn(c conditions) time.Duration {
	cfg := &m.cfg
	c.slowest = c.shared
	pause := c.distance.token(c.scale(c.slowest, byRotation))
	pause += c.distance.gather(c.scale(cfg.ConsensusTimeout, byRotation|byTraffic|bySlowest))
	if !m.isLarge() {
		return pause + atDistance(c.scale(cfg.CommitTimeout, bySlowest), commitRotations*c.distance.Rotation)
	}
	pause += c.commitTimeout(cfg, c.living)
	if !c.fixed && c.slowest == c.base {
		pause *= 2 // an attempt may fail, and the daemons then slow down
	}
	return pause
}
