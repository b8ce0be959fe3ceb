// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
)

const (
	diskCopies = 2 // the default for three members
	// smallLog and smallData hold about 17 and 60 operations.
	smallLog, smallData = 16 << 10, 64 << 10
	// overshootBytes bounds the operations of a member that pass the limit of the log because they were under way.
	overshootBytes = 2 * mostCallers << 10
)

// A diskTrial runs a state machine on disk at three machines, and knows the one history that its stores may have.
type diskTrial struct {
	*scenario.Scenario
	root    string
	members []*diskMember
	wanted  *[]*diskMember // the members that run after a repair

	hasLeases           bool
	logBytes, dataLimit int
	writers             int               // the most programs that run at once
	checkLog            func(*data.State) // checks each state with a new base, with the mutex
	checkState          func(*data.State) // checks each state, with the mutex
	program             func(*memberRun, *rand.Rand)

	// The mutex guards the fields below.
	states  map[*rig.Host]*data.State
	bases   map[*rig.Host]disklog.Mark // where the log of each daemon begins
	volumes []*volume                  // including the destroyed ones

	entries []*ledgerEntry // including the lost ones
	history []*ledgerEntry // by count
	byID    map[uint64]*ledgerEntry
	refused map[uint64]error // operations that must never take effect
	lastID  uint64
	visible int           // the most operations that a store has committed
	shown   chan struct{} // closed when that number rises
	cuts    []int         // the lengths to which the operator has truncated the history

	id      uint64  // of the state machine; zero: it has not begun
	offset  int     // from the count of an operation to its index, which an adoption raises
	skipped uint64  // index of the last skipped operation, which offset includes
	adopted *volume // the store with which the operator lets a new state machine begin
	base    uint64  // the highest index of a base
	logSize int     // bytes at the last update of a daemon

	isQuiet       bool // the programs only read
	snapshotBytes int
	lead          int // the most bytes that a donor has written
}

func newDiskTrial() *diskTrial {
	x := &diskTrial{history: []*ledgerEntry{{}}, states: map[*rig.Host]*data.State{}}
	x.entries, x.bases = slices.Clone(x.history), map[*rig.Host]disklog.Mark{}
	x.byID, x.refused = map[uint64]*ledgerEntry{}, map[uint64]error{}
	x.logBytes, x.snapshotBytes = smallLog, 16<<10
	x.writers, x.checkLog = len(diskMembers), x.checkBase
	x.checkState, x.program = x.checkSize, (*memberRun).live
	x.wanted = &x.members
	return x
}

// play starts the daemons, gives each host a member with an empty store, and plays a story.
func (x *diskTrial) play(t *testing.T, cfg scenario.Config, story func()) {
	cfg.Configure = func(_ *rig.Host, c *config.Config) { c.Data.Limit = int64(x.dataLimit) }
	cfg.Edit = func(h *rig.Host, c *setup.Config) { c.Applied = x.observer(h) }
	run(t, cfg, func(s *scenario.Scenario) {
		x.Scenario, x.root, x.shown = s, s.T.TempDir(), make(chan struct{})
		s.Workload = x.workload()
		s.Start(diskMembers...)
		for _, h := range s.Hosts {
			x.members = append(x.members, &diskMember{Host: h, name: h.Name, volume: x.newVolume()})
		}
		story()
	})
}

// workload lets the faults reach the programs.
func (x *diskTrial) workload() scenario.Workload {
	each := func(members *[]*diskMember, do func(*diskMember)) func(*rig.Host) {
		return func(h *rig.Host) {
			for _, m := range *members {
				if m.Host == h {
					do(m)
				}
			}
		}
	}
	slowDown := func(m *diskMember) {
		x.Locked(func() { m.volume.applyTime, m.volume.restoreTime = x.UpTo(time.Second/4), x.UpTo(time.Second) })
	}
	return scenario.Workload{
		StartPrograms: each(x.wanted, func(m *diskMember) { x.start(m, false) }),
		StopPrograms:  each(x.wanted, x.stop),
		KillPrograms: func(h *rig.Host, losesPower bool) {
			each(&x.members, func(m *diskMember) { x.kill(m, losesPower) })(h)
		},
		Faults: []scenario.Fault{{Name: "slow the stores down", Weight: 2, Strike: each(x.wanted, slowDown)}},
	}
}

func (x *diskTrial) newVolume() *volume {
	x.Lock()
	defer x.Unlock()
	empty := ledgerState{last: x.history[0]}
	v := &volume{committed: empty, synced: empty, highest: map[uint64]uint64{}}
	v.dir = filepath.Join(x.root, fmt.Sprint(len(x.volumes)))
	v.commitTime, v.syncTime = x.UpTo(2*time.Millisecond), x.UpTo(100*time.Millisecond)
	x.volumes = append(x.volumes, v)
	return v
}

func (x *diskTrial) includes(e *ledgerEntry) bool {
	return e.count < len(x.history) && x.history[e.count] == e
}

// extend returns the state after an operation, and checks that the operation is the next one of the history.
func (x *diskTrial) extend(store string, last *ledgerEntry, id uint64, version int) *ledgerEntry {
	known := x.byID[id]
	switch {
	case x.refused[id] != nil:
		x.Violate("ONCE", "%s applies operation %d, for which Do has returned %v", store, id, x.refused[id])
	case known != nil && known.count <= last.count:
		x.Violate("ONCE", "%s applies %+v again, after %+v", store, known, last)
	case known != nil && known.count == last.count+1 && x.includes(known) && known.version == version:
		return known
	case known != nil || last.count+1 != len(x.history):
		x.Violate("GAP", "%s applies operation %d (%+v) with version %d after %+v", store, id, known, version, last)
	}
	e := &ledgerEntry{number: len(x.entries), count: last.count + 1, id: id, version: version}
	x.entries, x.history = append(x.entries, e), append(x.history, e)
	x.byID[id] = e
	return e
}

// begin checks the first mark of a state machine. Only the operator may replace one that has had data.
func (x *diskTrial) begin(l *ledger, mark disklog.Mark) {
	isFirst := x.id == 0 && x.visible == 0
	if l.volume != x.adopted && !isFirst {
		x.Violate("NEWEST", "%s begins a state machine with the store %q", l.name, l.committed.mark)
	}
	if !isFirst {
		x.offset = int(mark.Index) - l.committed.last.count
	}
	x.id, x.adopted = mark.ID, nil
	x.skipped = 0
	x.base = uint64(x.offset + l.committed.last.count)
}

// truncate drops the operations whose loss the operator has accepted.
func (x *diskTrial) truncate(count int) {
	x.history = x.history[:min(count+1, len(x.history))]
	x.visible = min(x.visible, count)
	x.cuts = append(x.cuts, count)
	for _, v := range x.volumes {
		v.highest[x.id] = min(v.highest[x.id], uint64(count+x.offset))
	}
}

func (x *diskTrial) show(count int) {
	if count > x.visible {
		x.visible = count
		close(x.shown)
		x.shown = make(chan struct{})
	}
}

func (x *diskTrial) nextCommit() <-chan struct{} {
	x.Lock()
	defer x.Unlock()
	return x.shown
}

func (x *diskTrial) visibleNow() int {
	x.Lock()
	defer x.Unlock()
	return x.visible
}

// floor returns a function for the number of operations that are visible at this call, without those that the operator
// gives up later. That function needs the mutex.
func (x *diskTrial) floor() func() int {
	x.Lock()
	defer x.Unlock()
	visible, earlier := x.visible, len(x.cuts)
	return func() int { return slices.Min(append([]int{visible}, x.cuts[earlier:]...)) }
}

// observer returns a function that checks the log after each update of a daemon's data.
func (x *diskTrial) observer(h *rig.Host) func(*data.State) {
	var at, baseVersion uint64
	return func(state *data.State) {
		x.Lock()
		defer x.Unlock()
		x.states[h] = state
		if state.At() == at {
			return
		}
		at = state.At()
		x.checkState(state)
		value, version := state.Value(diskSpace, diskName, update.BaseKey)
		if version != 0 && version != baseVersion {
			base, _, _ := disklog.ParseBase(value)
			baseVersion, x.bases[h] = version, base.Mark
			x.checkLog(state)
		}
	}
}

// stateAt returns the data of a daemon. The caller may read it until it waits.
func (x *diskTrial) stateAt(h *rig.Host) (state *data.State) {
	synctest.Wait()
	x.Locked(func() { state = x.states[h] })
	return state
}

// scanOperations calls visit for each entry of the log that has operations.
func scanOperations(state *data.State, visit func(entry []byte)) {
	state.Scan(diskSpace, diskName, "", func(key, value []byte, _ uint64) bool {
		if key[0] != '!' {
			visit(value)
		}
		return true
	})
}

func (x *diskTrial) checkSize(state *data.State) {
	x.logSize = 0
	scanOperations(state, func(entry []byte) { x.logSize += len(entry) })
	if x.logSize > x.logBytes+x.writers*overshootBytes {
		x.Violate("BOUNDED", "the log has %d bytes, but LogBytes is %d", x.logSize, x.logBytes)
	}
}

func (x *diskTrial) checkBase(state *data.State) {
	value, _ := state.Value(diskSpace, diskName, update.BaseKey)
	base, _, err := disklog.ParseBase(value)
	if err != nil {
		x.Violate("KEPT", "the base is unreadable: %v", err)
	}
	if base.ID != x.id || base.Adopter != 0 || base.Index == 0 {
		return
	}
	copies := 0
	for _, v := range x.volumes {
		if v.highest[base.ID] >= base.Index {
			copies++
		}
	}
	if copies < diskCopies {
		x.Violate("KEPT", "the log begins at %d, which only %d stores have synced", base.Index, copies)
	}
	if base.Index > x.base {
		x.base = base.Index
		x.Count("trim")
	}
}

// keptBy returns how many operations of the history a daemon's log has. After a recovery, other operations can follow
// them, which only that daemon had received.
func (x *diskTrial) keptBy(h *rig.Host) (count int) {
	state := x.stateAt(h)
	x.Lock()
	defer x.Unlock()
	value, _ := state.Value(diskSpace, diskName, update.BaseKey)
	base, _, _ := disklog.ParseBase(value)
	count = int(base.Index) - x.offset
	hasForked := false
	scanOperations(state, func(entry []byte) {
		e, _ := update.ParseEnvelope(entry)
		for _, single := range e.Singles {
			var op firstOperation
			_ = json.Unmarshal(single.Operation, &op)
			hasForked = hasForked || count+1 == len(x.history) || x.history[count+1].id != op.ID
			if !hasForked {
				count++
			}
		}
	})
	return count
}
