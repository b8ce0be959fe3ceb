// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
)

// In all schedules with data, other programs fill disks, and bits flip under running daemons. The profile "disk" adds
// disks that the data itself fills, crashes that are aimed at writes, and damage that needs an operator.

// Names of the faults in the summary.
const (
	filledDisk   = "disk filled by another program"
	flippedLive  = "flipped bit under a running daemon"
	aimedCrash   = "crash aimed at the disk"
	lostMajority = "damaged disks at most voters"
)

// span draws a duration below most.
func (w *World) span(most time.Duration) time.Duration {
	return time.Duration(w.volumes.Int64N(int64(most)))
}

// sometimes schedules a fault for random hosts, up to most times before end.
func (w *World) sometimes(most int, end time.Duration, fault func(h *host)) {
	for range w.volumes.IntN(most + 1) {
		h := w.hosts[w.volumes.IntN(len(w.hosts))]
		w.at(w.span(end), func() {
			if !w.over {
				fault(h)
			}
		})
	}
}

// disturbDisks plans the faults of disks for a schedule of any profile. They lose nothing.
func (w *World) disturbDisks(end time.Duration) {
	if len(w.voters) == 0 {
		return
	}
	for _, h := range w.hosts {
		if h.data.size == 0 && w.volumes.IntN(3) == 0 {
			h.data.size = plainDisk
		}
	}
	w.sometimes(2, end, func(h *host) { h.flipBit(false) })
	if w.volumes.IntN(2) == 0 {
		w.sometimes(3, end*3/4, (*host).fillDisk)
	}
}

// hasData reports whether a write has succeeded. A fault that prevents the first one is like a lost disk: no daemon can
// tell the two apart. DATA-5 does not allow that beside other damage.
func (d *dataDisk) hasData() bool { return d.expected.written.epoch != 0 }

// Sizes of disks that only the data of the profile "bulk" would fill.
const (
	roomyDisk = 16 << 20
	plainDisk = 1 << 20 // it is too small for filler
)

// fillDisk lets another program take most of the free space for a while, or all of it.
func (h *host) fillDisk() {
	w := h.w
	d := &h.data
	if w.damage != nil && !d.hasData() {
		return
	}
	w.stats.Faults[filledDisk]++
	if d.size == 0 {
		d.size = roomyDisk
	}
	switch w.volumes.IntN(4) {
	case 0:
		d.greedy = true
	case 1:
		d.squeeze(w.volumes.Int64N(d.size / 4))
	default:
		d.squeeze(0)
	}
	w.after(w.span(3*time.Second), d.release)
}

// flip is a changed bit in a file of a running daemon, which the daemon has not repaired yet.
type flip struct {
	file  *content
	at    int
	lasts bool // also after the end of the process
}

func (f *flip) apply() { f.file.flip(f.at) }

// flipBit damages a file that a running daemon checks. Lasting damage hits only one disk at a time.
func (h *host) flipBit(lasts bool) {
	w := h.w
	d := &h.data
	_, persists := h.node.(persister)
	checksFiles := persists && d.writer != nil
	if !checksFiles || d.flipped != nil || (lasts && w.hasDamage()) {
		return
	}
	names, _ := d.files.Names()
	names = slices.DeleteFunc(names, func(name string) bool {
		wouldLast := name == "dropped" // no daemon can repair this file
		return len(d.files[name].undo) > 0 || (wouldLast && !lasts)
	})
	if len(names) == 0 {
		return
	}
	file := d.files[names[w.volumes.IntN(len(names))]]
	size := len(file.bytes)
	if !lasts {
		size = min(size, 32) // the log never overwrites these bytes, so undoFlip can restore them
	}
	if size == 0 {
		return
	}
	d.flipped = &flip{file, w.volumes.IntN(size), lasts}
	d.flipped.apply()
	w.stats.Faults[flippedLive]++
}

// undoFlip ends damage that must not outlast the process.
func (d *dataDisk) undoFlip() {
	if d.flipped != nil && !d.flipped.lasts {
		d.flipped.apply()
		d.flipped = nil
	}
}

// hasDamage reports whether the files of any host may be damaged.
func (w *World) hasDamage() bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool { return h.data.flipped != nil || h.data.expected.unknown })
}

// planDisk plans the profile "disk".
func (w *World) planDisk(end time.Duration) {
	r := w.volumes
	d := &damage{w: w, count: 1} // so that the ledger is judged
	w.damage = d
	w.dataLog = 2000 + r.IntN(60000)
	w.voters = namesOf(w.hosts[:3+r.IntN(len(w.hosts)-2)])
	for _, h := range w.hosts {
		h.data.anonymous = r.IntN(8) == 0
		if r.IntN(4) > 0 {
			h.data.size = 64<<10 + r.Int64N(128<<10)
		}
	}
	d.planLedger(end)
	w.planBallast(end)
	w.sometimes(8, end, (*host).fillDisk)
	w.sometimes(3, end, func(h *host) { h.flipBit(true) })
	w.sometimes(20, end, func(h *host) { h.crashAtWork(h.w.now + time.Second) })
	w.sometimes(3, end*3/4, (*host).outliveMajority)
}

// ballastSender sends the requests of planBallast. The puts of the ledger have lower numbers.
const ballastSender = node.Outside + 1<<20

// planBallast plans large puts and deletes of a few keys, which make garbage in the logs.
func (w *World) planBallast(end time.Duration) {
	r := w.volumes
	ledgerReply := w.replied
	w.replied = func(reply *dataserver.JSONReply) {
		if reply.To < ballastSender {
			ledgerReply(reply)
		}
	}
	keys := 1 + r.IntN(12)
	for i := range uint64(200) {
		request := datajson.Request{Do: datajson.DoDelete, Space: ledgerSpace, Map: "ballast", Key: strconv.Itoa(r.IntN(keys))}
		if r.IntN(8) > 0 {
			request.Do = datajson.DoPut
			request.Value = []byte(strconv.Quote(strings.Repeat("x", r.IntN(6000))))
		}
		h := w.hosts[r.IntN(len(w.hosts))]
		w.at(w.span(end), func() {
			h.deliver()
			if h.node == nil || h.paused {
				return
			}
			h.sendJSON(ballastSender+i, &request)
		})
	}
}

// crashAtWork crashes a daemon in its next write, snapshot or long write, if that happens before a limit.
func (h *host) crashAtWork(limit time.Duration) {
	w := h.w
	d := &h.data
	aims := [...]func() bool{
		func() bool { return true },
		func() bool { return d.saving != nil },
		func() bool { return d.writing != nil && isLong(d.writing.Change) },
	}
	hits := aims[w.volumes.IntN(len(aims))]
	d.onWork = func() {
		if !d.hasData() || !hits() {
			return
		}
		d.onWork = nil
		w.after(w.span(h.diskDelay), func() {
			if w.now < limit && !w.over {
				w.stats.Faults[aimedCrash]++
				w.restart(h, w.span(2*w.ring.TokenTimeout))
			}
		})
	}
}

// isLong reports whether a change has an entry that will likely cross a page.
func isLong(c *replica.Change) bool {
	for e := range c.Entries {
		if len(e) > pageBytes/2 {
			return true
		}
	}
	return false
}

// outliveMajority crashes all daemons, and takes the last segment from most voters. The disk of h stays, and has all
// committed updates. An operator then chooses a copy.
func (h *host) outliveMajority() {
	w := h.w
	own := h.data.expected.written
	for _, other := range w.hosts {
		k := other.node
		if k == nil || k.Replica().State() != replica.StateStarted {
			return
		}
		if other.data.expected.written.lastTerm != own.lastTerm || k.Replica().Committed() > own.length {
			return
		}
	}
	if w.hasDamage() {
		return
	}
	w.stats.Faults[lostMajority]++
	for _, other := range w.hosts {
		w.restart(other, w.span(w.ring.TokenTimeout))
		if other != h && slices.Contains(w.voters, other.name) {
			other.data.expected.unknown = true
			delete(other.data.files, other.data.files.newest())
		}
	}
	w.after(time.Second+w.span(time.Second), func() {
		first := w.hosts[0]
		together := first.node != nil && !first.paused && len(first.conf) == len(w.hosts)
		if together {
			w.damage.recover()
		}
	})
}

// judgeDisks ends a schedule of the profile "disk" in a cluster that has settled.
func (w *World) judgeDisks() {
	w.runUntil(w.now + 2*longestCheckPause)
	if w.failure == nil {
		w.judgeFiles()
	}
}
