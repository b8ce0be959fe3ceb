// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
)

// copiesInterrupted counts copies that began among daemons of this source, and ended beside a released one.
const copiesInterrupted = "copies that a released daemon interrupts"

// copyAcrossDowngrade upgrades all daemons, and lets one copy the data. In the middle of the snapshot, another one goes
// back to the release. So the copy loses the feature with which it has begun.
func (r *recoveryRun) copyAcrossDowngrade() {
	w := r.w
	if !r.write(w.hosts[0], copyValues, copyValueBytes, &r.keys) || !r.heals("DATA-1") {
		return
	}
	released := r.releasedHosts()
	if w.hosts[0].applier.State().Rules() > replica.RulesOf(compiled.offers) || !r.replace(released, evs.AllFeatures) {
		return
	}
	order := r.rnd.Perm(len(w.hosts))
	c := &copyRun{recoveryRun: r, receiver: w.hosts[order[0]], excused: true}
	if !r.stop(c.receiver) {
		return
	}
	c.receiver.swapVolume(nil)
	w.net.now.Delay = copyLinkDelay
	r.wasDistant = true
	c.receiver.startWith(evs.AllFeatures)
	c.keepWriting()
	if !c.awaitUnderWay() {
		return
	}
	other := w.hosts[order[1]]
	if !r.stop(other) {
		return
	}
	w.runUntil(w.now + r.between(0, 100*time.Millisecond))
	if !replicaOf(c.receiver).Complete() {
		w.stats.Steps[copiesInterrupted]++
	}
	other.startWith(compiled.offers)
	w.runUntil(w.now + r.between(0, time.Second))
	c.over = true
	w.net.heal(w.now)
	if r.heals("DATA-1") {
		r.replace(released, compiled.offers)
	}
}

func (r *recoveryRun) releasedHosts() []*host {
	return slices.DeleteFunc(slices.Clone(r.w.hosts), func(h *host) bool { return !h.isReleased() })
}

// upgradeAll replaces the released daemons for the rest of the schedule. Their data and their files stay.
func (r *recoveryRun) upgradeAll() bool {
	r.w.upgraded = true
	return r.replace(r.releasedHosts(), evs.AllFeatures)
}

// replace restarts one daemon after the other with some features. It reports whether the cluster has healed each time.
func (r *recoveryRun) replace(hosts []*host, offers evs.Features) bool {
	for _, h := range hosts {
		if !r.stop(h) {
			return false
		}
		h.startWith(offers)
		if !r.heals("DATA-1") {
			return false
		}
	}
	return true
}

// startWith starts a daemon that offers some features, and draws none.
func (h *host) startWith(offers evs.Features) {
	h.chosen = offers
	h.start()
	h.chosen = 0
}
