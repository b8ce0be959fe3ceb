// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
)

var diskMembers = []string{"a", "b", "c"}

const (
	diskCopies = 2 // the default for three members
	// smallLog and smallData hold about 17 and 60 operations.
	smallLog, smallData = 16 << 10, 64 << 10
	// overshootBytes bounds the operations of a member that pass the limit of the log because they were under way.
	overshootBytes = 2 * mostCallers << 10
	// repairTime is how long the test waits for anything that must happen.
	repairTime = time.Minute
	pollTime   = 10 * time.Millisecond
)

// A diskTrial runs a state machine on disk at three machines, and knows the one history that its stores may have.
type diskTrial struct {
	t       *testing.T
	c       *Cluster
	rnd     *rand.Rand // for the goroutine of the test
	root    string
	members []*diskMember
	began   time.Time

	hasLeases           bool
	logBytes, dataLimit int
	writers             int               // the most programs that run at once
	checkLog            func(*data.State) // checks each state with a new base, with the mutex
	checkState          func(*data.State) // checks each state, with the mutex
	program             func(*memberRun, *rand.Rand)

	mu      sync.Mutex // guards the fields below. Never lock the cluster while you hold it
	seen    map[string]int
	lines   []string
	failure string
	volumes []*volume // including the destroyed ones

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

func newDiskTrial(t *testing.T, seed uint64, seen map[string]int) *diskTrial {
	x := &diskTrial{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), root: t.TempDir(), began: time.Now(), seen: seen}
	x.history = []*ledgerEntry{{}}
	x.entries = slices.Clone(x.history)
	x.byID, x.refused = map[uint64]*ledgerEntry{}, map[uint64]error{}
	x.shown = make(chan struct{})
	x.logBytes, x.snapshotBytes = smallLog, 16<<10
	x.writers, x.checkLog = len(diskMembers), x.checkBase
	x.checkState, x.program = x.checkSize, (*memberRun).live
	before := log.Writer()
	log.SetOutput(x)
	t.Cleanup(func() { log.SetOutput(before) })
	return x
}

// startDaemons starts the cluster, and gives each member an empty store.
func (x *diskTrial) startDaemons(config Config) {
	tune := func(cfg *node.Config) { cfg.DataLimit = uint64(x.dataLimit) }
	config.tune = &tune
	x.c = config.Start(x.t, diskMembers...)
	x.t.Cleanup(x.end)
	for _, d := range x.c.daemons {
		x.members = append(x.members, &diskMember{daemon: d, name: d.Name, volume: x.newVolume()})
	}
	x.c.inject(x.observe, x.c.daemons...)
}

func (x *diskTrial) newVolume() *volume {
	x.mu.Lock()
	defer x.mu.Unlock()
	empty := ledgerState{last: x.history[0]}
	v := &volume{committed: empty, synced: empty, highest: map[uint64]uint64{}}
	v.dir = filepath.Join(x.root, fmt.Sprint(len(x.volumes)))
	v.commitTime, v.syncTime = x.upTo(2*time.Millisecond), x.upTo(100*time.Millisecond)
	x.volumes = append(x.volumes, v)
	return v
}

func (x *diskTrial) upTo(d time.Duration) time.Duration { return time.Duration(x.rnd.Int64N(int64(d))) }

// end kills the programs, and reports the first violation.
func (x *diskTrial) end() {
	x.mu.Lock()
	failure, lines := x.failure, x.lines
	x.mu.Unlock()
	if failure != "" {
		x.t.Error(failure)
		x.t.Log("what happened to the programs:\n" + strings.Join(lines[max(len(lines)-80, 0):], "\n"))
	}
	for _, m := range x.members {
		if m.run != nil {
			x.kill(m, false)
			<-m.run.done
		}
	}
}

// Write takes the lines of the programs' log.
func (x *diskTrial) Write(line []byte) (int, error) {
	x.note("%s", strings.TrimSpace(string(line)))
	return len(line), nil
}

func (x *diskTrial) note(format string, args ...any) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.failure == "" {
		x.lines = append(x.lines, fmt.Sprintf("%12v  ", x.now())+fmt.Sprintf(format, args...))
	}
}

func (x *diskTrial) now() time.Duration { return time.Since(x.began).Round(time.Millisecond) }

// violate keeps the first violation of an invariant. The caller holds the mutex.
func (x *diskTrial) violate(rule, format string, args ...any) {
	if x.failure == "" {
		x.failure = fmt.Sprintf("%s: at %v: %s", rule, x.now(), fmt.Sprintf(format, args...))
	}
}

// locked runs a function with the mutex. Only the goroutine of the test calls it, and ends there after a violation.
func (x *diskTrial) locked(f func()) {
	x.mu.Lock()
	f()
	hasFailed := x.failure != ""
	x.mu.Unlock()
	if hasFailed {
		x.t.FailNow()
	}
}

// require ends the test with a violation unless a condition holds.
func (x *diskTrial) require(holds bool, rule, format string, args ...any) {
	x.locked(func() {
		if !holds {
			x.violate(rule, format, args...)
		}
	})
}

// await waits until a condition holds, which it checks with the mutex. It is a violation of a rule if it never does.
func (x *diskTrial) await(rule, what string, holds func() bool) {
	for begin := time.Now(); ; time.Sleep(pollTime) {
		isMet := false
		x.locked(func() { isMet = holds() })
		if isMet {
			return
		}
		x.require(time.Since(begin) < repairTime, rule, "the test has waited in vain until %s", what)
	}
}

func (x *diskTrial) count(event string) { x.locked(func() { x.seen[event]++ }) }

func (x *diskTrial) includes(e *ledgerEntry) bool {
	return e.count < len(x.history) && x.history[e.count] == e
}

// extend returns the state after an operation, and checks that the operation is the next one of the history.
func (x *diskTrial) extend(store string, last *ledgerEntry, id uint64, version int) *ledgerEntry {
	known := x.byID[id]
	switch {
	case x.refused[id] != nil:
		x.violate("ONCE", "%s applies operation %d, for which Do has returned %v", store, id, x.refused[id])
	case known != nil && known.count <= last.count:
		x.violate("ONCE", "%s applies %+v again, after %+v", store, known, last)
	case known != nil && known.count == last.count+1 && x.includes(known) && known.version == version:
		return known
	case known != nil || last.count+1 != len(x.history):
		x.violate("GAP", "%s applies operation %d (%+v) with version %d after %+v", store, id, known, version, last)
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
		x.violate("NEWEST", "%s begins a state machine with the store %q", l.name, l.committed.mark)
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
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.shown
}

func (x *diskTrial) visibleNow() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.visible
}

// floor returns a function for the number of operations that are visible at this call, without those that the operator
// gives up later. That function needs the mutex.
func (x *diskTrial) floor() func() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	visible, earlier := x.visible, len(x.cuts)
	return func() int { return slices.Min(append([]int{visible}, x.cuts[earlier:]...)) }
}

// observe checks the log after each update of a daemon's data.
func (x *diskTrial) observe(d *daemon) {
	var at, baseVersion uint64
	d.faults.observe = func(*node.Effects) {
		state := d.server.State()
		if state == nil || state.At() == at {
			return
		}
		at = state.At()
		x.mu.Lock()
		defer x.mu.Unlock()
		x.checkState(state)
		_, version := state.Value(diskSpace, diskName, update.BaseKey)
		if version != 0 && version != baseVersion {
			baseVersion = version
			x.checkLog(state)
		}
	}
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
		x.violate("BOUNDED", "the log has %d bytes, but LogBytes is %d", x.logSize, x.logBytes)
	}
}

func (x *diskTrial) checkBase(state *data.State) {
	value, _ := state.Value(diskSpace, diskName, update.BaseKey)
	base, _, err := disklog.ParseBase(value)
	if err != nil {
		x.violate("KEPT", "the base is unreadable: %v", err)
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
		x.violate("KEPT", "the log begins at %d, which only %d stores have synced", base.Index, copies)
	}
	if base.Index > x.base {
		x.base = base.Index
		x.seen["trim"]++
	}
}

// keptBy returns how many operations of the history a daemon's log has. After a recovery, other operations can follow
// them, which only that daemon had received.
func (x *diskTrial) keptBy(d *daemon) (count int) {
	x.c.net.Lock()
	defer x.c.net.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	value, _ := d.server.State().Value(diskSpace, diskName, update.BaseKey)
	base, _, _ := disklog.ParseBase(value)
	count = int(base.Index) - x.offset
	hasForked := false
	scanOperations(d.server.State(), func(entry []byte) {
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
