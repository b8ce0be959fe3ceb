// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

// Each episode begins and ends with a healthy cluster of at least three voters.

// takePlace lets another host stand for a member.
func (r *lifecycleRun) takePlace(old, next *host) { r.members[slices.Index(r.members, old)] = next }

// replace replaces a member whose host is cut off, but still runs. Then a partition puts other voters on the side of
// the old process (DATA-25).
func (r *lifecycleRun) replace() {
	w := r.w
	old := r.anyOf(r.members)
	others := without(r.members, old)
	r.cutOff(old)
	r.pass(time.Second, 2*time.Second)
	successor := r.install(r.freeHost(), old.name)
	r.takePlace(old, successor)
	r.writers = []*host{old}
	r.start(successor)
	if !r.agree("DATA-25") {
		return
	}
	r.cutOff(append(others[:len(r.members)/2], old)...)
	r.pass(2*time.Second, 4*time.Second)
	if r.rnd.IntN(2) == 0 {
		w.net.heal(w.now)
		r.pass(0, 2*time.Second)
	}
	r.writers = nil
	r.remove(old)
	w.net.heal(w.now)
	if r.agree("DATA-25") {
		w.stats.Steps[replaced]++
	}
}

// wipe starts a member with an empty disk. With lists of voters, it may start as the only voter, like the first member
// with its first settings (DATA-26).
func (r *lifecycleRun) wipe() {
	w := r.w
	h := r.anyOf(r.members)
	h.crash()
	r.install(h, h.name)
	r.cutOff(h)
	if r.join || r.rnd.IntN(3) == 0 {
		r.start(h)
		r.pass(0, aloneTime)
		w.net.heal(w.now)
		r.agree("DATA-24")
		return
	}
	r.resting = h
	h.member.voters = []string{h.name}
	r.resolve()
	h.member.peers = slices.Clone(r.members)
	h.start()
	var own []string
	if !r.bootstrap(h) || !r.write(h, 1, 10, &own) {
		return
	}
	w.net.heal(w.now)
	other := r.anyOf(without(r.members, h))
	if !r.continuesBeside(h, other) || !r.staysAside(h, own) || !r.continuesBeside(h, other) {
		return
	}
	send := func(p present) error { return p.RecoverData(h.clock(), other.name, &h.fx) }
	if !r.command("DATA-26", "the choice", h, send, func() bool { return !presentReplica(h).IsAside() }) {
		return
	}
	r.resting = nil
	if r.agree("DATA-26") && r.onDisk {
		r.mustKeep(h, own)
	}
	w.stats.Steps[setAside]++
}

// continuesBeside requires that a member accepts updates while the data of a single voter is in its ring.
func (r *lifecycleRun) continuesBeside(single, other *host) bool {
	hasMet := func() bool {
		return len(single.conf) == len(r.members) && single.confID == other.confID && replicaOf(other).Complete()
	}
	return r.await("DATA-26", "a single voter stops the quorum", healTime, hasMet) && r.write(other, 1, 10, &r.keys)
}

// staysAside requires that a daemon keeps its data, and accepts no update, also alone and after a restart.
func (r *lifecycleRun) staysAside(h *host, own []string) bool {
	w := r.w
	r.pass(500*time.Millisecond, time.Second) // its disk records that the data is set aside
	r.cutOff(h)
	if r.onDisk && r.rnd.IntN(2) == 0 {
		if !r.stop(h) {
			return false
		}
		h.start()
	}
	r.pass(time.Second, 2*time.Second)
	epoch := replicaOf(h).Epoch()
	r.put(h, "late", 10, func() {
		if replicaOf(h).Epoch() == epoch { // the put may wait until the daemon has the cluster's data
			w.complain("DATA-26", "%s serves data that is set aside", h.name)
		}
	})
	r.pass(500*time.Millisecond, time.Second)
	if state := h.applier.State(); state == nil || keysOf(state)[own[0]] == 0 {
		w.complain("DATA-26", "%s has given up its data without a command", h.name)
	}
	w.net.heal(w.now)
	return w.isHealthy()
}

// meetNeighbor moves a member, and gives its address to a member of another cluster with the same key. That cluster is
// new, or has data (DATA-27).
func (r *lifecycleRun) meetNeighbor() {
	w := r.w
	var group []*host
	for _, name := range []string{"n0", "n1", "n2"} {
		group = append(group, r.install(r.freeHost(), name))
	}
	var keys []string
	begin := func() bool {
		r.startNeighbors(group, group...)
		return r.bootstrap(group[0]) && r.have("DATA-27", group, &keys) && r.write(group[0], 1, 10, &keys)
	}
	hasData := r.rnd.IntN(2) == 0
	if hasData && !begin() {
		return
	}
	left := r.anyOf(r.members)
	r.stalePeers = []*host{left}
	moved := r.move(left, r.freeHost())
	r.takePlace(left, moved)
	r.start(moved)
	if !r.agree("DATA-24") {
		return
	}
	group[2] = r.move(group[2], left)
	r.startNeighbors(group, left)
	r.pass(time.Second, 3*time.Second)
	if !hasData && !begin() {
		return
	}
	areApart := func() bool { return r.have("DATA-27", group, &keys) && r.agree("DATA-27") }
	if !areApart() || !r.write(left, 1, 10, &keys) || !areApart() {
		return
	}
	if keysOf(left.applier.State())[r.keys[0]] != 0 {
		w.complain("DATA-27", "%s has the data of the neighbor cluster", left.name)
	}
	for _, h := range group {
		r.remove(h)
	}
	r.stalePeers = nil
	r.resolve()
	w.stats.Steps[neighbors]++
}

// startNeighbors gives the members of the neighbor cluster their settings, and starts some of them.
func (r *lifecycleRun) startNeighbors(group []*host, starting ...*host) {
	for _, h := range group {
		if !r.join {
			h.member.voters = namesOf(group)
		}
		h.member.peers = slices.Clone(group)
		h.setPeers()
	}
	ensureRunning(starting...)
}

// move ends a member, and installs it with its state directory on another host.
func (r *lifecycleRun) move(from, to *host) *host {
	from.crash()
	r.install(to, from.name)
	r.copyState(from, to)
	r.remove(from)
	return to
}

// clone starts a copy of a member's machine, which finds its peers late. The original must stay in the ring (NAMES).
func (r *lifecycleRun) clone() {
	w := r.w
	original := r.anyOf(r.members)
	witness := r.anyOf(without(r.members, original))
	copied := r.install(r.freeHost(), original.name)
	r.copyState(original, copied)
	copied.member.voters = original.member.voters
	isCutOff := r.rnd.IntN(2) == 0
	if isCutOff {
		r.cutOff(copied)
		copied.member.peers = original.member.peers
	}
	copied.start()
	r.pass(0, 2*time.Second)
	w.net.heal(w.now)
	copied.member.peers = slices.Clone(r.members)
	copied.setPeers()
	for end := w.now + 3*time.Second; w.now < end && w.isHealthy(); {
		w.runUntil(w.now + 10*time.Millisecond)
		if slices.ContainsFunc(witness.conf, func(p evs.ProcID) bool { return p == copied.me }) {
			w.complain("NAMES", "a clone of %s has displaced the working member", original.name)
		}
	}
	r.remove(copied)
	if w.isHealthy() && r.agree("DATA-25") {
		w.stats.Steps[cloned]++
	}
}

// restartInTurn restarts each member as soon as the previous one is complete. Data in memory must survive (DATA-25).
func (r *lifecycleRun) restartInTurn() {
	for _, h := range r.members {
		if !r.stop(h) {
			return
		}
		r.pass(0, time.Second)
		r.start(h)
		isReady := func() bool { return replicaOf(h).Complete() }
		if !r.await("DATA-25", h.name+" does not return", healTime, isReady) {
			return
		}
	}
	r.agree("DATA-25")
}

// restartWithoutFirst stops all members, and starts all but the first one. That may be their only peer (DATA-27).
func (r *lifecycleRun) restartWithoutFirst() {
	if !r.onDisk {
		r.restartInTurn()
		return
	}
	r.pass(time.Second, 2*time.Second) // the members store each other's addresses
	for _, h := range r.members {
		h.crash()
	}
	first, others := r.members[0], r.members[1:]
	for _, h := range others {
		r.start(h)
	}
	meet := func() bool {
		return !slices.ContainsFunc(others, func(h *host) bool { return len(h.conf) < len(others) })
	}
	if r.await("DATA-27", "the voters do not find each other", healTime, meet) {
		r.start(first)
		r.agree("DATA-27")
		r.w.stats.Steps[reunited]++
	}
}
