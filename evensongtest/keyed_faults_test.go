// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// Programs write and read keys under faults, and change to a version that names the keys differently.
func TestKeyedFaults(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 1, 4) {
		for _, isOnDisk := range []bool{false, true} {
			cfg := Config{Seed: seed, Delay: time.Duration(seed%4) * ms}
			onKeyedTrial(t, isOnDisk, cfg, (*keyedTrial).runFaults)
		}
	}
}

func (x *keyedTrial) runFaults() {
	x.batches, x.chases = x.seed%5 != 0, true
	x.logBytes = 64 << 10
	for _, m := range x.members {
		x.startBusy(m, 1)
	}
	for _, m := range x.members {
		x.await(m)
	}
	for version := 1; version <= 2; version++ {
		if version == 2 {
			x.upgrade()
		}
		for range 3 {
			x.varySpeeds()
			time.Sleep(300*ms + x.within(500*ms))
			x.inject(x.members[x.rnd.IntN(len(x.members))], version)
		}
	}
	x.varySpeeds()
	x.wantProgress()
	x.must(x.await(x.members[0]).space.DeleteMachine(x.t.Context(), keyedName))
	x.guarded(func() { x.isDeleted = true })
	for _, m := range x.members {
		_ = x.read(x.await(m), 0)
	}
	time.Sleep(200 * ms)
}

// startBusy starts a program with a load. Most programs use lease reads.
func (x *keyedTrial) startBusy(m *keyedMember, version int) {
	var options []replicated.Option
	if x.rnd.IntN(5) > 0 {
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
			x.calls.Go(func() { _ = x.read(p, key) })
			continue
		}
		for range []int{1, 1, 1, 4}[rnd.IntN(4)] {
			w := randomWrite(rnd, p.version)
			x.calls.Go(func() { _ = x.write(p, w) })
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
	someTime := func(longest time.Duration) time.Duration { return x.within(longest) * time.Duration(x.rnd.IntN(2)) }
	for _, m := range x.members {
		m.lag.Store(int64(someTime(400 * time.Microsecond)))
		m.store.slowDown(someTime(2*ms), someTime(30*ms))
	}
}

// inject injects one fault at a member, and ends it.
func (x *keyedTrial) inject(m *keyedMember, version int) {
	length := x.within(2500 * ms)
	switch x.rnd.IntN(7) {
	case 0:
		x.Partition(m.Name)
		time.Sleep(length)
		x.Heal()
	case 1:
		x.Crash(m.Name)
		time.Sleep(length)
		x.Restart(m.Name)
	case 2:
		x.stall(m.daemon, 0, length/4)
		time.Sleep(length/4 + ms)
	case 3: // the longer ones end the session
		x.cut(m, length)
		time.Sleep(length)
	case 4:
		x.setRight(m, false)
		time.Sleep(length)
		x.setRight(m, true)
	case 5:
		x.wantProgress()
		x.startBusy(m, version)
		x.await(m)
	case 6:
		x.wantProgress()
		x.cut(m, time.Second)
		x.fillLog(x.members[x.other(m.daemon).Index])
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
	order := x.rnd.Perm(len(x.members))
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
	isPartition := x.rnd.IntN(3) == 0
	if !isPartition {
		x.cut(straggler, away)
	}
	for key := range keyedKeys {
		x.calls.Go(func() { _ = x.write(p, keyedWrite{Keys: []int{key}, Naming: 1}) })
	}
	if isPartition {
		x.Partition(straggler.Name)
	}
	time.Sleep(away)
	x.Heal()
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
