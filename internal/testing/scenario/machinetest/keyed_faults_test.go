// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

const faultTime = 2500 * ms

// Programs write and read keys under faults, and change to a version that names the keys differently.
func TestKeyedFaults(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 1, 4) {
		for _, isOnDisk := range []bool{false, true} {
			cfg := scenario.Config{Seed: seed, Delay: time.Duration(seed%4) * ms}
			onKeyedTrial(t, isOnDisk, cfg, (*keyedTrial).runFaults)
		}
	}
}

func (x *keyedTrial) runFaults() {
	x.batches, x.chases = x.Seed%5 != 0, true
	x.logBytes = 64 << 10
	for _, m := range x.members {
		x.startBusy(m, 1)
	}
	for _, m := range x.members {
		x.await(m)
	}
	x.Faults = x.ownFaults()
	x.StartPrograms = func(h *rig.Host) {
		if m := x.members[h.Index]; m.end == nil {
			x.startBusy(m, x.version)
		}
	}
	for x.version = 1; x.version <= 2; x.version++ {
		if x.version == 2 {
			x.upgrade()
		}
		for range 3 {
			x.varySpeeds()
			time.Sleep(300*ms + x.UpTo(500*ms))
			x.Strike(scenario.All &^ scenario.Programs)
			time.Sleep(x.UpTo(faultTime))
			x.Heal()
			x.Settle()
		}
	}
	x.varySpeeds()
	x.wantProgress()
	x.must(x.await(x.members[0]).space.DeleteMachine(x.T.Context(), keyedName))
	x.guarded(func() { x.isDeleted = true })
	for _, m := range x.members {
		_ = x.read(x.await(m), 0)
	}
	time.Sleep(200 * ms)
}

// startBusy starts a program with a load. Most programs use lease reads.
func (x *keyedTrial) startBusy(m *keyedMember, version int) {
	var options []replicated.Option
	if x.Rand.IntN(5) > 0 {
		options = append(options, replicated.WithLatest())
	}
	x.start(m, version, x.load, options...)
}

// load begins calls at random times, and does not wait for them.
func (x *keyedTrial) load(p *keyedProgram, rnd *rand.Rand) {
	const meanPause = 15 * ms
	for p.ctx.Err() == nil {
		time.Sleep(time.Duration(rnd.ExpFloat64() * float64(meanPause)))
		if rnd.IntN(5) > 0 {
			key := rnd.IntN(keyedKeys+1) + wholeState
			x.Go(func(context.Context) { _ = x.read(p, key) })
			continue
		}
		for range []int{1, 1, 1, 4}[rnd.IntN(4)] {
			w := randomWrite(rnd, p.version)
			x.Go(func(context.Context) { _ = x.write(p, w) })
		}
	}
}

func randomWrite(rnd *rand.Rand, version int) keyedWrite {
	w := keyedWrite{Keys: rnd.Perm(keyedKeys)[:1+rnd.IntN(2)], Naming: version}
	switch rnd.IntN(40) {
	case 0, 1, 2:
		w.Naming = 0
	case 3, 4:
		w.Fillers = 315 + rnd.IntN(20) // around the end of the first check
	case 5:
		w.Fillers = update.MaxHints - rnd.IntN(3)
	}
	return w
}

// varySpeeds gives each program another lag, and each store other times.
func (x *keyedTrial) varySpeeds() {
	someTime := func(longest time.Duration) time.Duration { return x.UpTo(longest) * time.Duration(x.Rand.IntN(2)) }
	for _, m := range x.members {
		m.lag.Store(int64(someTime(400 * time.Microsecond)))
		m.store.SetTimes(scenario.Times{Apply: someTime(2 * ms), Commit: someTime(30 * ms)})
	}
}

// ownFaults returns the faults of this workload. Each one lasts for up to 2.5 s.
func (x *keyedTrial) ownFaults() []scenario.Fault {
	return []scenario.Fault{
		{Name: "cut the program off", Weight: 3, Strike: func(h *rig.Host) {
			x.cut(x.members[h.Index], x.UpTo(faultTime)) // the longer ones end the session
		}},
		{Name: "take the right to read", Weight: 3, Strike: func(h *rig.Host) {
			x.setRight(x.members[h.Index], false)
			time.Sleep(x.UpTo(faultTime))
			x.setRight(x.members[h.Index], true)
		}},
		{Name: "replace the program", Weight: 3, Strike: func(h *rig.Host) {
			x.wantProgress()
			x.startBusy(x.members[h.Index], x.version)
			x.await(x.members[h.Index])
		}},
		{Name: "miss a snapshot", Weight: 3, Strike: func(h *rig.Host) {
			x.wantProgress()
			x.cut(x.members[h.Index], time.Second)
			x.fillLog(x.members[(h.Index+1)%len(x.members)])
		}},
	}
}

// fillLog writes so much that a snapshot or a trim is due.
func (x *keyedTrial) fillLog(writer *keyedMember) {
	sizes := []int{update.MaxSmallValue - 8<<10, 20 << 10} // the first one is too large for hints
	if x.isOnDisk {
		sizes = []int{16 << 10, 16 << 10, 16 << 10, 16 << 10}
	}
	for _, m := range x.members {
		m.lag.Store(0)
	}
	p := x.await(writer)
	for _, size := range sizes {
		x.must(x.write(p, keyedWrite{Keys: []int{0}, Naming: p.version, Padding: strings.Repeat("x", size)}))
	}
	time.Sleep(2 * time.Second)
}

// upgrade restarts one program after the other with version 2. Before its turn, the last one is away until the new
// version is in force. It returns with operations that have the hints of version 1.
func (x *keyedTrial) upgrade() {
	order := x.Rand.Perm(len(x.members))
	for _, i := range order[1:] {
		x.wantProgress()
		x.startBusy(x.members[i], 2)
		x.await(x.members[i])
	}
	x.wantProgress()
	time.Sleep(300 * ms)
	straggler := x.members[order[0]]
	p := x.await(straggler)
	const away = 2500 * ms
	isPartition := x.Rand.IntN(3) == 0
	if !isPartition {
		x.cut(straggler, away)
	}
	for key := range keyedKeys {
		x.Go(func(context.Context) { _ = x.write(p, keyedWrite{Keys: []int{key}, Naming: 1}) })
	}
	if isPartition {
		x.Partition(straggler.Host)
		x.Settle()
	}
	time.Sleep(away)
	x.Heal()
	x.Settle()
	time.Sleep(1500 * ms)
	x.startBusy(straggler, 2)
	x.await(straggler)
}

// wantProgress waits until each program has written and read.
func (x *keyedTrial) wantProgress() {
	for _, m := range x.members {
		p := x.await(m)
		for begin := time.Now(); ; time.Sleep(100 * ms) {
			err := x.write(p, keyedWrite{Keys: []int{0}, Naming: p.version})
			if err == nil {
				err = x.read(p, 0)
			}
			if err == nil {
				break
			}
			if p.object.Err() != nil || time.Since(begin) > time.Minute {
				x.must(err)
			}
		}
	}
}
