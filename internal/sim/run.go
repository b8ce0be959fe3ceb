// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/session"
	"evensong/internal/sim/check"
	"evensong/internal/sim/virtual"
)

// Result is the result of one run.
type Result struct {
	Seed       uint64
	Profile    string
	Violations []check.Violation
	Rules      []check.RuleReport
	Coverage   []check.Counter
	Counters   Counters
	History    []evs.Trace
}

// Repeat is the command that repeats the run.
func (r *Result) Repeat() string {
	return fmt.Sprintf("evensong sim --seed %d --profile %s --schedules 1", r.Seed, r.Profile)
}

// Failed reports whether a guarantee was violated.
func (r *Result) Failed() bool { return len(r.Violations) > 0 }

// Run runs the schedule that a seed makes of a profile and checks the history. Its result depends only on the
// arguments.
func Run(seed uint64, profile string) (*Result, error) {
	var a Arena
	return a.Run(seed, profile)
}

// Arena is memory that one run after the other uses. A result's History is valid until the next run. The zero value is
// ready.
type Arena struct {
	// Unchecked skips the invariants of nodes, so that only the effects of an error reveal it. It serves to test the
	// checkers with mutants.
	Unchecked bool

	observe func(h *host) // sees the effects of each input; may be nil

	history []evs.Trace
	events  virtual.Queue[event]
	free    []*datagram
	buffers [][]byte
	rooms   buf.Pool
}

// rollCalls are the settings of the schedules, in turn. By default, the groups of the clients spare most daemons.
var rollCalls = [...]membership.RollCall{membership.RollCallOn, membership.RollCallAuto, membership.RollCallOff}

// Run is the function Run with reused memory.
func (a *Arena) Run(seed uint64, profile string) (*Result, error) {
	p, err := profileByName(profile)
	if err != nil {
		return nil, err
	}
	w := newWorld(seed)
	clear(a.history)
	w.history, w.events, w.unchecked = a.history[:0], a.events, a.Unchecked
	w.observe = a.observe
	w.rollCall = rollCalls[seed%3]
	play := w.plan(&p)
	w.net.free = a.free
	w.buffers, w.rooms = a.buffers, &a.rooms
	w.rooms.Overwrite = true
	play()
	r := w.judge()
	r.Seed = seed
	r.Profile = profile
	w.events.Clear()
	for _, c := range w.clients {
		if c.conn != nil {
			w.buffers = append(w.buffers, c.conn.toClient[:0])
		}
		if c.rbuf != nil {
			w.buffers = append(w.buffers, c.rbuf[:0])
		}
	}
	a.history = w.history
	a.events = w.events
	a.free = w.net.free
	a.buffers = w.buffers
	return r, nil
}

// plan creates the world of a profile, and returns the function that plays its schedule.
func (w *World) plan(p *Profile) (play func()) {
	if p.lifecycle {
		r := w.planLifecycle()
		return func() { w.guard(r.play) }
	}
	end := w.build(p)
	w.disturbDisks(end)
	return func() { w.play(p, end) }
}

// play runs the faults until end, and then the checks of the quiet cluster.
func (w *World) play(p *Profile, end time.Duration) {
	w.runUntil(end)
	w.guard(w.dismiss)
	w.runPhase(p.charges(), func() { w.checkOverload(p) })
	w.runPhase(w.chance(p.asym), w.asymmetric)
	w.runPhase(w.chance(0.3), w.rest)
	w.runPhase(w.chance(0.05), w.deafen)
	w.runPhase(w.isHealthy() && p.recovery, w.recovery.play)
	w.runPhase(true, w.settle)
	w.runPhase(w.damage != nil, w.damage.judgeLosses)
	w.runPhase(w.isHealthy() && p.store, w.store.finish)
	w.runPhase(w.isHealthy() && p.disk, w.judgeDisks)
	w.runPhase(w.isHealthy() && p.group, w.finds)
	w.runPhase(w.isHealthy() && p.segments, w.findsRepeaters)
	w.runPhase(w.isHealthy() && p.limits > 0 && (p.limits == 1 || w.limits.IntN(10) == 0), w.narrow)
	w.runPhase(w.isHealthy() && p.strangers == 1, w.names)
	if w.isHealthy() {
		w.runUntil(max(w.now, p.least))
		w.landMessages()
	}
}

// runPhase runs a phase of a schedule if it applies, unless a failure has stopped the run.
func (w *World) runPhase(applies bool, phase func()) {
	if applies && w.failure == nil {
		w.guard(phase)
	}
}

// isHealthy reports whether the run has violated no rule so far.
func (w *World) isHealthy() bool { return w.failure == nil && len(w.live) == 0 }

// landMessages runs until the last message has had time to arrive. Daemons send of their own accord, for example after
// a snapshot, and the checker expects each message at all members.
func (w *World) landMessages() {
	const mostRounds = 10
	for range mostRounds {
		landed := w.lastSend() + w.ring.TokenTimeout
		if w.failure != nil || landed <= w.now {
			return
		}
		w.runUntil(landed)
	}
}

// lastSend returns when a daemon last sent a message.
func (w *World) lastSend() time.Duration {
	for i := len(w.history) - 1; i >= 0; i-- {
		if w.history[i].Kind == evs.TraceSend {
			return time.Duration(w.history[i].At)
		}
	}
	return 0
}

// judge checks the history.
func (w *World) judge() *Result {
	h := check.History{
		Records: w.history, Quiescent: w.isHealthy(), Volatile: map[string]bool{},
		TokenTimeout: int64(w.ring.TokenTimeout), MaxPrivateName: frame.MaxPrivateName, MaxGroupName: frame.MaxGroupName,
	}
	h.Volatile[olderName] = true
	h.Volatile["*"] = w.changesNames
	h.Forked = w.damage != nil && w.damage.unnoticed
	for _, host := range w.hosts {
		h.Lossy = h.Lossy || host.slow.policy == session.PolicyDrop
		if !host.stable || host.twinned || host.data.restored {
			h.Volatile[host.name] = true
		}
	}
	rep := check.Check(&h)
	for _, host := range w.hosts {
		host.countSlow()
	}
	w.stats.Virtual, w.stats.Records = w.now, len(w.history)
	w.stats.Datagrams, w.stats.Lost = w.net.sent, w.net.lost+w.net.cutOff
	res := &Result{Rules: rep.Rules, Coverage: rep.Coverage, Counters: w.stats, History: w.history}
	if w.failure != nil {
		res.Violations = append(res.Violations, *w.failure)
	}
	res.Violations = append(res.Violations, w.live...)
	res.Rules = append(res.Rules, w.liveness(res.Violations)...)
	res.Violations = append(res.Violations, rep.Violations...)
	return res
}

// liveness reports the rules that the simulator itself checks. Summary reads only their counts.
func (w *World) liveness(found []check.Violation) []check.RuleReport {
	rules := []check.RuleReport{
		{Rule: "LIVE-1", Title: "convergence, and merge without traffic (LIVE-4)", Antecedents: int64(w.stats.Settled)},
		{Rule: "LIVE-2", Title: "multicast", Antecedents: int64(len(w.final.list))},
		{Rule: "LIVE-3", Title: "detection", Antecedents: int64(w.stats.Rested)},
		{Rule: "LIVE-5", Title: "no livelock behind a lasting cut", Antecedents: int64(w.stats.Faults[lastingCut])},
		{Rule: "LIVE-6", Title: "who cannot receive is left out", Antecedents: int64(w.stats.Faults[dataLost])},
		{Rule: "LIVE-7", Title: "recovery terminates", Antecedents: int64(w.stats.Settled)},
		{Rule: "LIVE-9", Title: "no packet storm", Antecedents: 1},
		{Rule: "LIVE-10", Title: "the group address is used where it reaches everybody", Antecedents: int64(w.net.grouped)},
		{Rule: "LIVE-11", Title: "a path that drops long packets costs no member", Antecedents: int64(w.stats.Steps[narrowed])},
		{Rule: "LIVE-12", Title: "recovery from overload", Antecedents: int64(w.stats.Steps[overloaded])},
		{Rule: "DATA-1", Title: "updates go on after faults", Antecedents: int64(w.stats.Steps[updated])},
		{Rule: "DATA-5", Title: "daemons and programs agree after they have met", Antecedents: int64(w.stats.Steps[damaged])},
		{Rule: "DATA-6", Title: "no acknowledged update is lost in silence", Antecedents: int64(w.stats.Steps[damaged])},
		{Rule: "DATA-7", Title: "fencing tokens do not fall", Antecedents: int64(w.stats.Steps[damaged])},
		{Rule: "DATA-8", Title: "one holder across new data", Antecedents: int64(w.stats.Steps[locksAcross])},
		{Rule: "DATA-12", Title: "revisions have no gaps and one meaning", Antecedents: int64(w.stats.Steps[storeWrites])},
		{Rule: "DATA-13", Title: "reads of the store are linearizable", Antecedents: int64(w.stats.Steps[storeReads])},
		{Rule: "DATA-14", Title: "watchers get each change once, in order", Antecedents: int64(w.stats.Steps[storeEvents])},
		{Rule: "DATA-15", Title: "progress is true", Antecedents: int64(w.stats.Steps[storeProgress])},
		{Rule: "DATA-16", Title: "leases end, but not early", Antecedents: int64(w.stats.Steps[storeExpired])},
		{Rule: "DATA-17", Title: "calls end", Antecedents: int64(w.stats.Steps[storeCalls])},
		{Rule: "DATA-18", Title: "copies end", Antecedents: int64(w.stats.Steps[copiesEnded])},
		{Rule: "DATA-19", Title: "used data is not replaced without a command", Antecedents: int64(w.stats.Steps[yielded] + w.stats.Steps[contests])},
		{Rule: "DATA-20", Title: "imports lift the revision", Antecedents: int64(w.stats.Steps[storeLifts])},
		{Rule: "DATA-21", Title: "the term rises with each majority", Antecedents: int64(w.stats.Steps[storeTerms])},
		{Rule: "DATA-22", Title: "exact imports are whole", Antecedents: int64(w.stats.Steps[storeReplaced])},
		{Rule: "DATA-23", Title: "the limit follows the memory", Antecedents: int64(w.stats.Steps[limitsFollowed])},
		{Rule: "DATA-24", Title: "growth keeps the data", Antecedents: int64(w.stats.Steps[grown])},
		{Rule: "DATA-25", Title: "one seat, one replica", Antecedents: int64(w.stats.Steps[replaced])},
		{Rule: "DATA-26", Title: "a single voter stops no quorum", Antecedents: int64(w.stats.Steps[setAside])},
		{Rule: "RAISE", Title: "old data gets the live rules", Antecedents: int64(w.stats.Steps[raised])},
		{Rule: "DATA-27", Title: "members find their own cluster", Antecedents: int64(w.stats.Steps[neighbors])},
	}
	for i := range rules {
		r := &rules[i]
		for _, v := range found {
			if v.Rule == r.Rule {
				r.Violations++
			}
		}
	}
	return rules
}

// WriteHistory writes a history, one record per line.
func WriteHistory(out io.Writer, records []evs.Trace) error {
	b := bufio.NewWriter(out)
	for i := range records {
		fmt.Fprintf(b, "%12d %s\n", records[i].At, check.Describe(&records[i]))
	}
	return b.Flush()
}

// Hash is a fingerprint of a history: equal for equal histories only.
func Hash(records []evs.Trace) string {
	h := sha256.New()
	_ = WriteHistory(h, records) // writing to a hash cannot fail
	return hex.EncodeToString(h.Sum(nil)[:16])
}
