// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// An operator recovers at a daemon that is cut off. Programs write on both sides. Then the daemons meet in any order,
// beside stalls and restarts. The judge knows which daemons must keep their data (DATA-19).

// Counts in the summary.
const (
	lateWrites    = "recoveries beside later writes of the old majority"
	seenConflicts = "conflicts that only their record protects"
	deadYields    = "old daemons that yield after their return"
)

const (
	// clearlyBefore separates an update from a choice, so that clocks can tell their order.
	clearlyBefore = 3 * time.Second
	// storeTime is enough for a simulated disk to write.
	storeTime = 50 * time.Millisecond
)

// standoff is the state of an episode in which old data meets an operator's choice.
type standoff struct {
	*recoveryRun
	lonely    *host
	old       []*host
	oldEpoch  update.Epoch
	newKeys   []string               // of the chosen data; recoveryRun.keys has those of the old data
	isWritten bool                   // a program has changed the chosen data
	protected map[*host]update.Epoch // the data that each host must keep until an operator's next command
	promised  map[*host]bool         // its status has said at the last look that no data is replaced
}

// chooseBesideFaults cuts off one voter, recovers there, and lets both sides meet.
func (r *recoveryRun) chooseBesideFaults() {
	w := r.w
	if !r.upgradeAll() || !r.write(w.hosts[0], 1, 10, &r.keys) || !r.heals("DATA-1") {
		return
	}
	s := &standoff{recoveryRun: r, protected: map[*host]update.Epoch{}, promised: map[*host]bool{}}
	s.lonely = w.hosts[r.rnd.IntN(len(w.voters))]
	s.old = slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == s.lonely })
	s.oldEpoch = replicaOf(s.lonely).Epoch()
	s.newKeys = slices.Clone(r.keys)
	r.cutOff(s.lonely)
	if !r.await("DATA-1", "the majority does not go on", healTime, func() bool { return isComplete(s.old...) }) {
		return
	}
	if r.rnd.IntN(2) == 0 && !r.write(s.old[0], 1, 10, &r.keys) {
		return
	}
	if r.rnd.IntN(4) == 0 {
		s.chooseBesideDead()
	} else {
		s.chooseBesideLiving()
	}
}

// choose recovers at the lonely daemon, from its copy or without data. A program may then write there.
func (s *standoff) choose() bool {
	from := s.lonely.name
	if s.rnd.IntN(3) == 0 {
		from = ""
		s.newKeys = nil
	}
	if !s.recoverAlone(s.lonely, from) {
		return false
	}
	if s.rnd.IntN(3) == 0 {
		return true
	}
	s.isWritten = true
	s.protected[s.lonely] = replicaOf(s.lonely).Epoch()
	return s.write(s.lonely, 1, 10, &s.newKeys)
}

// chooseBesideDead requires that daemons which were dead during the choice yield by themselves.
func (s *standoff) chooseBesideDead() {
	w := s.w
	for _, h := range s.old {
		h.crash()
	}
	w.runUntil(w.now + clearlyBefore)
	if !s.choose() {
		return
	}
	w.net.heal(w.now)
	running := []*host{s.lonely}
	for _, i := range s.rnd.Perm(len(s.old)) {
		running = append(running, s.old[i])
		s.old[i].start()
		if !s.await("DATA-19", "dead daemons do not yield", healTime, func() bool { return isComplete(running...) }) {
			return
		}
	}
	w.stats.Steps[deadYields]++
	s.keys = s.newKeys
	s.heals("DATA-19")
}

// chooseBesideLiving lets the old majority go on, and then meet the chosen data.
func (s *standoff) chooseBesideLiving() {
	w := s.w
	if s.rnd.IntN(4) > 0 {
		w.runUntil(w.now + clearlyBefore)
	}
	if !s.choose() {
		return
	}
	if s.rnd.IntN(2) == 0 {
		if !s.write(s.old[0], 1, 10, &s.keys) {
			return
		}
		w.runUntil(w.now + storeTime)
		w.stats.Steps[lateWrites]++
		for _, h := range s.old {
			s.protected[h] = s.oldEpoch
		}
	}
	faults := []func(){s.meet, s.meet, s.stall, s.stall, s.restartOne, s.startOneByOne}
	for range 2 + s.rnd.IntN(3) {
		faults[s.rnd.IntN(len(faults))]()
	}
	s.meet()
	s.settle()
}

func (s *standoff) meet() {
	s.w.net.heal(s.w.now)
	s.watch(4 * s.w.ring.TokenTimeout)
}

func (s *standoff) stall() {
	h := s.anyOf(s.old)
	h.pause()
	s.watch(s.between(2*s.w.ring.TokenTimeout, 6*s.w.ring.TokenTimeout))
	h.resume()
}

func (s *standoff) restartOne() {
	h := s.anyOf(s.w.hosts)
	h.crash()
	s.watch(s.between(0, 4*s.w.ring.TokenTimeout))
	h.start()
}

func (s *standoff) startOneByOne() {
	for _, h := range s.w.hosts {
		h.crash()
	}
	s.w.net.heal(s.w.now)
	for _, i := range s.rnd.Perm(len(s.w.hosts)) {
		s.w.hosts[i].start()
		s.watch(s.between(0, 3*s.w.ring.TokenTimeout))
	}
}

// watch runs the world for some time, and judges the data of each daemon.
func (s *standoff) watch(d time.Duration) {
	w := s.w
	for end := w.now + d; w.now < end && w.failure == nil; {
		w.runUntil(w.now + storeTime)
		for _, h := range w.hosts {
			s.judge(h)
		}
	}
}

func (s *standoff) judge(h *host) {
	if h.node == nil || h.paused {
		s.promised[h] = false
		return
	}
	epoch := replicaOf(h).Epoch()
	kept, isProtected := s.protected[h]
	if isProtected && s.losesNoUpdate(kept, epoch) {
		delete(s.protected, h)
		s.promised[h] = false
		return
	}
	if isProtected && epoch != 0 && epoch != kept {
		s.w.fail("DATA-19", "%s has given up the data %d for %d without a command:%s", h.name, kept, epoch, s.describe())
	}
	promises := strings.Contains(h.node.DataStatus().Text, "None of it is replaced")
	if promises && s.promised[h] && !isProtected && epoch != 0 {
		s.protected[h] = epoch
		s.w.stats.Steps[seenConflicts]++
	}
	s.promised[h] = promises
}

// losesNoUpdate reports whether a daemon has returned from the chosen data to the old data, which has all updates of
// its users (choice.md, row 5). That can follow a wait, because a replica assumes that its snapshot has such updates,
// and so blocks the old data only while it is connected.
func (s *standoff) losesNoUpdate(from, to update.Epoch) bool {
	return !s.isWritten && from != s.oldEpoch && to == s.oldEpoch
}

// settle ends the episode. If the daemons wait, an operator chooses a side.
func (s *standoff) settle() {
	w := s.w
	isSettled := func() bool {
		s.watch(storeTime)
		return isComplete(w.hosts...) || allWait(w.hosts...)
	}
	if !s.await("DATA-19", "the daemons neither agree nor wait", healTime, isSettled) {
		return
	}
	winner := w.hosts[s.rnd.IntN(len(w.voters))]
	waits := allWait(w.hosts...)
	if waits && !s.worksWithoutOtherSide() {
		return
	}
	if replicaOf(winner).Epoch() != s.oldEpoch {
		s.keys = s.newKeys
	}
	if waits && !s.endConflict(winner) {
		return
	}
	s.heals("DATA-19")
}

// worksWithoutOtherSide requires that the old daemons accept updates while the lonely one is stopped.
func (s *standoff) worksWithoutOtherSide() bool {
	if slices.ContainsFunc(s.old, func(h *host) bool { return replicaOf(h).Epoch() != s.oldEpoch }) {
		return true
	}
	if !s.stop(s.lonely) {
		return false
	}
	if !s.await("DATA-19", "a conflict stops a majority", healTime, func() bool { return isComplete(s.old...) }) {
		return false
	}
	s.lonely.start()
	return s.await("DATA-19", "the conflict has ended by itself", healTime, func() bool { return allWait(s.w.hosts...) })
}

// endConflict chooses a copy while one daemon is away. That daemon must yield by itself.
func (s *standoff) endConflict(winner *host) bool {
	w := s.w
	away := w.hosts[len(w.hosts)-1]
	others := w.hosts[:len(w.hosts)-1]
	if !s.isWritten && replicaOf(away).Epoch() != s.oldEpoch {
		// A replica assumes that its snapshot has updates of users. Without this replica, the chosen data may yield.
		return s.recover(s.anyOf(others), winner.name)
	}
	if !s.stop(away) {
		return false
	}
	w.runUntil(w.now + clearlyBefore)
	if !s.await("DATA-19", "the daemons do not wait", healTime, func() bool { return allWait(others...) }) {
		return false
	}
	w.stats.Steps[contests]++
	if !s.recover(s.anyOf(others), winner.name) {
		return false
	}
	away.start()
	return true
}

// allWait reports whether some daemons form a configuration of their own, and wait for voters or for an operator.
func allWait(hosts ...*host) bool {
	return !slices.ContainsFunc(hosts, func(h *host) bool {
		return len(h.conf) != len(hosts) || replicaOf(h).State() != replica.StateWaiting
	})
}
