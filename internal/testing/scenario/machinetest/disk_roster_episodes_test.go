// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/backup"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/shared/dataclient"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/replicated"
)

// Each episode begins with healthy members that are the roster, and may leave any fault behind.

// grow adds members during faults. The lists name them before they start.
func (x *rosterTrial) grow() {
	old := slices.Clone(x.present)
	for range min(1+x.Rand.IntN(3), mostMembers-len(old)) {
		x.present = append(x.present, x.install())
	}
	added := x.present[len(old):]
	x.announce()
	if !x.isDynamic {
		x.stop(old[0])
		x.start(old[0], false)
	}
	if x.Rand.IntN(2) == 0 {
		x.checkTold()
	}
	for _, m := range added {
		x.start(m, false)
		x.disturb()
	}
}

// shrink takes members out of the lists during faults. The stores that stay may lack the base at first.
func (x *rosterTrial) shrink() {
	m := x.shuffle()
	majority := len(m)/2 + 1
	if majority == len(m) { // the second of two members must run until it has left, or be removed
		x.shrinkToOne(m)
		return
	}
	count := majority + x.Rand.IntN(len(m)-majority)
	stays, leaves := m[:count], m[count:]
	slow := stays[:min(len(m)-majority, (count+1)/2)]
	isLagging := x.Rand.IntN(2) == 0
	x.present = stays
	if isLagging {
		x.hang(slow, "Sync")
		x.awaitTrims("LOCAL", 0)
	}
	x.Locked(func() {
		for _, gone := range leaves {
			x.mayLeave[gone.name] = true
		}
	})
	x.announce()
	x.stopAll(leaves...)
	if isLagging {
		time.Sleep(noticeTime)
		x.hang(slow, "")
	}
	x.disturb()
	x.disturb()
}

func (x *rosterTrial) shrinkToOne(m []*diskMember) {
	if len(m) == 1 {
		return
	}
	x.kill(m[1], true)
	x.oust(m[1])
	x.present = m[:1]
	x.announce()
}

func (x *rosterTrial) hang(members []*diskMember, method string) {
	x.Locked(func() {
		for _, m := range members {
			m.volume.hangsIn = method
		}
	})
}

// runReplicas lets two programs without a list write and sync faster than the members, and then disappear.
func (x *rosterTrial) runReplicas() {
	replicas := []*diskMember{x.install(), x.install()}
	for _, m := range replicas {
		m.onlyJoins = true
		x.start(m, false)
	}
	x.awaitService("LIVE", replicas...)
	x.hang(x.shuffle()[:(len(x.present)+1)/2], "Sync")
	time.Sleep(5 * time.Second)
	x.stopAll(replicas...)
}

// startOutdated starts a lone member with the list of a time when it was the only one.
func (x *rosterTrial) startOutdated() {
	m := x.shuffle()
	if len(m) == 1 {
		return
	}
	x.rest()
	m[0].list, m[0].follows = []string{m[0].name}, nil
	x.start(m[0], false)
	x.awaitOpen(m[0])
	time.Sleep(2 * time.Second)
	x.stop(m[0])
	x.announce()
}

// paceWriters makes a trim depend on a store that needs more than a writer's patience for a part of the log.
func (x *rosterTrial) paceWriters() {
	m := x.shuffle()
	majority := len(m)/2 + 1
	if len(m) < 3 {
		return
	}
	slow, writer := m[0], m[1]
	x.Locked(func() { slow.volume.applyTime = 4 * time.Second })
	x.awaitTrims("LOCAL", 10) // so that the slow store is far behind the base
	x.stopAll(m[majority:]...)
	x.Locked(func() { x.isQuiet, slow.volume.applyTime = true, 2*time.Second })
	ctx, cancel := context.WithTimeout(x.T.Context(), 10*time.Minute)
	defer cancel()
	for range 2 * smallLog >> 10 {
		var id uint64
		x.Locked(func() {
			x.lastID++
			id = x.lastID
		})
		began := time.Now()
		_, err := writer.run.calls.do(ctx, secondOperation{ID: id, Padding: operationPadding})
		x.Require(err == nil, "LIVE", "a write fails beside a store that makes progress: %v", err)
		if time.Since(began) > 30*time.Second {
			x.Count("paced writers")
			break
		}
	}
	x.awaitPace(slow)
}

// awaitPace demands that a full log is trimmed soon after a slow store has passed its base.
func (x *rosterTrial) awaitPace(slow *diskMember) {
	var base uint64
	x.Locked(func() { x.isQuiet, base = false, x.base })
	lead := func() int { return slow.count() + x.offset - int(x.base) }
	x.Await("LIVE", "the slow store paces the trims", func() bool {
		if lead() > 8 {
			x.Violate("LIVE", "%s is %d operations past the base of a full log", slow.name, lead())
		}
		return x.base > base
	})
}

// lagAndRest lets a store miss the trims, and catch up after the last write.
func (x *rosterTrial) lagAndRest() {
	m := x.shuffle()
	if len(m) < 3 {
		return
	}
	x.hang(m[:1], "Apply")
	x.awaitTrims("LOCAL", 0)
	x.Locked(func() { x.isQuiet = true })
	time.Sleep(2 * time.Second)
	x.hang(m[:1], "")
	x.Await("ROSTER", m[0].name+" has synced the base", func() bool { return m[0].volume.highest[x.id] >= x.base })
}

// recoverAndRemove loses two voters and some members for good. Their names stay in the lists of the survivors, of
// which one may be far behind.
func (x *rosterTrial) recoverAndRemove() {
	m := x.shuffle()
	lost := x.Rand.IntN(len(m))
	survivors := m[lost:]
	x.present = m
	if len(survivors) >= 2 && len(m) >= 3 {
		x.stop(survivors[0])
		x.awaitTrims("LIVE", 0)
		x.present = slices.Delete(slices.Clone(m), lost, lost+1)
		x.Count("lagging survivor")
	}
	x.rest()
	x.present = m
	keeper := x.Hosts[x.Rand.IntN(len(x.Hosts))]
	for _, d := range x.Hosts {
		if d != keeper {
			x.Wipe(d)
		}
	}
	x.recoverFrom(keeper.Name)
	for _, gone := range m[:lost] {
		x.startWaiting(survivors...)
		x.checkLag(survivors[0])
		x.oust(gone)
	}
	x.Locked(func() { x.isQuiet = false })
	x.startAll(survivors...)
	x.awaitService("LIVE", survivors...)
	x.awaitTrims("LIVE", 0)
	x.present = survivors
	x.announce()
}

// checkLag demands that a waiting store reports the operations that it lacks.
func (x *rosterTrial) checkLag(m *diskMember) {
	time.Sleep(2 * time.Second)
	var lag int
	x.Locked(func() { lag = len(x.history) - 1 - m.count() })
	o := x.overview()
	hasLag := func(s disklog.StoreOverview) bool { return s.Name == m.name && s.Lag == uint64(lag) }
	x.Require(slices.ContainsFunc(o.Stores, hasLag), "TOLD", "%s lacks %d operations, but: %v", m.name, lag, &o)
}

// restoreVolume lets a quorum continue from a restored voter, while one store has writes that only the absent voter
// knows. That store is a member's if the others can trim without it.
func (x *rosterTrial) restoreVolume() {
	restored, witness := x.Hosts[0], x.Hosts[1]
	behind := x.Hosts[2]
	others := x.shuffle()
	victim := others[0]
	isMember := len(others) >= 3 && x.Rand.IntN(3) > 0
	if isMember {
		others = others[1:]
	} else {
		victim = x.install()
		victim.onlyJoins = true
		x.start(victim, false)
		x.awaitOpen(victim)
		x.stop(victim)
	}
	x.awaitTrimmed()
	x.rest()
	kept := x.visibleNow()
	x.Crash(behind)
	time.Sleep(2 * time.Second)
	saved := restored.Snapshot(x.Dir(restored))
	x.writeAlone(victim, witness, others[0])
	x.Crash(witness)
	restored.RestoreDevice(x.Dir(restored), saved)
	x.Locked(func() {
		x.truncate(kept)
		x.isQuiet = false
	})
	for i, m := range others {
		m.Host = []*rig.Host{restored, behind}[i%2]
	}
	for _, d := range []*rig.Host{restored, behind} {
		x.StartDaemon(d)
	}
	x.startAll(others...)
	x.awaitService("LIVE", others...)
	x.awaitTrims("LIVE", victim.count()-kept+1)
	all := x.present
	x.present = others
	x.rest()
	x.present = all
	x.returnWitness(witness)
	if isMember {
		x.judgeFork(victim, others)
		return
	}
	if x.Rand.IntN(2) == 0 {
		x.settle()
		x.Count("late fork refused")
	}
	x.start(victim, true)
	x.awaitStop("FOREIGN", victim, "only copy")
}

// awaitTrimmed leaves the log short, so that it takes further writes without a trim.
func (x *rosterTrial) awaitTrimmed() {
	x.awaitTrims("LIVE", 0)
	x.Locked(func() { x.isQuiet = true })
}

// writeAlone gives a store some writes that no other store gets. The donor runs only until that store is open.
func (x *rosterTrial) writeAlone(m *diskMember, host *rig.Host, donor *diskMember) {
	m.Host, donor.Host = host, host
	x.startAll(m, donor)
	x.awaitOpen(m)
	x.stop(donor)
	var id uint64
	x.Locked(func() {
		x.lastID++
		id = x.lastID
	})
	_, err := m.run.calls.do(x.T.Context(), secondOperation{ID: id})
	x.Require(err == nil, "LIVE", "%v", err)
	x.stop(m)
}

// returnWitness starts a daemon with lost updates, and waits until the daemons have begun a new epoch.
func (x *rosterTrial) returnWitness(witness *rig.Host) {
	before := x.stateAt(x.Hosts[0]).Epoch()
	x.StartDaemon(witness)
	x.AwaitDaemons("they have noticed the loss", func(m *node.Machine) bool { return m.DataStatus().IsAfterConflict })
	x.Require(x.Within(scenario.Patience, func() bool {
		return !slices.ContainsFunc(x.Hosts, func(h *rig.Host) bool { return x.stateAt(h).Epoch() == before })
	}), "DAEMONS", "the daemons begin no new epoch")
	x.Settle()
}

// judgeFork continues after a fork on whose other side a member's store is.
func (x *rosterTrial) judgeFork(victim *diskMember, others []*diskMember) {
	mode := x.Rand.IntN(4)
	if mode == 0 { // a recovery must not hide the fork
		x.startWaiting(others...)
		x.stopAll(others...)
		for _, d := range x.Hosts[1:] {
			x.Wipe(d)
		}
		x.recoverFrom(x.Hosts[0].Name)
	}
	if mode != 1 {
		x.start(victim, true)
		x.awaitStop("FOREIGN", victim, "only copy")
		time.Sleep(time.Second)
		o := x.overview()
		x.Require(slices.Contains(o.Refused, victim.name), "TOLD", "the overview lacks the refusal: %+v", o)
		x.Count("fork refused")
	}
	if mode == 0 || mode == 2 {
		x.moveAside(victim)
		return
	}
	x.deleteMachine()
	x.startWaiting(x.present...)
	for _, m := range []*diskMember{victim, others[0]} {
		err := x.tryAdopting(m, false)
		x.Require(err != nil && strings.Contains(err.Error(), "may both have writes"), "NEWEST",
			"the adoption of %s after a fork returns %v", m.name, err)
	}
	x.Count("adoption refused")
	x.stopAll(x.present...)
	for _, m := range x.present {
		if m != others[0] {
			x.moveAside(m)
		}
	}
	x.startWaiting(x.present...)
	x.Locked(func() { x.adopted = others[0].volume })
	err := x.tryAdopting(others[0], false)
	x.Require(err == nil, "LIVE", "%v", err)
}

func (x *rosterTrial) deleteMachine() {
	x.Note("delete the state machine")
	err := x.operate(func(ctx context.Context, s *replicated.Space) error { return s.DeleteMachine(ctx, diskName) })
	x.Require(err == nil, "DAEMONS", "%v", err)
	x.Locked(func() { x.roster = nil })
}

// importLog imports an old export beside the writes, and then a current one in place of a deleted log.
func (x *rosterTrial) importLog() {
	conn := x.Dial(x.Hosts[0], client.WithMembership(false))
	s := dataclient.NewSession(conn)
	export := func() *bytes.Buffer {
		var file bytes.Buffer
		_, err := backup.ExportAll(x.T.Context(), s, backup.ExportOptions{}, &file)
		x.Require(err == nil, "DAEMONS", "export: %v", err)
		return &file
	}
	restore := func(file io.Reader) {
		isExact := x.Rand.IntN(2) == 0
		x.Note("import; exact: %t", isExact)
		o := backup.ImportOptions{Exact: isExact, Replace: !isExact, Revisions: backup.LiftRevision}
		err := backup.Import(x.T.Context(), s, file, o, io.Discard)
		x.Require(err == nil, "DAEMONS", "import: %v", err)
	}
	old := export()
	x.awaitService("LIVE", x.present...)
	restore(old)
	x.awaitService("LOCAL", x.present...)
	x.rest()
	current := export()
	x.deleteMachine()
	restore(current)
	x.Require(conn.Close() == nil, "DAEMONS", "the session has ended")
	x.startWaiting(x.shuffle()[1:]...)
}

// skip skips an operation that stops all stores.
func (x *rosterTrial) skip() {
	x.awaitTrimmed()
	x.awaitQuiet()
	var index uint64
	x.Locked(func() {
		for _, m := range x.present {
			m.volume.failsIn, m.run.mayStop = "Apply", true
		}
		index = uint64(len(x.history) + x.offset)
	})
	_, err := x.present[0].run.calls.do(x.T.Context(), secondOperation{})
	x.Require(errors.Is(err, replicated.ErrUnknown), "ONCE", "an operation that stops the store returns %v", err)
	for _, m := range x.present {
		x.awaitStop("LOCAL", m, errDiskFault.Error())
	}
	err = x.operate(func(ctx context.Context, s *replicated.Space) error {
		return s.SkipOperation(ctx, diskName, index)
	})
	x.Require(err == nil, "LIVE", "%v", err)
	x.Locked(func() {
		x.offset, x.skipped = x.offset+1, index
		for _, m := range x.present {
			m.volume.failsIn = ""
		}
	})
}
