// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// A diskEpisode begins with healthy members. It gets them in a random order, and may leave any fault behind.
type diskEpisode struct {
	name string
	play func(x *diskTrial, m []*diskMember)
}

var diskEpisodes = []diskEpisode{
	{"storm", (*diskTrial).storm},
	{"slow transfer", (*diskTrial).slowTransfer},
	{"replaced in turn", (*diskTrial).replaceInTurn},
	{"failing store", (*diskTrial).failStore},
	{"dying donor", (*diskTrial).killDonor},
	{"rolling deploy", (*diskTrial).deploy},
	{"recovery", (*diskTrial).recoverData},
	{"slow store", (*diskTrial).slowStore},
	{"all daemons wiped", (*diskTrial).wipeAllDaemons},
	{"full log", (*diskTrial).fillLog},
	{"foreign store", (*diskTrial).offerForeignStore},
	{"power failure after Restore", (*diskTrial).interruptReceiver},
	{"divergence", (*diskTrial).diverge},
	{"storm with a new machine", (*diskTrial).stormWithNewMachine},
}

// TestDiskFaults checks the invariants of state machines on disk: ONCE, KEPT, GAP, FOREIGN, LATEST, LOCAL, LIVE and
// BOUNDED. NEWEST says that no empty or older store wins or serves, and CALLS that only permitted calls overlap.
func TestDiskFaults(t *testing.T) {
	seen := map[string]int{}
	seeds := 0
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 56), 500) {
		synctest.Test(t, func(t *testing.T) { playDiskFaults(t, seed, seen) })
		seeds++
	}
	t.Log(seen)
	if !testseed.Several() || t.Failed() || seeds < len(diskEpisodes)/2 {
		return
	}
	events := []string{"trim", "transfer", "broken transfer", "lost commit", "failed store", "partition",
		"wiped daemon", "leases", "no leases", "delay", "small DataLimit", "adoption"}
	for _, e := range diskEpisodes {
		events = append(events, e.name)
	}
	if seeds >= 56 {
		events = append(events, "unknown outcome", "refused field", "unmarked store", "store ahead", "no store ahead",
			"store ahead adopted", "store ahead returns", "older store refused", "full data")
	}
	for _, event := range events {
		if seen[event] == 0 {
			t.Errorf("no seed has had the event %q", event)
		}
	}
}

// playDiskFaults plays three episodes. The seed's number chooses two of them, so that a few seeds have all.
func playDiskFaults(t *testing.T, seed uint64, seen map[string]int) {
	x := newDiskTrial(t, seed, seen)
	config := Config{Seed: seed}
	x.hasLeases = seed%2 == 0
	x.count(map[bool]string{true: "leases", false: "no leases"}[x.hasLeases])
	if seed%3 == 0 {
		config.Delay = time.Millisecond + x.upTo(20*time.Millisecond)
		x.count("delay")
	}
	if seed%5 == 0 {
		x.logBytes, x.dataLimit = 1<<20, smallData
		x.count("small DataLimit")
	}
	x.startDaemons(config)
	if x.rnd.IntN(4) == 0 {
		x.beginUnmarked(x.shuffled())
	}
	x.heal()
	n := uint64(len(diskEpisodes))
	chosen := []uint64{2 * seed % n, (2*seed + 1) % n, x.rnd.Uint64N(n)}
	for _, i := range x.rnd.Perm(len(chosen)) {
		e := diskEpisodes[chosen[i]]
		x.note("episode: %s", e.name)
		e.play(x, x.shuffled())
		x.heal()
		x.count(e.name)
	}
	x.finish()
}

func (x *diskTrial) shuffled() (members []*diskMember) {
	for _, i := range x.rnd.Perm(len(x.members)) {
		members = append(members, x.members[i])
	}
	return members
}

// finish demands that each store ends with the whole history.
func (x *diskTrial) finish() {
	x.locked(func() { x.isQuiet = true })
	for _, m := range x.members {
		isWhole := func() bool { return m.count() == len(x.history)-1 }
		x.await("KEPT", m.name+" has all operations", isWhole)
	}
	for _, m := range x.members {
		x.stop(m)
	}
}

// heal ends all faults, and waits until each member writes and reads, and each voter has the data.
func (x *diskTrial) heal() {
	x.note("heal")
	x.partition(nil)
	x.locked(func() { x.isQuiet = false })
	for _, m := range x.members {
		x.startDaemon(m)
		x.c.inject(func(d *daemon) { d.Drops, d.SlowDisk = nil, 0 }, m.daemon)
		x.locked(func() { m.volume.applyTime, m.volume.restoreTime = 0, 0 })
		x.start(m, false)
	}
	x.awaitService("LIVE", x.members...)
	x.awaitDaemons("each voter has the data", func(d *daemon) bool {
		return d.settled() && d.node.DataStatus().Commits && len(d.node.Replica().Absent()) == 0
	})
}

// awaitService waits until some members have each written and read.
func (x *diskTrial) awaitService(rule string, members ...*diskMember) {
	var writes, reads []int
	x.locked(func() {
		for _, m := range members {
			writes, reads = append(writes, m.run.writes), append(reads, m.run.reads)
		}
	})
	for i, m := range members {
		serves := func() bool { return m.run.writes > writes[i] && m.run.reads > reads[i] }
		x.await(rule, m.name+" writes and reads", serves)
	}
}

func (x *diskTrial) awaitDaemons(what string, holds func(*daemon) bool) {
	for begin := time.Now(); ; time.Sleep(pollTime) {
		x.c.net.Lock()
		isMet := !slices.ContainsFunc(x.c.daemons, func(d *daemon) bool { return !holds(d) })
		x.c.net.Unlock()
		if isMet {
			return
		}
		x.require(time.Since(begin) < repairTime, "DAEMONS", "the test has waited in vain until %s", what)
	}
}

// awaitTrims waits until the log has dropped all present operations, and so many further ones.
func (x *diskTrial) awaitTrims(rule string, operations int) {
	var goal uint64
	x.locked(func() { goal = uint64(len(x.history) + x.offset + operations) })
	x.await(rule, "the log is trimmed", func() bool { return x.base >= goal })
}

func (x *diskTrial) awaitOpen(m *diskMember) {
	x.await("LIVE", m.name+" is open", func() bool { return m.run.isOpen })
}

// awaitStop waits until a copy stops, or refuses its store, with a text in its error.
func (x *diskTrial) awaitStop(rule string, m *diskMember, text string) {
	x.await(rule, m.name+" stops", func() bool { return m.run.stopped != nil && isClosed(m.run.done) })
	err := m.run.stopped
	x.require(strings.Contains(err.Error(), text), rule, "%s stops with %v, want %q", m.name, err, text)
}

// partition cuts a machine off, or with nil heals the network. It does not wait.
func (x *diskTrial) partition(alone *diskMember) {
	if alone != nil {
		x.note("cut %s off", alone.name)
		x.count("partition")
	}
	x.c.net.Lock()
	defer x.c.net.Unlock()
	for _, m := range x.members {
		m.Part = 0
		if m == alone {
			m.Part = 1
		}
	}
	for _, cn := range x.c.conns {
		cn.push()
		cn.pull()
	}
}

func (x *diskTrial) startDaemon(m *diskMember) {
	x.c.net.Lock()
	defer x.c.net.Unlock()
	if m.node == nil {
		m.start()
	} else if m.Paused {
		m.resume()
	}
}

func (x *diskTrial) cutPower(members ...*diskMember) {
	for _, m := range members {
		x.c.inject((*daemon).crash, m.daemon)
		x.kill(m, true)
	}
}

// wipeDaemon gives a daemon an empty disk, and leaves it stopped.
func (x *diskTrial) wipeDaemon(m *diskMember) {
	x.note("wipe the daemon %s", m.name)
	x.c.inject(func(d *daemon) {
		d.crash()
		d.durable, d.snapshot = nil, nil
		d.faults.replaced++
	}, m.daemon)
	x.count("wiped daemon")
}

// moveAside gives a stopped member an empty store, sometimes with the old Dir. It returns the old store.
func (x *diskTrial) moveAside(m *diskMember) (old *volume) {
	old, m.volume = m.volume, x.newVolume()
	keepsDir := x.rnd.IntN(2) == 0
	if keepsDir {
		m.volume.dir = old.dir
	}
	x.note("move the store of %s aside; its Dir stays: %t", m.name, keepsDir)
	return old
}

// storm overlaps faults that destroy nothing that was synced.
func (x *diskTrial) storm(members []*diskMember) {
	x.partition(members[0])
	for range 8 {
		time.Sleep(x.upTo([]time.Duration{20 * time.Millisecond, time.Second, 3 * time.Second}[x.rnd.IntN(3)]))
		switch m := members[x.rnd.IntN(len(members))]; x.rnd.IntN(14) {
		case 0:
			x.partition(m)
		case 1, 2:
			x.note("heal the network")
			x.partition(nil)
		case 3:
			x.cutPower(m)
		case 4:
			x.cutPower(members...)
		case 5:
			x.kill(m, false)
		case 6:
			x.note("crash the daemon %s", m.name)
			x.c.inject((*daemon).crash, m.daemon)
		case 7:
			x.note("pause the daemon %s", m.name)
			x.c.inject(func(d *daemon) { d.Paused = d.node != nil }, m.daemon)
		case 8:
			x.stop(m)
			x.start(m, false)
		case 9:
			x.note("slow the daemon %s down", m.name)
			x.c.inject(lossy(0.2, true, false), m.daemon)
			x.c.inject(func(d *daemon) { d.SlowDisk = 300 * time.Millisecond }, m.daemon)
		case 10:
			x.note("slow the store of %s down", m.name)
			x.locked(func() { m.volume.applyTime, m.volume.restoreTime = x.upTo(time.Second/4), x.upTo(time.Second) })
		default:
			for _, m := range members[x.rnd.IntN(2):] {
				x.startDaemon(m)
				x.start(m, false)
			}
		}
	}
}

// stormWithNewMachine loses as much as the promise allows: one voter and one store.
func (x *diskTrial) stormWithNewMachine(m []*diskMember) {
	x.awaitTrims("LIVE", 0)
	x.cutPower(m[1])
	x.wipeDaemon(m[1+x.rnd.IntN(2)])
	x.moveAside(m[1])
	x.startDaemon(m[1])
	x.start(m[1], false)
	x.storm(m)
}

// beginTransfer replaces a store after a trim, and returns when its Restore has begun, which then takes some time.
func (x *diskTrial) beginTransfer(m *diskMember, restoreTime time.Duration) {
	x.awaitTrims("LIVE", 0)
	x.kill(m, true)
	x.moveAside(m)
	x.locked(func() {
		m.volume.restoreTime = restoreTime
		x.snapshotBytes, x.lead = 2*maxLead, 0
	})
	x.start(m, false)
	x.await("LIVE", m.name+" receives a snapshot", func() bool { return m.volume.restores > 0 })
}

// slowTransfer lets the log pass the snapshot.
func (x *diskTrial) slowTransfer(m []*diskMember) {
	const restoreTime = 5 * time.Second
	x.beginTransfer(m[0], restoreTime)
	time.Sleep(restoreTime - time.Second)
	x.locked(func() {
		if x.lead > maxLead {
			x.violate("BOUNDED", "the donor has written %d bytes, of which the store has read none", x.lead)
		}
	})
	x.awaitService("LOCAL", m[1:]...)
	x.awaitOpen(m[0])
	x.locked(func() {
		if m[0].volume.restores != 1 {
			x.violate("LIVE", "%s has needed %d transfers", m[0].name, m[0].volume.restores)
		}
	})
}

func (x *diskTrial) killDonor(m []*diskMember) {
	x.beginTransfer(m[0], time.Second)
	donor := m[1]
	x.await("LIVE", "a donor writes", func() bool {
		if m[2].run.written > 0 {
			donor = m[2]
		}
		return donor.run.written > 0
	})
	switch x.rnd.IntN(4) {
	case 0:
		x.kill(donor, false)
	case 1:
		x.cutPower(donor)
	case 2:
		x.partition(donor)
	case 3:
		x.stop(donor)
	}
	x.awaitOpen(m[0])
}

// interruptReceiver cuts the power just after Restore.
func (x *diskTrial) interruptReceiver(m []*diskMember) {
	x.beginTransfer(m[0], 100*time.Millisecond)
	x.await("LIVE", "Restore has ended", func() bool { return m[0].volume.restored > 0 })
	time.Sleep(x.upTo(m[0].volume.syncTime + 1))
	x.cutPower(m[:1+x.rnd.IntN(len(m))]...)
}

// replaceInTurn replaces each store without any write that could cause a sync, and then cuts all power.
func (x *diskTrial) replaceInTurn(members []*diskMember) {
	x.awaitTrims("LIVE", 0)
	x.locked(func() { x.isQuiet = true })
	for _, m := range members {
		x.kill(m, true)
		x.moveAside(m)
		x.start(m, false)
		x.awaitOpen(m)
	}
	x.cutPower(members...)
}

func (x *diskTrial) failStore(m []*diskMember) {
	method := []string{"Apply", "Commit", "Sync"}[x.rnd.IntN(3)]
	x.note("%s fails at %s", method, m[0].name)
	x.locked(func() { m[0].volume.failsIn, m[0].run.mayStop = method, true })
	x.awaitStop("LOCAL", m[0], errDiskFault.Error())
	x.awaitTrims("LOCAL", 0)
	x.locked(func() { m[0].volume.failsIn = "" })
}

// slowStore lets the log pass a store that is slow and then hangs. The store continues from its backlog.
func (x *diskTrial) slowStore(m []*diskMember) {
	var restores int
	x.locked(func() { m[0].volume.applyTime, restores = x.upTo(time.Second/2), m[0].volume.restores })
	x.awaitTrims("LOCAL", 0)
	method := []string{"Apply", "Commit", "Sync"}[x.rnd.IntN(3)]
	x.note("%s hangs at %s", method, m[0].name)
	x.locked(func() { m[0].volume.applyTime, m[0].volume.hangsIn = 0, method })
	x.awaitTrims("LOCAL", 30)
	x.awaitService("LOCAL", m[1:]...)
	if x.rnd.IntN(3) == 0 { // until the copy reports a hanging Apply
		x.locked(func() { x.isQuiet = true })
		time.Sleep(12 * time.Second)
	}
	x.locked(func() { m[0].volume.hangsIn = "" })
	x.heal()
	x.locked(func() {
		if m[0].volume.restores != restores {
			x.violate("LIVE", "the slow store of %s has needed a transfer", m[0].name)
		}
	})
}

// fillLog leaves one store, which is too few for a trim. With a small DataLimit, a map then takes the other capacity.
func (x *diskTrial) fillLog(m []*diskMember) {
	x.stop(m[1])
	x.kill(m[2], true)
	time.Sleep(8 * time.Second)
	if x.dataLimit == 0 {
		x.await("LIVE", "the log is full", func() bool { return x.logSize > x.logBytes*3/4 })
		return
	}
	ctx := x.t.Context()
	s := x.c.Open(m[0].name, diskSpace)
	filler, err := replicated.OpenMap[string](ctx, s, "filler")
	for i := 0; err == nil; i++ {
		err = filler.Put(ctx, fmt.Sprint(i), operationPadding)
	}
	x.require(errors.Is(err, replicated.ErrFull), "DAEMONS", "fill the data: %v", err)
	x.count("full data")
	x.heal()
	_, err = s.DeleteMap(ctx, "filler")
	x.require(errors.Join(err, s.Close()) == nil, "DAEMONS", "delete the map: %v", err)
}

func (x *diskTrial) diverge(m []*diskMember) {
	x.locked(func() { m[0].volume.isWrong, m[0].run.mayStop = true, true })
	x.awaitStop("LOCAL", m[0], "diverged")
	x.start(m[0], true)
	x.awaitStop("LOCAL", m[0], "diverged")
	x.awaitService("LOCAL", m[1:]...)
	x.moveAside(m[0])
}

func (x *diskTrial) deploy(members []*diskMember) {
	for _, m := range members {
		x.stop(m)
		m.isUpgraded = true
		time.Sleep(x.upTo(time.Second))
		x.start(m, false)
		x.awaitService("LIVE", members...)
		time.Sleep(x.upTo(2 * time.Second)) // so that both releases report results
	}
	x.await("LIVE", "the new rules are in force", func() bool { return x.history[len(x.history)-1].version == 1 })
}

// offerForeignStore starts a member with a store that a transfer could replace, if it were of this state machine.
func (x *diskTrial) offerForeignStore(m []*diskMember) {
	x.stop(m[0])
	x.awaitTrims("LIVE", 0)
	own := x.moveAside(m[0])
	m[0].volume.dir += "-foreign"
	mark := []string{replicated.Unmarked, disklog.Mark{ID: 7, Point: disklog.Point{Index: 1}}.String()}[x.rnd.IntN(2)]
	x.locked(func() {
		m[0].volume.committed = ledgerState{mark: mark, last: &ledgerEntry{count: 1}}
		m[0].volume.synced = m[0].volume.committed
	})
	for range 2 {
		x.start(m[0], true)
		x.awaitStop("FOREIGN", m[0], "move this store aside")
	}
	m[0].volume = own
}
