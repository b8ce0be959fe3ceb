// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlinear"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// playEarly is playLinear with programs that ask for early answers. They begin reads at the moments of commits, and
// pause now and then, so that their daemons stop marking slots. In most schedules, no daemon has a lease.
func (w *World) playEarly(r *rand.Rand, end time.Duration, early *atomic.Int64) (bad string) {
	var h testlinear.History
	var users []*reader
	pages := map[*shown]*sharedPage{}
	anyTime := func() time.Duration { return time.Duration(r.Int64N(int64(end))) }
	hasLeases := r.IntN(4) == 0
	var pausedUntil [3]time.Duration
	for i := range pausedUntil {
		u := w.addReader(testlinear.NewProgram(&h, r, i), "early"+strconv.Itoa(i), r, pages)
		u.AsksEarly, u.asksAtOnce = true, true
		u.Latest = hasLeases && i > 0
		users = append(users, u)
		for range 150 {
			w.at(anyTime(), func() {
				if w.now >= pausedUntil[i] {
					u.do(u.Act)
				}
			})
		}
		w.at(anyTime(), func() { pausedUntil[i] = w.now + time.Duration(r.IntN(4))*time.Second })
	}
	w.addStranger(testlinear.NewStranger(&h, r), users, r, end)
	w.committed = func(m replicaView, position uint64) {
		isFirst := h.Commit(m, update.Position(position))
		for i, u := range users {
			if isFirst && w.now >= pausedUntil[i] {
				u.ReadLocally() // as a released program with the same page would
				u.do(u.ReadChanged)
			}
		}
	}
	bad = w.finishReaders(&h, users, r, end)
	for _, u := range users {
		early.Add(int64(u.Early))
	}
	return bad
}

// TestLinearEarly checks histories whose reads end before their final answers. Only the profile delay can have released
// daemons.
func TestLinearEarly(t *testing.T) {
	testlong.Test(t, "a long simulation")
	profiles := append([]string{"delay"}, linearProfiles[:]...)
	if hasRelease() {
		profiles = profiles[:1]
	}
	var early atomic.Int64
	testseed.Each(t, 5, 30, func(seed uint64) string {
		r := rand.New(rand.NewPCG(seed, 0xea71))
		w, end := newDataWorldOf(profiles[seed%uint64(len(profiles))], seed, r, 0)
		return w.playEarly(r, end, &early)
	})
	t.Logf("%d reads ended early", early.Load())
	if testseed.Several() && early.Load() == 0 {
		t.Error("no read has ended early")
	}
}
