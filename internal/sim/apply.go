// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
)

// A real daemon applies updates in a goroutine that lags behind its log, or in its loop if there is little to do. The
// seed chooses which of them applies, how long the inputs wait, and how long the effects wait for the loop.

// lagged counts inputs of package dataserver that have waited for so long that the ring may have changed.
const lagged = "long waits for the applying"

// These count the uses of the applied state in place of a snapshot whose bytes the replica has freed.
const (
	renewedForDisk = "snapshots renewed for the disk"
	renewedForCopy = "snapshots renewed for a copy"
	keptStates     = "states kept in a new epoch"
)

// applier runs package dataserver for one life of a daemon.
type applier struct {
	*dataserver.Machine
	queue []dataserver.Input
	epoch update.Epoch // of the state after the last input
	busy  bool         // the goroutine has taken inputs, or is about to

	isStepwise bool // see dataserver.Machine.SetStepwise

	released func() *data.State // returns the state of a released daemon, which applies its updates itself
}

// State returns the state that the updates have made; nil: there is none.
func (a *applier) State() *data.State {
	if a.released != nil {
		return a.released()
	}
	return a.Machine.State()
}

// hasInputs reports whether inputs wait. A released daemon keeps them in a queue of its own, and is busy meanwhile.
func (a *applier) hasInputs() bool { return len(a.queue) > 0 || (a.released != nil && a.busy) }

// lag draws a delay of the goroutine.
func (w *World) lag() time.Duration {
	most := 200 * time.Microsecond
	switch x := w.lags.IntN(100); {
	case x < w.stalls:
		w.stats.Steps[lagged]++
		most = w.ring.TokenTimeout
	case x < 20:
		most = 10 * time.Millisecond
	}
	return time.Duration(w.lags.Int64N(int64(most)))
}

// newApplier lets half of all daemons apply each update with all its checks. The others take the fast paths.
func newApplier(r *rand.Rand) applier {
	id := r.Uint64()
	a := applier{Machine: dataserver.New(id), isStepwise: id%2 == 0}
	a.SetStepwise(a.isStepwise)
	return a
}

// queueInputs takes new inputs of package dataserver.
func (h *host) queueInputs(inputs []dataserver.Input) {
	h.applier.queue = append(h.applier.queue, inputs...)
	n, ok := h.node.(present)
	if !ok || !n.Machine.Replica().Snapshot().IsFreed() {
		return
	}
	for i := range inputs {
		switch {
		case inputs[i].KeepsState:
			h.w.stats.Steps[keptStates]++
		case inputs[i].Kind != dataserver.InputSnapshot:
		case n.DiskAwaitsSnapshot():
			h.w.stats.Steps[renewedForDisk]++
		case n.Machine.Replica().AwaitsSnapshot():
			h.w.stats.Steps[renewedForCopy]++
		}
	}
}

// applyInLoop begins to handle the waiting inputs of package dataserver. It reports whether the loop has done that
// itself. The caller then performs the effects.
func (h *host) applyInLoop() bool {
	a := &h.applier
	if a.busy || len(a.queue) == 0 {
		return false
	}
	if len(h.w.voters) == 0 || h.w.lags.IntN(2) == 0 {
		done, out := h.apply(len(a.queue))
		h.node.HandleDataEffects(h.clock(), done, out, &h.fx)
		return true
	}
	a.busy = true
	h.soon(h.w.lag(), func() {
		done, out := h.apply(1 + h.w.lags.IntN(2*len(a.queue)))
		h.soon(h.w.lag(), func() {
			a.busy = false
			h.node.HandleDataEffects(h.clock(), done, out, &h.fx)
			h.perform()
		})
	})
	return false
}

// apply lets package dataserver handle up to n inputs.
func (h *host) apply(n int) (done []dataserver.Input, out *dataserver.Effects) {
	a := &h.applier
	n = min(n, len(a.queue))
	done, a.queue, out = a.queue[:n:n], a.queue[n:], new(dataserver.Effects)
	for i := range done { // one by one, so that the judge sees the state from which an update was proposed
		earlier := len(out.Updates)
		a.HandleInputs(h.clock(), done[i:i+1], out)
		if r := h.w.recovery; r != nil {
			r.noteProposals(h, out.Updates[earlier:])
		}
	}
	a.epoch = out.Progress.Epoch
	if err := a.CheckInvariants(); err != nil && !h.w.unchecked {
		h.w.fail("INVARIANT", "%v: serve: %v", h.me, err)
	}
	return done, out
}

// soon calls do after a delay, if this daemon still runs. A paused daemon calls it when it continues.
func (h *host) soon(delay time.Duration, do func()) {
	life := h.life
	var job func()
	job = func() {
		h.deliver()
		switch {
		case h.node == nil || h.life != life:
		case h.paused:
			h.waitingWork = append(h.waitingWork, do)
		case h.waits():
			h.enqueue(job)
		default:
			do()
		}
	}
	h.w.after(delay, job)
}
