// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"
)

// copiesEnded counts copies beside writes and restarts.
const copiesEnded = "copies beside writes and restarts"

// The data and the link are such that a calm copy takes about a second.
const (
	copyValueBytes = 1000
	copyValues     = 60
	copyLinkDelay  = 4 * time.Millisecond
	copyTime       = 20 * time.Second // DATA-18 allows so long
)

// copyRun is an episode in which a daemon with an empty disk copies the data.
type copyRun struct {
	*recoveryRun
	receiver *host
	spare    *host // restarts again and again
	over     bool
}

// copyBesideWrites checks DATA-18.
func (r *recoveryRun) copyBesideWrites() {
	w := r.w
	if !r.write(w.hosts[0], copyValues, copyValueBytes, &r.keys) || !r.heals("DATA-1") {
		return
	}
	last := len(w.hosts) - 1
	c := &copyRun{recoveryRun: r, receiver: r.anyOf(w.hosts[:last]), spare: w.hosts[last]}
	if !r.stop(c.receiver) {
		return
	}
	c.receiver.swapVolume(nil)
	w.net.now.Delay = copyLinkDelay
	c.receiver.start()
	c.keepWriting()
	w.after(r.between(0, time.Second), c.keepRestarting)
	ended := r.await("DATA-18", c.receiver.name+" does not get its copy", copyTime, func() bool { return replicaOf(c.receiver).Complete() })
	c.over = true
	w.net.heal(w.now)
	if ended && r.heals("DATA-18") {
		w.stats.Steps[copiesEnded]++
	}
}

func (c *copyRun) keepWriting() {
	if !c.over {
		c.put(c.anyOf(c.w.hosts[:3]), "busy", copyValueBytes, func() {})
		c.w.after(c.between(20*time.Millisecond, 60*time.Millisecond), c.keepWriting)
	}
}

func (c *copyRun) keepRestarting() {
	if !c.over {
		c.spare.crash()
		c.spare.start()
		c.w.after(c.between(700*time.Millisecond, 1200*time.Millisecond), c.keepRestarting)
	}
}
