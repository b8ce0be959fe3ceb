// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"strconv"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
)

// A program holds a lock, and its network fails. Then the daemons begin empty, or an operator recovers. The next holder
// must wait for the lease of the first one (DATA-8).

// locksAcross counts the runs of lockAcrossNewData.
const locksAcross = "locks across new data"

// lockAcrossNewData replaces the data while a program that is cut off holds a lock.
func (r *recoveryRun) lockAcrossNewData() {
	w := r.w
	if r.wasDistant { // its leases linger, and DATA-8 excepts a delay that ends together with the data
		defer func(usual time.Duration) { w.net.now.Delay = usual }(w.net.now.Delay)
		w.net.now.Delay = copyLinkDelay
	}
	if r.rnd.IntN(2) == 0 && !r.upgradeAll() {
		return
	}
	var programs []*locker
	defer func() {
		for _, p := range programs {
			p.retire()
		}
	}()
	judge := func(p *locker) {
		i := slices.IndexFunc(programs, func(other *locker) bool { return other != p && other.holds() })
		if i >= 0 {
			first := programs[i]
			w.fail("DATA-8", "%s gets the lock in the data %d, while %s holds it in the data %d until %v",
				p.name, p.began, first.name, first.began, first.until)
		}
	}
	holder := r.startLocker(r.anyOf(w.hosts), judge)
	programs = append(programs, holder)
	w.passLongWait()
	if !r.await("DATA-8", "no program gets the lock", healTime, holder.holds) {
		return
	}
	holder.retire()
	for _, h := range w.hosts {
		programs = append(programs, r.startLocker(h, judge))
	}
	isRecovered := r.rnd.IntN(3) > 0
	if !r.beginNewData(isRecovered) {
		return
	}
	limit := healTime
	hasRestarted := r.restartSome()
	mayMissVoter := isRecovered && hasRestarted // the daemon has not seen that the recovery had all voters
	if mayMissVoter || r.wasDistant {
		limit += dataserver.MaxEstimatedLease - dataserver.SessionTime
	}
	nextHolds := func() bool { return slices.ContainsFunc(programs[1:], (*locker).holds) }
	if r.await("DATA-8", "no program gets the lock in the new data", limit, nextHolds) {
		w.stats.Steps[locksAcross]++
	}
	r.heals("DATA-1")
}

// startLocker starts a program that takes the lock at one daemon, and keeps it. judge runs while it holds the lock.
func (r *recoveryRun) startLocker(h *host, judge func(*locker)) *locker {
	w := r.w
	name := "lock" + strconv.Itoa(len(w.clients))
	p := &locker{r: r.rnd, c: w.addClient(name, h.i), name: name, wants: func() bool { return true }}
	p.holding = func() { judge(p) }
	p.c.loyal = true
	p.connect()
	p.c.dialLater(0)
	var tick func()
	tick = func() {
		if !p.c.retired {
			p.do(p.act)
			w.after(50*time.Millisecond, tick)
		}
	}
	w.after(0, tick)
	return p
}

// retire cuts a program off for good. It holds its lock until the lease ends.
func (p *locker) retire() {
	p.c.retired = true
	p.c.hang(true)
}

// beginNewData replaces the disks of the daemons. For a recovery by an operator, one voter keeps its disk.
func (r *recoveryRun) beginNewData(isRecovered bool) bool {
	w := r.w
	var survivor *host
	if isRecovered {
		survivor = w.hosts[r.rnd.IntN(len(w.voters))]
	}
	for _, h := range w.hosts {
		if h != survivor {
			h.crash()
			h.swapVolume(nil)
			h.start()
		}
	}
	from := ""
	if survivor != nil && r.rnd.IntN(2) == 0 {
		from = survivor.name
	} else {
		r.keys = nil
	}
	if survivor != nil {
		waits := r.await("DATA-1", "empty daemons do not wait", healTime, func() bool { return allWait(w.hosts...) })
		if !waits || !r.recover(r.anyOf(w.hosts), from) {
			return false
		}
	}
	return r.await("DATA-1", "new data does not begin", healTime, func() bool { return isComplete(w.hosts...) })
}

// restartSome restarts no daemon, one or all, soon after the data has begun. It reports whether any restarts.
func (r *recoveryRun) restartSome() bool {
	w := r.w
	w.runUntil(w.now + r.between(0, time.Second/2))
	choices := [][]*host{nil, {r.anyOf(w.hosts)}, w.hosts}
	chosen := choices[r.rnd.IntN(len(choices))]
	for _, h := range chosen {
		h.crash()
		h.start()
	}
	return len(chosen) > 0
}

// passLongWait runs until locks are available after a bootstrap without a peer, but no longer than that wait may last.
func (w *World) passLongWait() {
	waits := func(h *host) bool {
		s := h.applier.State()
		if s == nil { // the first updates commit only after the wait for read leases
			return h.node != nil && replicaOf(h).State() == replica.StateHolding
		}
		return s.LockWait() != 0 && s.SessionLease().Longest >= dataserver.MaxEstimatedLease
	}
	end := w.now + dataserver.MaxEstimatedLease*11/10
	for w.failure == nil && w.now < end && waits(w.hosts[0]) {
		w.runUntil(w.now + 100*time.Millisecond)
	}
}
