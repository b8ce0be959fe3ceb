// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// A rosterTrial is a diskTrial whose members come and go. They run on the machines of three daemons, and never call
// SetCopies.
type rosterTrial struct {
	*diskTrial
	present   []*diskMember // the members that the operator wants
	isDynamic bool          // the programs have ListMembers

	// The mutex of the trial guards these fields.
	names    []string        // of present
	roster   []string        // the newest one; nil: the log has none
	newest   uint64          // the fencing token of the base for that roster
	mayLeave map[string]bool // the operator has removed the name, or most members run without listing it
	isOusted map[string]bool // the operator has removed the name
}

const (
	mostMembers = 7
	// noticeTime exceeds a lease and a report together.
	noticeTime = 6 * time.Second
)

var rosterEpisodes = []struct {
	name string
	play func(*rosterTrial)
}{
	{"growth", (*rosterTrial).grow},
	{"restored volume", (*rosterTrial).restoreVolume},
	{"shrinking", (*rosterTrial).shrink},
	{"replicas", (*rosterTrial).runReplicas},
	{"recovery", (*rosterTrial).recoverAndRemove},
	{"outdated list", (*rosterTrial).startOutdated},
	{"slower store", (*rosterTrial).paceWriters},
	{"import", (*rosterTrial).importLog},
	{"lagging store", (*rosterTrial).lagAndRest},
	{"skip", (*rosterTrial).skip},
}

// TestDiskRoster checks ROSTER and TOLD beside the invariants of TestDiskFaults. Each seed ends with the loss that the
// promise permits.
func TestDiskRoster(t *testing.T) {
	seen := map[string]int{}
	seeds := 0
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 30), 500) {
		synctest.Test(t, func(t *testing.T) { playRoster(t, seed, seen) })
		seeds++
	}
	t.Log(seen)
	if !testseed.Several() || t.Failed() || seeds < 30 {
		return
	}
	events := []string{"trim", "transfer", "1 members", "7 members", "entry", "leaving", "removal", "paced writers"}
	if seeds >= 200 {
		events = append(events, "fork refused", "late fork refused", "adoption refused", "lagging survivor", "told")
	}
	for _, event := range events {
		if seen[event] == 0 {
			t.Errorf("no seed has had the event %q", event)
		}
	}
}

// playRoster plays three episodes. The seed's number chooses two of them, so that a few seeds have all.
func playRoster(t *testing.T, seed uint64, seen map[string]int) {
	x := &rosterTrial{diskTrial: newDiskTrial(t, seed, seen), mayLeave: map[string]bool{}, isOusted: map[string]bool{}}
	x.hasLeases, x.isDynamic = x.rnd.IntN(2) == 0, x.rnd.IntN(2) == 0
	x.writers, x.checkLog = mostMembers+2, x.checkRoster
	config := Config{Seed: seed}
	if seed%3 == 0 {
		config.Delay = time.Millisecond + x.upTo(10*time.Millisecond)
	}
	x.startDaemons(config)
	x.members = nil
	for range 1 + seed%mostMembers {
		x.present = append(x.present, x.install())
	}
	x.announce()
	x.settle()
	n := uint64(len(rosterEpisodes))
	chosen := []uint64{2 * seed % n, (2*seed + 1) % n, x.rnd.Uint64N(n)}
	for _, i := range x.rnd.Perm(len(chosen)) {
		e := rosterEpisodes[chosen[i]]
		x.note("episode: %s, with %q", e.name, x.names)
		e.play(x)
		x.settle()
		x.count(e.name)
	}
	x.loseMinority()
	x.settle()
	x.rest()
}

// install returns a new member with an empty store.
func (x *rosterTrial) install() *diskMember {
	i := len(x.members)
	m := &diskMember{daemon: x.c.daemons[i%len(x.c.daemons)], name: fmt.Sprintf("m%02d", i), volume: x.newVolume()}
	m.port = i
	x.members = append(x.members, m)
	return m
}

func namesOf(members []*diskMember) (names []string) {
	for _, m := range members {
		names = append(names, m.name)
	}
	slices.Sort(names)
	return names
}

// announce gives the present members their list. Without ListMembers, it takes effect at their next start.
func (x *rosterTrial) announce() {
	names := namesOf(x.present)
	x.locked(func() { x.names = names })
	for _, m := range x.present {
		m.list, m.follows = names, nil
		if x.isDynamic {
			m.follows = x.listMembers
		}
	}
}

func (x *rosterTrial) listMembers(context.Context) ([]string, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.names, nil
}

// shuffle puts the present members in a random order, and returns a copy.
func (x *rosterTrial) shuffle() []*diskMember {
	x.rnd.Shuffle(len(x.present), func(i, j int) { x.present[i], x.present[j] = x.present[j], x.present[i] })
	return slices.Clone(x.present)
}

func (x *rosterTrial) startAll(members ...*diskMember) {
	for _, m := range members {
		x.start(m, false)
	}
}

func (x *rosterTrial) stopAll(members ...*diskMember) {
	for _, m := range members {
		x.stop(m)
	}
}

// settle ends all faults, and waits until the present members serve and are the roster.
func (x *rosterTrial) settle() {
	x.note("settle")
	x.cutOff(nil)
	x.locked(func() { x.isQuiet = false })
	for _, d := range x.c.daemons {
		x.startDaemon(&diskMember{daemon: d})
	}
	for _, m := range x.present {
		x.locked(func() { m.volume.applyTime, m.volume.hangsIn = 0, "" })
		if m.run != nil && !x.isDynamic && !slices.Equal(m.run.list, m.list) {
			x.stop(m)
		}
		x.start(m, false)
	}
	x.awaitService("LIVE", x.present...)
	x.await("ROSTER", "the roster has the present members", func() bool { return slices.Equal(x.roster, x.names) })
	x.awaitDaemons("each voter has the data", func(d *daemon) bool {
		return d.settled() && d.node.DataStatus().Commits && len(d.node.Replica().Absent()) == 0
	})
	x.count(fmt.Sprint(len(x.present), " members"))
}

// rest ends the writes, and stops the present members when they have the whole history.
func (x *rosterTrial) rest() {
	x.awaitQuiet()
	x.stopAll(x.present...)
}

func (x *rosterTrial) awaitQuiet() {
	x.locked(func() { x.isQuiet = true })
	for length := -1; length != x.visibleNow(); time.Sleep(2 * time.Second) { // a writer may still wait for a trim
		length = x.visibleNow()
		for _, m := range x.present {
			x.await("KEPT", m.name+" has all operations", func() bool { return m.count() == len(x.history)-1 })
		}
	}
}

// cutOff cuts a daemon off, or with nil heals the network.
func (x *rosterTrial) cutOff(alone *daemon) {
	x.c.net.Lock()
	defer x.c.net.Unlock()
	for _, d := range x.c.daemons {
		d.Part = 0
		if d == alone {
			d.Part = 1
		}
	}
	for _, cn := range x.c.conns {
		cn.push()
		cn.pull()
	}
}

// disturb injects a fault that destroys nothing that was synced, or none.
func (x *rosterTrial) disturb() {
	m := x.present[x.rnd.IntN(len(x.present))]
	switch x.rnd.IntN(7) {
	case 0:
		x.note("cut %s off", m.daemon.Name)
		x.cutOff(m.daemon)
	case 1:
		x.note("crash the daemon %s", m.daemon.Name)
		x.c.inject((*daemon).crash, m.daemon)
	case 2, 3:
		if m.run != nil {
			x.kill(m, x.rnd.IntN(2) == 0)
		}
	case 4:
		x.locked(func() { m.volume.applyTime = x.upTo(time.Second / 4) })
	}
	time.Sleep(x.upTo(time.Second))
}

// holders returns the names whose volumes have ever synced an index. The caller holds the mutex.
func (x *rosterTrial) holders(names []string, index uint64) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !slices.ContainsFunc(x.volumes, func(v *volume) bool {
			synced, hasSynced := v.highest[x.id]
			return v.owner == name && hasSynced && synced >= index
		})
	})
}

// checkRoster checks each new base of the newest data.
func (x *rosterTrial) checkRoster(state *data.State) {
	value, version := state.Value(diskSpace, diskName, update.BaseKey)
	base, _, err := disklog.ParseBase(value)
	at := state.Epoch().Plus(version)
	if err != nil || at <= x.newest { // an import is under way, or the daemon is behind
		return
	}
	x.newest = at
	value, _ = state.Value(diskSpace, diskName, disklog.RosterKey)
	r, _ := disklog.ParseRoster(value)
	old := x.roster
	x.roster = r.Names
	if r.Names == nil {
		return
	}
	majority := len(r.Names)/2 + 1
	if base.Copies != majority {
		x.violate("ROSTER", "Copies is %d for the roster %q", base.Copies, r.Names)
	}
	if base.ID != x.id || base.Adopter != 0 {
		return
	}
	holders := x.holders(r.Names, base.Index)
	if base.Index > x.base {
		x.base = base.Index
		x.seen["trim"]++
		if len(holders) < majority {
			x.violate("ROSTER", "the log begins at %d, which only %q of %q have synced", base.Index, holders, r.Names)
		}
	}
	for _, name := range r.Names {
		if old == nil || slices.Contains(old, name) {
			continue
		}
		x.seen["entry"]++
		if !slices.Contains(x.names, name) || len(x.holders([]string{name}, 0)) == 0 {
			x.violate("ROSTER", "%s enters, although no program lists it, or its store has never been ready", name)
		}
	}
	for _, name := range old {
		if slices.Contains(r.Names, name) || x.isOusted[name] {
			continue
		}
		x.seen["leaving"]++
		if !x.mayLeave[name] || len(holders) < majority {
			x.violate("ROSTER", "%s leaves %q, and only %q of the rest have synced the base", name, old, holders)
		}
	}
}

// overview returns the description of the state machine at a daemon with a quorum.
func (x *diskTrial) overview() (o disklog.Overview) {
	x.c.net.Lock()
	defer x.c.net.Unlock()
	for _, d := range x.c.daemons {
		if d.node != nil && d.node.DataStatus().Commits {
			state := d.server.State()
			o = state.DiskLog(diskSpace, diskName).Overview(state.Epoch(), 0, advice.Operator)
		}
	}
	return o
}

// checkTold demands a finding if the loss of a minority of the present members could lose the base.
func (x *rosterTrial) checkTold() {
	time.Sleep(noticeTime)
	o := x.overview()
	x.locked(func() {
		holders := 0
		for _, m := range x.present {
			if disklog.ParseMark(m.volume.synced.mark).Index >= o.Trimmed {
				holders++
			}
		}
		if o.State == "" || holders > (len(x.present)-1)/2 {
			return
		}
		x.seen["told"]++
		if len(o.Findings) == 0 {
			x.violate("TOLD", "%d of %d members have synced the base, but: %v", holders, len(x.present), &o)
		}
	})
}

// loseMinority lets a minority of the members write alone, and then destroys their stores and one voter.
func (x *rosterTrial) loseMinority() {
	x.note("the end, with %q", x.names)
	x.awaitTrims("LIVE", 0)
	m := x.shuffle()
	lost := (len(m) - 1) / 2
	for _, other := range m[lost:] {
		x.kill(other, true)
	}
	time.Sleep(3 * time.Second)
	for _, victim := range m[:lost] {
		x.kill(victim, true)
		x.moveAside(victim)
	}
	x.wipeDaemon(&diskMember{daemon: m[0].daemon, name: m[0].daemon.Name})
}

// oust removes a stopped member as an operator does.
func (x *rosterTrial) oust(m *diskMember) {
	x.note("remove %s", m.name)
	x.locked(func() { x.isOusted[m.name] = true })
	err := x.operate(func(ctx context.Context, s *replicated.Space) error {
		return s.RemoveStore(ctx, diskName, m.name)
	})
	x.require(err == nil, "LIVE", "%v", err)
	x.count("removal")
}
