// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/server/wal"
)

// In these schedules, the voters start from directories with old rules, and faults follow each raise that enters a log.
// At the end, all daemons must have the same state, with data.LiveRules: rule RAISE.
//
// New data always begins with the newest rules. So a world of its own writes a log first, and the schedule replaces the
// entry with the rules.

// Counts in the summary.
const (
	raised       = "raise: schedules with old rules"
	raiseFaults  = "raise: faults before its commit"
	lostRaises   = "raise: lost in a crash"
	cutRaises    = "raise: cut by the choice of a log"
	oldSnapshots = "raise: copies of a snapshot with old rules"
)

// raiseRun is the state of such a schedule.
type raiseRun struct {
	w      *World
	rnd    *rand.Rand
	faults int           // that are left
	calmAt time.Duration // the next one waits until then
	// isolates says that each fault cuts off a daemon that sends a raise, so that only its own log gets it.
	isolates bool
	isolated *host // by the last such fault
	pending  map[*host]pendingRaise
	idle     map[*host]idleSince
}

// idleSince says since when a daemon has had nothing to apply in a ring.
type idleSince struct {
	ring evs.RingID
	at   time.Duration
}

// A pendingRaise is the first raise in a daemon's log, until the daemon applies or loses it.
type pendingRaise struct {
	at   update.Position
	life int // of the daemon that had it last
}

// keepOld plans the profile. Each update brings a raise along, so half of the schedules have none.
func (w *World) keepOld(end time.Duration) {
	r := w.updates
	w.voters = namesOf(w.hosts[:3])
	w.dataLog = 1 + r.IntN(1000)
	for range 40 * r.IntN(2) {
		w.at(time.Duration(r.Int64N(int64(end*3/4))), func() { w.hosts[r.IntN(len(w.hosts))].update() })
	}
	w.planRaise()
}

// planRaise gives the voters directories with old rules. No daemon has started yet.
func (w *World) planRaise() {
	r := &raiseRun{w: w, rnd: w.oldData, pending: map[*host]pendingRaise{}, idle: map[*host]idleSince{}}
	r.faults, r.isolates = r.rnd.IntN(10), r.rnd.IntN(2) == 0
	w.raise = r
	for _, h := range w.hosts {
		h.stable, h.data.durable = true, true
	}
	voters := w.hosts[:len(w.voters)]
	change, entries := r.writeLog(voters)
	rules := 1 + r.rnd.Uint64N(data.LiveRules-1)
	at := slices.IndexFunc(entries, func(e []byte) bool {
		return bytes.Equal(e[1:], update.AppendRules(nil, data.Rules)) ||
			bytes.Equal(e[1:], update.AppendRules(nil, data.LiveRules)) // with the previous release
	})
	first := update.AppendRules(entries[at][:1:1], rules)
	if rules == 1 { // such data has no entry with its rules
		first = update.AppendLeave(entries[at][:1:1], 1)
	}
	entries[at] = first
	// A quorum has the committed entries and a tail. The other voters may be behind.
	committed := len(entries) - r.rnd.IntN(4)
	for k, i := range r.rnd.Perm(len(voters)) {
		least := committed
		if k > len(voters)/2 {
			least = at + 1
		}
		length := least + r.rnd.IntN(len(entries)-least+1)
		change.Entries = slices.Values(entries[:length])
		change.Committed = update.Position(min(length, committed))
		r.store(voters[i], change)
	}
}

// writeLog lets the voters bootstrap and take puts in another world. It gives the hosts their ring numbers from there,
// and returns the log.
func (r *raiseRun) writeLog(voters []*host) (*replica.Change, [][]byte) {
	w := newWorld(r.rnd.Uint64())
	w.ring, w.net = ringDefaults(250*time.Millisecond), newNetwork(len(voters), Quality{Delay: 100 * time.Microsecond})
	w.voters, w.dataLog = r.w.voters, 1<<20
	w.forgetful, w.upgraded = true, true
	puts := &recoveryRun{w: w, rnd: r.rnd}
	w.replied = puts.replied
	for _, h := range voters {
		earlier := w.addHost(h.name, true)
		earlier.data.durable = true
		w.after(0, earlier.start)
	}
	if !puts.heals("DATA-1") || !puts.write(w.hosts[0], 5+r.rnd.IntN(30), 50, &puts.keys) {
		panic("sim: a cluster without faults takes no puts")
	}
	for i, h := range voters {
		h.disk = w.hosts[i].disk
	}
	change, _ := presentReplica(w.hosts[0]).Since(replica.Mark{})
	var entries [][]byte
	for e := range change.Entries {
		entries = append(entries, bytes.Clone(e))
	}
	return change, entries
}

// store writes a log to the empty disk of a host. Half of the disks have the note of an orderly stop.
func (r *raiseRun) store(h *host, change *replica.Change) {
	h.data.files = folder{}
	log, _, err := wal.Open(h.data.files, uint64(h.i+1))
	if err == nil {
		log.SetMarkers(r.rnd.Uint64)
		err = log.Write(change)
	}
	if err == nil && r.rnd.IntN(2) == 0 {
		err = log.Stop()
	}
	if err != nil {
		panic("sim: " + err.Error())
	}
	log.Close()
}

// watch follows each input of a daemon.
func (r *raiseRun) watch(h *host) {
	m, state := replicaOf(h), h.applier.State()
	if h.guest || state == nil {
		return
	}
	was, had := r.pending[h]
	delete(r.pending, h)
	s := m.Snapshot()
	if !data.NeedsRaise(state.Rules()) || (s != nil && s.At > state.Index()) {
		return
	}
	at, raise := state.Index(), update.AppendRules(nil, data.LiveRules)
	for at < m.Len() && !bytes.Equal(m.Update(at), raise) {
		at++
	}
	r.maybeIsolate(h, raise)
	r.judgeIdle(h, state.Index())
	has := at < m.Len()
	if has {
		r.pending[h] = pendingRaise{at, h.life}
	}
	switch {
	case has && !had:
		r.disturb(h)
	case !had || (has && at == was.at):
	case was.life == h.life:
		r.w.stats.Steps[cutRaises]++
	default:
		r.w.stats.Steps[lostRaises]++
	}
}

// noteSnapshot counts a new snapshot of a daemon, if it has come from another one and has old rules.
func (r *raiseRun) noteSnapshot(h *host) {
	s, own := replicaOf(h).Snapshot(), h.applier.State()
	lacksSnapshot := s == nil || s.IsFreed()
	if len(h.conf) < 2 || lacksSnapshot || (own != nil && own.Index() >= s.At) {
		return
	}
	state, err := data.Restore(s.State, nil)
	if err == nil && data.NeedsRaise(state.Rules()) {
		r.w.stats.Steps[oldSnapshots]++
	}
}

// judgeIdle fails if a daemon that has applied its whole log proposes no raise. A later restart would hide that.
func (r *raiseRun) judgeIdle(h *host, applied update.Position) {
	const patience = 8
	w := r.w
	m := replicaOf(h)
	since := r.idle[h]
	isIdle := !h.isReleased && m.Complete() && applied == m.Len() && h.node.State() == membership.StateOperational
	switch {
	case !isIdle || since.ring != h.confID:
		r.idle[h] = idleSince{h.confID, w.now}
	case w.now-since.at > patience*w.unit():
		w.fail("RAISE", "%s has proposed no raise in %v since %v", h.name, since.ring, since.at)
	}
}

// maybeIsolate cuts h off before the packets of its input leave, if they carry a raise.
func (r *raiseRun) maybeIsolate(h *host, raise []byte) {
	w, message := r.w, replica.AppendUpdate(nil, raise)
	carries := func(s packet.Send) bool { return s.Kind == packet.KindData && bytes.Contains(s.Bytes, message) }
	mayIsolate := r.isolates && r.faults != 0 && !w.over
	if !mayIsolate || h == r.isolated || !slices.ContainsFunc(h.fx.Sends, carries) {
		return
	}
	r.faults--
	r.isolated = h
	w.stats.Steps[raiseFaults]++
	part := make([]int, w.net.n)
	part[h.i] = 1
	w.net.partition(w.now, part)
}

// disturb lets a fault follow a raise that has just entered the log of h.
func (r *raiseRun) disturb(h *host) {
	w := r.w
	if r.isolates || r.faults == 0 || w.over || w.now < r.calmAt {
		return
	}
	r.faults--
	r.calmAt = w.now + w.ring.TokenTimeout/2
	w.stats.Steps[raiseFaults]++
	kind := []faultKind{faultCrashQuick, faultCrashQuick, faultCrashAll, faultPartition, faultPause}[r.rnd.IntN(5)]
	w.after(time.Duration(r.rnd.Int64N(int64(2*h.diskDelay))), func() {
		if !w.over {
			w.inject(kind, h)
		}
	})
}

// judge demands the raise in a settled cluster, before any further update. Daemons of the previous release do not
// raise the rules.
func (r *raiseRun) judge() {
	w := r.w
	if !slices.ContainsFunc(w.hosts, func(h *host) bool { return !h.isReleased }) {
		return
	}
	isRaised := func() bool { return isComplete(w.hosts...) && w.hosts[0].applier.State().Rules() >= data.LiveRules }
	end := &recoveryRun{w: w}
	if end.await("RAISE", "the data does not get the live rules", healTime, isRaised) && end.heals("RAISE") {
		w.stats.Steps[raised]++
	}
}
