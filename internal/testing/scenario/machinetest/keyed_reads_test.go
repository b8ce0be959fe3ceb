// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/update"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// startLeased starts all programs with lease reads, and returns them.
func (x *keyedTrial) startLeased() (programs []*keyedProgram) {
	for _, m := range x.members {
		x.start(m, 1, nil, replicated.WithLatest())
	}
	for _, m := range x.members {
		programs = append(programs, x.await(m))
	}
	return programs
}

// localShare reads a key once in each millisecond, and returns the percentage of reads that take no virtual time.
func (x *keyedTrial) localShare(p *keyedProgram, key int, length time.Duration) float64 {
	took := make(chan time.Duration, length/ms)
	for range cap(took) {
		go func() {
			begin := time.Now()
			err := x.read(p, key)
			if err != nil {
				x.Violate("LIVE", "%v", err)
			}
			took <- time.Since(begin)
		}()
		time.Sleep(ms)
	}
	local := 0
	for range cap(took) {
		if <-took == 0 {
			local++
		}
	}
	return 100 * float64(local) / float64(cap(took))
}

// All programs write other keys steadily. Reads of the whole state show that these writes are in the way.
func TestKeyedReadsStayLocal(t *testing.T) {
	testlong.Test(t, "many calls")
	for _, isOnDisk := range []bool{false, true} {
		onKeyedTrial(t, isOnDisk, scenario.Config{Delay: ms}, func(x *keyedTrial) {
			programs := x.startLeased()
			for i, p := range programs {
				x.members[i].store.SetTimes(scenario.Times{Commit: 2 * ms})
				x.Go(func(context.Context) {
					rnd := rand.New(rand.NewPCG(uint64(i), 0))
					for p.ctx.Err() == nil {
						time.Sleep(time.Duration(rnd.ExpFloat64() * float64(4*ms)))
						x.Go(func(context.Context) { _ = x.write(p, keyedWrite{Keys: []int{1 + i}, Naming: 1}) })
					}
				})
			}
			x.localShare(programs[0], 0, 200*ms)
			keyed, whole := x.localShare(programs[0], 0, time.Second), x.localShare(programs[0], wholeState, 200*ms)
			t.Logf("on disk: %t; %.1f %% of the keyed reads are local, and %.1f %% of the others", isOnDisk, keyed, whole)
			if keyed < 95 || whole > 50 {
				x.Violate("READS", "%.1f %% of the keyed reads are local, and %.1f %% of the others", keyed, whole)
			}
		})
	}
}

// A store that hangs in the operation of one key delays only the reads of that key.
func TestLatestKeyPassesBlockedStore(t *testing.T) {
	const blocked = 2 * time.Second
	for _, times := range []scenario.Times{{Apply: blocked}, {Commit: blocked}} {
		onKeyedTrial(t, true, scenario.Config{}, func(x *keyedTrial) {
			programs := x.startLeased()
			x.wantProgress()
			x.localShare(programs[0], 0, 200*ms)
			x.members[0].store.SetTimes(times)
			x.must(x.write(programs[1], keyedWrite{Keys: []int{1}, Naming: 1}))
			begin := time.Now()
			share := x.localShare(programs[0], 0, 50*ms)
			x.members[0].store.SetTimes(scenario.Times{})
			if share < 100 {
				x.Violate("READS", "only %.1f %% of the reads pass the blocked store", share)
			}
			x.must(x.read(programs[0], 1))
			if time.Since(begin) < blocked/2 {
				x.Violate("READS", "the store was not blocked")
			}
		})
	}
}

// A slot or the floor can name an update of another object, which never reaches the copy.
func TestKeyedReadsAfterOtherUpdates(t *testing.T) {
	for _, isOnDisk := range []bool{false, true} {
		onKeyedTrial(t, isOnDisk, scenario.Config{}, func(x *keyedTrial) {
			programs := x.startLeased()
			x.wantProgress()
			for _, key := range []int{0, wholeState} {
				x.localShare(programs[0], key, 20*ms)
				_, err := programs[0].space.Counter("other").Add(x.T.Context(), 1)
				x.must(err)
				x.localShare(programs[0], key, 20*ms)
			}
		})
	}
}

// A program loses its right or its copy while a read waits for the store.
func TestKeyedReadChecksCopyAfterWait(t *testing.T) {
	for want, fault := range map[error]func(*keyedTrial){
		client.ErrAuth: func(x *keyedTrial) { x.setRight(x.members[0], false) },
		replicated.ErrStopped: func(x *keyedTrial) {
			x.must(x.await(x.members[1]).space.DeleteMachine(x.T.Context(), keyedName))
		},
	} {
		onKeyedTrial(t, true, scenario.Config{}, func(x *keyedTrial) {
			programs := x.startLeased()
			x.wantProgress()
			x.members[0].store.SetTimes(scenario.Times{Commit: time.Second})
			x.must(x.write(programs[1], keyedWrite{Keys: []int{1}, Naming: 1}))
			result := make(chan error, 1)
			go func() { result <- x.read(programs[0], 1) }()
			time.Sleep(100 * ms)
			x.members[0].store.SetTimes(scenario.Times{})
			fault(x)
			if err := <-result; !errors.Is(err, want) {
				x.Violate("USABLE", "the read returns %v, want %v", err, want)
			}
		})
	}
}

// A program returns when a snapshot has replaced the operations that it has missed. It reads while it fetches that.
func TestReadsDuringCatchUp(t *testing.T) {
	onKeyedTrial(t, false, scenario.Config{}, func(x *keyedTrial) {
		programs := x.startLeased()
		x.must(x.write(programs[1], keyedWrite{Keys: []int{0}}))
		time.Sleep(11 * time.Second) // a younger log would postpone the snapshot
		x.cut(x.members[0], 200*ms)
		for range 2 {
			x.must(x.write(programs[1], keyedWrite{Keys: []int{0}, Padding: strings.Repeat("x", update.MaxSmallValue*2/3)}))
		}
		x.members[0].lag.Store(int64(2 * ms))
		x.localShare(programs[0], wholeState, time.Second)
	})
}
