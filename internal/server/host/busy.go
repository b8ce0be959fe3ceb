// SPDX-License-Identifier: Apache-2.0

package host

import "time"

// busyGap is the shortest pause of the loop that can count as busy: two steps of a roll call with the default timers.
const busyGap = 10 * time.Millisecond

// A workMeter detects that the process uses the processor while its loop is delayed, such as for a large list or a
// garbage collection. A process that hangs uses no processor time.
type workMeter struct {
	lastTurn  time.Duration
	sampledAt time.Duration
	used      time.Duration // the process's processor time at sampledAt
	cores     float64       // its average load between the last two samples
	wasOff    bool          // roll calls were off after the last sample, so the meter has missed some work
}

// isBusy records a turn of the loop, and reports whether the process's own work has delayed it. It calls processCPU at
// most twice in busyGap, because that is a system call.
func (w *workMeter) isBusy(now time.Duration, processCPU func() time.Duration) bool {
	gap := now - w.lastTurn
	w.lastTurn = now
	span := now - w.sampledAt
	if span < busyGap/2 {
		return false
	}
	before := w.used
	isFirst := w.sampledAt == 0
	wasOff := w.wasOff
	w.wasOff = false
	w.used = processCPU()
	w.sampledAt = now
	used := w.used - before
	beforeGap := time.Duration(w.cores * float64(span-gap)) // an estimate; many cores can use much in that time
	if !isFirst {
		w.cores = float64(used) / float64(span)
	}
	if wasOff {
		return true // the meter has not seen the recent work, so the daemon counts as busy
	}
	return !isFirst && gap >= busyGap && used-beforeGap >= gap/2
}

// noteWork tells the machine when its process is busy, so that roll calls spare it. Without roll calls, it
// skips the measurement to save system calls.
func (c *core) noteWork() {
	if c.stopped || !c.node.AllowsRollCall() {
		c.work = workMeter{wasOff: true} // after a reload, this time must not count as one long pause
		return
	}
	if c.work.isBusy(c.now, c.cfg.ProcessCPU) {
		c.node.HandleBusy(c.now, &c.fx)
		c.perform()
	}
}
