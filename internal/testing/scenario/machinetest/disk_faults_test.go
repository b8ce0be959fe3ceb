// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/testing/scenario"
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
		playDiskFaults(t, seed, seen)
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
	scenario.WantSeen(t, seen, events...)
}

func playDiskFaults(t *testing.T, seed uint64, seen map[string]int) {
	x := newDiskTrial()
	x.hasLeases = seed%2 == 0
	seen[map[bool]string{true: "leases", false: "no leases"}[x.hasLeases]]++
	if seed%3 == 0 {
		seen["delay"]++
	}
	if seed%5 == 0 {
		x.logBytes, x.dataLimit = 1<<20, smallData
		seen["small DataLimit"]++
	}
	x.play(t, scenario.Config{Seed: seed, Seen: seen, Delay: delayOf(seed, 20*ms)}, func() {
		if x.Rand.IntN(4) == 0 {
			x.beginUnmarked(x.shuffled())
		}
		x.heal()
		for _, e := range episodesOf(x.Scenario, diskEpisodes) {
			x.Note("episode: %s", e.name)
			e.play(x, x.shuffled())
			x.heal()
			x.Count(e.name)
		}
		x.finish()
	})
}

func (x *diskTrial) shuffled() (members []*diskMember) {
	for _, i := range x.Rand.Perm(len(x.members)) {
		members = append(members, x.members[i])
	}
	return members
}

// finish demands that each store ends with the whole history.
func (x *diskTrial) finish() {
	x.Locked(func() { x.isQuiet = true })
	for _, m := range x.members {
		isWhole := func() bool { return m.count() == len(x.history)-1 }
		x.Await("KEPT", m.name+" has all operations", isWhole)
	}
	for _, m := range x.members {
		x.stop(m)
	}
}

// heal ends all faults, and waits until each wanted member writes and reads, and each voter has the data.
func (x *diskTrial) heal() {
	x.Locked(func() {
		x.isQuiet = false
		for _, m := range *x.wanted {
			m.volume.applyTime, m.volume.restoreTime, m.volume.hangsIn = 0, 0, ""
		}
	})
	x.Heal()
	x.awaitService("LIVE", *x.wanted...)
	x.AwaitVoters()
}

// awaitService waits until some members have each written and read.
func (x *diskTrial) awaitService(rule string, members ...*diskMember) {
	var writes, reads []int
	x.Locked(func() {
		for _, m := range members {
			writes, reads = append(writes, m.run.writes), append(reads, m.run.reads)
		}
	})
	for i, m := range members {
		serves := func() bool { return m.run.writes > writes[i] && m.run.reads > reads[i] }
		x.Await(rule, m.name+" writes and reads", serves)
	}
}

// awaitTrims waits until the log has dropped all present operations, and so many further ones. It waits for each
// running daemon, because a program whose daemon has not applied the trim yet can still read those operations.
func (x *diskTrial) awaitTrims(rule string, operations int) {
	var goal uint64
	x.Locked(func() { goal = uint64(len(x.history) + x.offset + operations) })
	for _, h := range x.Hosts {
		if h.IsRunning() {
			isTrimmed := func() bool { return x.bases[h].ID == x.id && x.bases[h].Index >= goal }
			x.Await(rule, "the log is trimmed at "+h.Name, isTrimmed)
		}
	}
}

func (x *diskTrial) awaitOpen(m *diskMember) {
	x.Await("LIVE", m.name+" is open", func() bool { return m.run.isOpen })
}

// awaitStop waits until a copy stops, or refuses its store, with a text in its error.
func (x *diskTrial) awaitStop(rule string, m *diskMember, text string) {
	x.Await(rule, m.name+" stops", func() bool { return m.run.stopped != nil && isClosed(m.run.done) })
	err := m.run.stopped
	x.Require(strings.Contains(err.Error(), text), rule, "%s stops with %v, want %q", m.name, err, text)
}

func (x *diskTrial) cutPower(members ...*diskMember) {
	for _, m := range members {
		x.CutPower(m.Host)
	}
}

// moveAside gives a stopped member an empty store, sometimes with the old Dir. It returns the old store.
func (x *diskTrial) moveAside(m *diskMember) (old *volume) {
	old, m.volume = m.volume, x.newVolume()
	keepsDir := x.Rand.IntN(2) == 0
	if keepsDir {
		m.volume.dir = old.dir
	}
	x.Note("move the store of %s aside; its Dir stays: %t", m.name, keepsDir)
	return old
}

// storm overlaps faults that destroy nothing that was synced.
func (x *diskTrial) storm(members []*diskMember) {
	x.Partition(members[0].Host)
	x.Storm(8, scenario.All)
}

// stormWithNewMachine loses as much as the promise allows: one voter and one store.
func (x *diskTrial) stormWithNewMachine(m []*diskMember) {
	x.awaitTrims("LIVE", 0)
	x.cutPower(m[1])
	wiped := m[1+x.Rand.IntN(2)]
	if wiped != m[1] { // the power failure can leave a log in doubt, and that would be a second lost voter
		x.StartDaemon(m[1].Host)
		x.AwaitVoters()
	}
	x.Wipe(wiped.Host)
	x.moveAside(m[1])
	x.StartDaemon(m[1].Host)
	x.start(m[1], false)
	x.storm(m)
}

// beginTransfer replaces a store after a trim, and returns when its Restore has begun, which then takes some time.
func (x *diskTrial) beginTransfer(m *diskMember, restoreTime time.Duration) {
	x.awaitTrims("LIVE", 0)
	x.kill(m, true)
	x.moveAside(m)
	x.Locked(func() {
		m.volume.restoreTime = restoreTime
		x.snapshotBytes, x.lead = 2*maxLead, 0
	})
	x.start(m, false)
	x.Await("LIVE", m.name+" receives a snapshot", func() bool { return m.volume.restores > 0 })
}

// slowTransfer lets the log pass the snapshot.
func (x *diskTrial) slowTransfer(m []*diskMember) {
	const restoreTime = 5 * time.Second
	x.beginTransfer(m[0], restoreTime)
	time.Sleep(restoreTime - time.Second)
	x.Locked(func() {
		if x.lead > maxLead {
			x.Violate("BOUNDED", "the donor has written %d bytes, of which the store has read none", x.lead)
		}
	})
	x.awaitService("LOCAL", m[1:]...)
	x.awaitOpen(m[0])
	x.Locked(func() {
		if m[0].volume.restores != 1 {
			x.Violate("LIVE", "%s has needed %d transfers", m[0].name, m[0].volume.restores)
		}
	})
}

func (x *diskTrial) killDonor(m []*diskMember) {
	x.beginTransfer(m[0], time.Second)
	donor := m[1]
	x.Await("LIVE", "a donor writes", func() bool {
		if m[2].run.written > 0 {
			donor = m[2]
		}
		return donor.run.written > 0
	})
	switch x.Rand.IntN(4) {
	case 0:
		x.kill(donor, false)
	case 1:
		x.cutPower(donor)
	case 2:
		x.Partition(donor.Host)
	case 3:
		x.stop(donor)
	}
	x.awaitOpen(m[0])
}

// interruptReceiver cuts the power just after Restore.
func (x *diskTrial) interruptReceiver(m []*diskMember) {
	x.beginTransfer(m[0], 100*time.Millisecond)
	x.Await("LIVE", "Restore has ended", func() bool { return m[0].volume.restored > 0 })
	time.Sleep(x.UpTo(m[0].volume.syncTime + 1))
	x.cutPower(m[:1+x.Rand.IntN(len(m))]...)
}

// replaceInTurn replaces each store without any write that could cause a sync, and then cuts all power.
func (x *diskTrial) replaceInTurn(members []*diskMember) {
	x.awaitTrims("LIVE", 0)
	x.Locked(func() { x.isQuiet = true })
	for _, m := range members {
		x.kill(m, true)
		x.moveAside(m)
		x.start(m, false)
		x.awaitOpen(m)
	}
	x.cutPower(members...)
}

func (x *diskTrial) failStore(m []*diskMember) {
	method := []string{"Apply", "Commit", "Sync"}[x.Rand.IntN(3)]
	x.Note("%s fails at %s", method, m[0].name)
	x.Locked(func() { m[0].volume.failsIn, m[0].run.mayStop = method, true })
	x.awaitStop("LOCAL", m[0], errDiskFault.Error())
	x.awaitTrims("LOCAL", 0)
	x.Locked(func() { m[0].volume.failsIn = "" })
}

// slowStore lets the log pass a store that is slow and then hangs. The store continues from its backlog.
func (x *diskTrial) slowStore(m []*diskMember) {
	var restores int
	x.Locked(func() { m[0].volume.applyTime, restores = x.UpTo(time.Second/2), m[0].volume.restores })
	x.awaitTrims("LOCAL", 0)
	method := []string{"Apply", "Commit", "Sync"}[x.Rand.IntN(3)]
	x.Note("%s hangs at %s", method, m[0].name)
	x.Locked(func() { m[0].volume.applyTime, m[0].volume.hangsIn = 0, method })
	x.awaitTrims("LOCAL", 30)
	x.awaitService("LOCAL", m[1:]...)
	if x.Rand.IntN(3) == 0 { // until the copy reports a hanging Apply
		x.Locked(func() { x.isQuiet = true })
		time.Sleep(12 * time.Second)
	}
	x.Locked(func() { m[0].volume.hangsIn = "" })
	x.heal()
	x.Locked(func() {
		if m[0].volume.restores != restores {
			x.Violate("LIVE", "the slow store of %s has needed a transfer", m[0].name)
		}
	})
}

// fillLog leaves one store, which is too few for a trim. With a small DataLimit, a map then takes the other capacity.
func (x *diskTrial) fillLog(m []*diskMember) {
	x.stop(m[1])
	x.kill(m[2], true)
	time.Sleep(8 * time.Second)
	if x.dataLimit == 0 {
		x.Await("LIVE", "the log is full", func() bool { return x.logSize > x.logBytes*3/4 })
		return
	}
	ctx := x.T.Context()
	s := x.Open(m[0].Host, diskSpace)
	filler, err := replicated.OpenMap[string](ctx, s, "filler")
	for i := 0; err == nil; i++ {
		err = filler.Put(ctx, fmt.Sprint(i), operationPadding)
	}
	x.Require(errors.Is(err, replicated.ErrFull), "DAEMONS", "fill the data: %v", err)
	x.Count("full data")
	x.heal()
	_, err = s.DeleteMap(ctx, "filler")
	x.Require(errors.Join(err, s.Close()) == nil, "DAEMONS", "delete the map: %v", err)
}

func (x *diskTrial) diverge(m []*diskMember) {
	x.Locked(func() { m[0].volume.isWrong, m[0].run.mayStop = true, true })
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
		time.Sleep(x.UpTo(time.Second))
		x.start(m, false)
		x.awaitService("LIVE", members...)
		time.Sleep(x.UpTo(2 * time.Second)) // so that both releases report results
	}
	x.Await("LIVE", "the new rules are in force", func() bool { return x.history[len(x.history)-1].version == 1 })
}

// offerForeignStore starts a member with a store that a transfer could replace, if it were of this state machine.
func (x *diskTrial) offerForeignStore(m []*diskMember) {
	x.stop(m[0])
	x.awaitTrims("LIVE", 0)
	own := x.moveAside(m[0])
	m[0].volume.dir += "-foreign"
	mark := []string{replicated.Unmarked, disklog.Mark{ID: 7, Point: disklog.Point{Index: 1}}.String()}[x.Rand.IntN(2)]
	x.Locked(func() {
		m[0].volume.committed = ledgerState{mark: mark, last: &ledgerEntry{count: 1}}
		m[0].volume.synced = m[0].volume.committed
	})
	for range 2 {
		x.start(m[0], true)
		x.awaitStop("FOREIGN", m[0], "move this store aside")
	}
	m[0].volume = own
}
