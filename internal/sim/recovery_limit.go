// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// Daemons restart with other memory, and the default limit of the data must follow (DATA-23).

// limitsFollowed counts the limits that followMemory has judged.
const limitsFollowed = "limits that follow the memory"

// A memorySize is the memory of a daemon, with the limits that the manual gives for it, in MiB.
type memorySize struct{ memory, ofVoter, ofOther int64 }

var memorySizes = []memorySize{
	{1024, 256, 512}, {2048, 512, 512}, {4096, 896, 896}, {8192, 1920, 1920}, {16384, 2048, 2048}, {65536, 2048, 2048},
}

// followMemory gives all daemons much memory, and then restarts some with another size.
func (r *recoveryRun) followMemory() {
	w := r.w
	names := namesOf(w.hosts)
	for _, h := range w.hosts {
		h.file.listed = names
		h.size = memorySizes[len(memorySizes)-1]
		h.reload()
	}
	for range 3 {
		r.lowerings = map[string]bool{}
		h := r.anyOf(w.hosts)
		h.crash()
		h.size = memorySizes[r.rnd.IntN(len(memorySizes))]
		h.start()
		if !r.heals("DATA-1") || !r.judgeLimit() {
			return
		}
		h.crash()
		if !r.keepsLimit(h) {
			return
		}
		h.start()
	}
	r.heals("DATA-1")
}

// wantedLimit returns the limit for the smallest daemon, in MiB.
func (r *recoveryRun) wantedLimit() int64 {
	first := r.w.hosts[0]
	voters := first.node.(present).DataVoters()
	wanted := int64(2048)
	for _, h := range r.w.hosts {
		wanted = min(wanted, h.size.ofOther)
	}
	for _, v := range voters {
		i := slices.IndexFunc(r.w.hosts, func(h *host) bool { return h.name == v.Name })
		wanted = min(wanted, r.w.hosts[i].size.ofVoter)
	}
	return wanted
}

// limitAt returns the limit in the state of a daemon, in MiB; zero: it has no state.
func limitAt(h *host) int64 {
	if h.node == nil || h.applier.State() == nil {
		return 0
	}
	return h.applier.State().LimitInForce().Bytes >> 20
}

// judgeLimit requires that all daemons reach the wanted limit.
func (r *recoveryRun) judgeLimit() bool {
	w := r.w
	wanted := r.wantedLimit()
	differs := func(h *host) bool { return limitAt(h) != wanted }
	isReached := func() bool { return isComplete(w.hosts...) && !slices.ContainsFunc(w.hosts, differs) }
	if !r.await("DATA-23", fmt.Sprintf("the limit does not become %d MiB", wanted), healTime, isReached) {
		return false
	}
	w.stats.Steps[limitsFollowed]++
	return true
}

// noteProposals records the limits among the updates that a daemon has just proposed.
func (r *recoveryRun) noteProposals(h *host, updates [][]byte) {
	if r.lowerings == nil {
		return
	}
	for _, encoded := range updates {
		u, err := update.Parse(encoded)
		if err == nil && u.Verb == update.VerbLimit {
			proposed := int64(u.ID+1<<20-1) >> 20 // the voter's mark is subtracted from whole MiB
			r.lowerings[string(encoded)] = proposed < limitAt(h)
		}
	}
}

// keepsLimit requires that the limit does not rise for a second, while a daemon is down. DATA-23 has one exception: if
// that daemon is the smallest voter, the limit may become one that another voter has proposed in order to lower it.
func (r *recoveryRun) keepsLimit(down *host) bool {
	w := r.w
	most := int64(0)
	for _, h := range w.hosts {
		most = max(most, limitAt(h))
	}
	rises := func(h *host) bool {
		if limitAt(h) <= most {
			return false
		}
		isLateLowering := r.lowerings[string(h.applier.State().LimitInForce().Append(nil))]
		return !isLateLowering || down.size.ofVoter != most
	}
	for end := w.now + time.Second; w.failure == nil && w.now < end; w.runUntil(w.now + 10*time.Millisecond) {
		i := slices.IndexFunc(w.hosts, rises)
		if i >= 0 {
			w.complain("DATA-23", "the limit rises from %d to %d MiB while a daemon restarts",
				most, limitAt(w.hosts[i]))
			return false
		}
	}
	return w.failure == nil
}
