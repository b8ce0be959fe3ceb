// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"time"

	"evensong/internal/proto/health"
	"evensong/internal/proto/peers"
)

// Timers has the times in force. Those of Config suit up to LargeAt daemons with equal files and enough processor time.
// Update computes the table again whenever one of these conditions changes.
type Timers struct {
	conditions

	token        time.Duration // the token timeout for the number of daemons
	Stall        time.Duration // a daemon that stalls for this long ends the ring
	nearStall    time.Duration // the same without the distance, because stalls can raise that
	Join         time.Duration // between two Joins
	Announce     time.Duration // at least between a packet to all and an additional probe
	UpdateGap    time.Duration // at least between an Update and one that a packet causes; zero up to LargeAt daemons
	Goodbye      time.Duration // between two good-byes
	StartHold    time.Duration // a starting daemon waits so long for the configured peers
	Gather       time.Duration // a daemon that sends Joins may be silent so long, and still is a candidate
	FirstCopy    time.Duration // until the first copy of the Commit token
	LaterCopy    time.Duration // between its later copies
	FormingProbe time.Duration // from the last Join until the first probe of an attempt in a large cluster
	Probe        time.Duration // between the probes of a working ring
	QuickProbe   time.Duration // the same without the factors for slow rotations and overload
	toldProbe    time.Duration // the probe interval that packets announce; receivers apply byTraffic
	Window       time.Duration // a daemon that sends probes at this pace may be silent so long
	reach        time.Duration // two members may be out of each other's reach so long
	LeastVeto    time.Duration // a large cluster needs so long to agree on a ring that respects a veto
	isDistant    bool          // the distance lengthens a change

	pause, nearPause time.Duration // see Pause; the same without the distance
	wideMargin       time.Duration // see WideMargin
}

// Timers returns the times in force. The pointer stays valid, and shows the results of each Update. Callers only read.
func (d *Detector) Timers() *Timers { return &d.timers }

// AreChangesSlow reports whether overload, distance or the budget between sites lengthens a change of the ring.
func (d *Detector) AreChangesSlow() bool {
	return d.timers.shared > d.cfg.TokenTimeout || d.timers.isDistant || d.timers.slowestStretch > 1
}

// goodbyeInterval is the longest time between two good-byes. They need no answer, and timers for slow networks must not
// delay an exit.
const goodbyeInterval = 10 * time.Millisecond

// conditions are what the timers follow.
type conditions struct {
	living            int           // daemons alive at the last tick, at least LargeAt
	slowdown          uint8         // doublings for overload that this daemon has announced (overload.go)
	own               time.Duration // the token timeout of this daemon's file
	base              time.Duration // see BaseTimeout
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

func newTimers(cfg *Config, c conditions) Timers {
	const bySize = byRotation | byTraffic
	gapStep := min(cfg.JoinInterval, DefaultTokenTimeout/12) // timers for slow networks must not delay news
	t := Timers{
		conditions:   c,
		token:        c.scale(cfg.TokenTimeout, byRotation),
		Join:         c.scale(cfg.JoinInterval, bySize|byQuickest|byOverload|byBudget),
		Announce:     c.scale(cfg.JoinInterval, byTraffic|byBudget),
		UpdateGap:    c.scale(gapStep, byTraffic) - gapStep,
		Goodbye:      min(c.scale(cfg.JoinInterval, byQuickest), goodbyeInterval),
		StartHold:    c.scale(cfg.StartHold, bySize|bySlowest),
		Gather:       c.scale(cfg.ConsensusTimeout, bySize|bySlowest),
		FirstCopy:    c.scale(cfg.JoinInterval, byQuickest|byOverload),
		LaterCopy:    c.scale(cfg.JoinInterval, c.unlessFixed(byTraffic)|byQuickest|byOverload|byBudget),
		FormingProbe: c.scale(cfg.ConsensusTimeout, bySize|byOverload|byBudget) / 2,
		Probe:        c.scale(cfg.ProbeInterval, bySize|byOverload|byBudget),
		QuickProbe:   c.scale(cfg.ProbeInterval, byTraffic|byBudget),
		toldProbe:    c.scale(cfg.ProbeInterval, byRotation) * time.Duration(max(c.toldStretch, 1)),
		reach:        c.scale(cfg.ReachTimeout, bySize|bySlowest),
	}
	t.Window = peers.LongProbes * c.scale(t.toldProbe, byTraffic)
	if c.living > peers.LargeAt {
		t.LeastVeto = t.Gather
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
func (t *Timers) allowForDistance(cfg *Config) {
	d := t.distance
	t.nearStall = t.scale(t.base, byRotation)
	t.Stall = d.token(t.nearStall)
	t.isDistant = d.gather(t.Gather) > t.Gather
	t.Gather = d.gather(t.Gather)
	t.StartHold = d.gather(t.StartHold)
	t.reach = d.token(t.reach)
	t.LaterCopy = max(t.LaterCopy, min(d.RoundTrip/4, cfg.ProbeInterval/2))
	if t.isDistant {
		t.LeastVeto = t.Gather + commitRotations*d.Rotation
	}
}

// RecoverTimeout returns the time for the longest recovery.
func (d *Detector) RecoverTimeout() time.Duration {
	t := &d.timers
	return atDistance(d.cfg.RecoverTimeout*(t.base/t.own), recoverRotations*t.distance.Rotation)
}

// scale multiplies a time by some factors.
func (c *conditions) scale(d time.Duration, by factors) time.Duration {
	if by&c.unlessFixed(byRotation) != 0 {
		d = max(d, d*time.Duration(c.living)/peers.LargeAt/2)
	}
	if by&byTraffic != 0 {
		d = d * time.Duration(c.living) / peers.LargeAt
	}
	overload := min(c.slowest/max(c.base, 1), 1<<health.MaxLevel)
	slowest := max(c.slowest, min(c.own, DefaultTokenTimeout)*time.Duration(c.slowestStretch)*overload)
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

// ChangeGap is the least time between two Joins when the proposal changes. In a large cluster, it changes many times in
// a row. isStarting says that this daemon still waits for its configured peers.
func (d *Detector) ChangeGap(isStarting bool) time.Duration {
	switch {
	case !d.table.IsLarge():
		return d.timers.scale(d.cfg.JoinInterval, byBudget) / 4
	case isStarting:
		return d.timers.Join
	}
	return d.timers.Join / 2
}

// CommitTimeout is the time for both rotations of the Commit token. The Joins of a large cluster delay it.
func (d *Detector) CommitTimeout(members int) time.Duration {
	return d.timers.commitTimeout(&d.cfg, members)
}

func (c *conditions) commitTimeout(cfg *Config, members int) time.Duration {
	base := c.scale(cfg.CommitTimeout, c.unlessFixed(byTraffic))
	near := c.scale(base+time.Duration(members)*cfg.TokenTimeout/25, bySlowest)
	return atDistance(near, commitRotations*c.distance.Rotation)
}

// Pause returns the longest time for which the ring is expected to stand still when a member hangs. The others miss the
// token, wait for that member to gather, and form the next ring. It follows the timers of the majority.
func (d *Detector) Pause() time.Duration { return d.timers.pause }

// DistancePause returns the part of Pause that follows from measured round trips.
func (d *Detector) DistancePause() time.Duration { return d.timers.pause - d.timers.nearPause }

// WideMargin returns how much longer Pause can be with clients of groups, and with half as much delay again. It is zero
// on a local network. Earlier data may have given such leases, although these clients are absent now.
func (d *Detector) WideMargin() time.Duration { return d.timers.wideMargin }

// setPauses computes the pauses from the other timers.
func (d *Detector) setPauses(now time.Duration) {
	t := &d.timers
	near := t.conditions
	near.distance, near.slowestStretch = Distance{}, 1
	near.base = t.own
	near.shared = max(t.shared/(t.base/t.own), t.own)
	t.nearPause = d.pauseIn(near)

	c := t.conditions
	c.distance = d.lastingDistance(now)
	wide := c
	wide.base = max(c.base, WideTokenTimeout)
	wide.shared = max(c.shared, WideTokenTimeout)
	if now < d.sites.leasesUntil {
		c = wide
	}
	t.pause = d.pauseIn(c)

	t.wideMargin = 0
	if d.sites.mayBeDistant {
		wide.distance = Distance{c.distance.RoundTrip * 3 / 2, c.distance.Rotation * 3 / 2}
		t.wideMargin = d.pauseIn(wide) - t.pause
	}
}

func (d *Detector) pauseIn(c conditions) time.Duration {
	cfg := &d.cfg
	c.slowest = c.shared
	pause := c.distance.token(c.scale(c.slowest, byRotation))
	pause += c.distance.gather(c.scale(cfg.ConsensusTimeout, byRotation|byTraffic|bySlowest))
	if !d.table.IsLarge() {
		return pause + atDistance(c.scale(cfg.CommitTimeout, bySlowest), commitRotations*c.distance.Rotation)
	}
	pause += c.commitTimeout(cfg, c.living)
	if !c.fixed && c.slowest == c.base {
		pause *= 2 // an attempt may fail, and the daemons then slow down
	}
	return pause
}

// TokenTimeout returns the token timeout in force, which follows the number of daemons, their distance and the
// slowest one.
func (d *Detector) TokenTimeout() time.Duration {
	return time.Duration(float64(d.pace.Slowest) * d.pace.Wait)
}

// StallTime returns the token timeout of this daemon's file, stretched only for the distance.
func (d *Detector) StallTime() time.Duration { return d.timers.distance.token(d.timers.base) }

// TokenTimeoutFor returns the default token timeout of so many daemons; zero if they are too few to stretch it.
func TokenTimeoutFor(daemons int) time.Duration {
	c := conditions{living: daemons}
	if t := c.scale(DefaultTokenTimeout, byRotation); t > DefaultTokenTimeout {
		return t
	}
	return 0
}
