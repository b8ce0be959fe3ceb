// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"
)

// The figures of LIVE-12. Bounds are in token timeouts, whatever the size of the cluster.
const (
	leastQuota    = 2 * time.Millisecond // of processor time for each daemon in each quotaPeriod
	quotaPeriod   = 100 * time.Millisecond
	mostStalling  = 4 // daemons that stall in each period, even if they idle
	boundOverload = 80
	boundKeep     = 12 // for how long the simulator watches that the ring stays
)

// Counts in the summary about overload.
const (
	overloaded = "rings formed with little CPU time"
	slowedDown = "timers back to normal"
)

// assignProcessors gives the daemons their processors: a machine for all, or a core for each.
func (w *World) assignProcessors(p *Profile) {
	shared := &processor{idle: p.cores}
	socket := socketBytes
	if w.chance(0.5) {
		socket = 4 << 20 // the kernel grants what a daemon requests
	}
	for _, h := range w.hosts {
		h.cpu, h.socket = shared, socket
		if p.starved {
			h.cpu = &processor{idle: 1}
		}
	}
	if p.starved && w.chance(0.3) {
		w.setLeastQuotas()
	}
}

// setThrottle throttles a daemon. Its periods begin at a random moment.
func (h *host) setThrottle(period, quota time.Duration, stalls bool) {
	h.throttle = throttle{period: period, quota: quota, stalls: stalls, end: h.w.now + h.w.between(0, period)}
}

// starve gives one daemon, some or all less processor time than any rule requires, for a while or until the faults end.
func (w *World) starve(on *host) {
	share := []float64{0, 0.3, 1}[w.rnd.IntN(3)]
	period, stalls := w.between(quotaPeriod, 4*quotaPeriod), w.chance(0.5)
	quota, length := w.between(leastQuota/20, leastQuota), w.between(time.Second, 8*time.Second)
	for _, h := range w.hosts {
		if h != on && !w.chance(share) {
			continue
		}
		h.setThrottle(period, quota, stalls)
		w.after(length, func() {
			if h.throttle.period == period && !w.over {
				h.throttle = throttle{}
			}
		})
	}
}

// setLeastQuotas gives some daemons or all the least processor time that LIVE-12 requires, and the others a whole core.
func (w *World) setLeastQuotas() {
	all, stalls := w.chance(0.7), w.rnd.IntN(mostStalling+1)
	for k, i := range w.rnd.Perm(len(w.hosts)) {
		h := w.hosts[i]
		if h.throttle = (throttle{}); all || k <= stalls {
			h.setThrottle(quotaPeriod, leastQuota, k < stalls)
		}
	}
}

// checkOverload ends all faults but the lack of processor time, and checks LIVE-12.
func (w *World) checkOverload(p *Profile) {
	w.over, w.traps = true, nil
	w.net.heal(w.now)
	limit := w.now + boundOverload*w.ring.TokenTimeout
	if p.starved {
		// A ring from before these shares is not yet the lasting one: its daemons have had no reason to slow down.
		w.setLeastQuotas()
		for _, h := range w.hosts {
			w.repair(h)
		}
		w.runUntil(w.now + boundKeep*w.ring.TokenTimeout)
	}
	if !w.converge("LIVE-12", make([]int, len(w.hosts))) {
		return
	}
	if w.now > limit {
		w.complain("LIVE-12", "the daemons form their ring %v too late", w.now-limit)
		return
	}
	if !w.checkRingStays() {
		return
	}
	w.stats.Steps[overloaded]++
	if w.chance(0.3) && !w.checkCrash() {
		return
	}
	for _, h := range w.hosts {
		h.throttle = throttle{}
	}
	limit = w.now + boundOverload*w.ring.TokenTimeout
	w.checkTimersReturn()
	back := len(w.live) == 0 && w.converge("LIVE-12", make([]int, len(w.hosts)))
	if back && w.now > limit {
		w.complain("LIVE-12", "the overload is over, and the daemons are connected %v too late", w.now-limit)
	}
}

// checkCrash lets a daemon crash or hang. The others must form one ring, and leave no other daemon out on the way.
func (w *World) checkCrash() bool {
	victim := w.hosts[w.rnd.IntN(2)*w.rnd.IntN(len(w.hosts))] // often the representative
	if w.chance(0.5) {
		victim.crash()
	} else {
		victim.pause()
		victim.held = true
	}
	others := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == victim })
	ok := w.await(func() string {
		if w.goesOnWithoutStarved(victim) {
			return ""
		}
		for _, h := range others {
			if len(h.conf) != len(others) || slices.Contains(h.conf, victim.me) || h.confID != others[0].confID {
				return fmt.Sprintf("%s has failed, and %s (%s) is in %v", victim.name, h.name, h.doing(), h.conf)
			}
		}
		return ""
	})
	return ok && w.converge("LIVE-12", make([]int, len(w.hosts)))
}

// checkTimersReturn requires that all daemons return to the timers of their files.
func (w *World) checkTimersReturn() {
	slow := func() string {
		for _, h := range w.hosts {
			if n, ok := h.node.(present); ok {
				if t := n.Order().Detector().Pace().Slowest; t != w.ring.TokenTimeout {
					return fmt.Sprintf("the overload is over, and %s follows a token timeout of %v", h.name, t)
				}
			}
		}
		return ""
	}
	if slow() != "" && w.await(slow) {
		w.stats.Steps[slowedDown]++
	}
}

// await runs the world until missing returns no reason, or LIVE-12 is violated because its bound has passed.
func (w *World) await(missing func() string) bool {
	for from := w.now; w.failure == nil; w.runUntil(w.now + w.ring.TokenTimeout/5) {
		why := missing()
		if why == "" {
			return true
		}
		if w.now-from > boundOverload*w.ring.TokenTimeout {
			w.complain("LIVE-12", "after %v: %s", w.now-from, why)
			break
		}
	}
	return false
}
