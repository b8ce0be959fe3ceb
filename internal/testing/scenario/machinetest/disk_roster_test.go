// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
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
		playRoster(t, seed, seen)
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
	scenario.WantSeen(t, seen, events...)
}

func playRoster(t *testing.T, seed uint64, seen map[string]int) {
	x := &rosterTrial{diskTrial: newDiskTrial(), mayLeave: map[string]bool{}, isOusted: map[string]bool{}}
	x.writers, x.checkLog, x.wanted = mostMembers+2, x.checkRoster, &x.present
	x.play(t, scenario.Config{Seed: seed, Seen: seen, Delay: delayOf(seed, 10*ms)}, func() {
		x.hasLeases, x.isDynamic = x.Rand.IntN(2) == 0, x.Rand.IntN(2) == 0
		x.members = nil
		x.Faults = append(x.Faults, scenario.Fault{Name: "one store loses power", Weight: 5, Strike: func(*rig.Host) {
			x.kill(x.present[x.Rand.IntN(len(x.present))], true)
		}})
		for range 1 + seed%mostMembers {
			x.present = append(x.present, x.install())
		}
		x.announce()
		x.settle()
		for _, e := range episodesOf(x.Scenario, rosterEpisodes) {
			x.Note("episode: %s, with %q", e.name, x.names)
			e.play(x)
			x.settle()
			x.Count(e.name)
		}
		x.loseMinority()
		x.settle()
		x.rest()
	})
}

// install returns a new member with an empty store.
func (x *rosterTrial) install() *diskMember {
	i := len(x.members)
	m := &diskMember{Host: x.Hosts[i%len(x.Hosts)], name: fmt.Sprintf("m%02d", i), volume: x.newVolume()}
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
	x.Locked(func() { x.names = names })
	for _, m := range x.present {
		m.list, m.follows = names, nil
		if x.isDynamic {
			m.follows = x.listMembers
		}
	}
}

func (x *rosterTrial) listMembers(context.Context) ([]string, error) {
	x.Lock()
	defer x.Unlock()
	return x.names, nil
}

// shuffle puts the present members in a random order, and returns a copy.
func (x *rosterTrial) shuffle() []*diskMember {
	x.Rand.Shuffle(len(x.present), func(i, j int) { x.present[i], x.present[j] = x.present[j], x.present[i] })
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
	x.Partition()
	for _, h := range x.Hosts {
		x.StartDaemon(h)
	}
	for _, m := range x.present {
		x.Locked(func() { m.volume.applyTime, m.volume.hangsIn = 0, "" })
		if m.run != nil && !x.isDynamic && !slices.Equal(m.run.list, m.list) {
			x.stop(m)
		}
		x.start(m, false)
	}
	x.heal()
	x.Await("ROSTER", "the roster has the present members", func() bool { return slices.Equal(x.roster, x.names) })
	x.Count(fmt.Sprint(len(x.present), " members"))
}

// rest ends the writes, and stops the present members when they have the whole history.
func (x *rosterTrial) rest() {
	x.awaitQuiet()
	x.stopAll(x.present...)
}

func (x *rosterTrial) awaitQuiet() {
	x.Locked(func() { x.isQuiet = true })
	for length := -1; length != x.visibleNow(); time.Sleep(2 * time.Second) { // a writer may still wait for a trim
		length = x.visibleNow()
		for _, m := range x.present {
			x.Await("KEPT", m.name+" has all operations", func() bool { return m.count() == len(x.history)-1 })
		}
	}
}

// disturb injects a fault that destroys nothing that was synced, or none.
func (x *rosterTrial) disturb() {
	if x.Rand.IntN(4) > 0 {
		x.Strike(scenario.All)
	}
	time.Sleep(x.UpTo(time.Second))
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
		x.Violate("ROSTER", "Copies is %d for the roster %q", base.Copies, r.Names)
	}
	if base.ID != x.id || base.Adopter != 0 {
		return
	}
	holders := x.holders(r.Names, base.Index)
	if base.Index > x.base {
		x.base = base.Index
		x.Count("trim")
		if len(holders) < majority {
			x.Violate("ROSTER", "the log begins at %d, which only %q of %q have synced", base.Index, holders, r.Names)
		}
	}
	for _, name := range r.Names {
		if old == nil || slices.Contains(old, name) {
			continue
		}
		x.Count("entry")
		if !slices.Contains(x.names, name) || len(x.holders([]string{name}, 0)) == 0 {
			x.Violate("ROSTER", "%s enters, although no program lists it, or its store has never been ready", name)
		}
	}
	for _, name := range old {
		if slices.Contains(r.Names, name) || x.isOusted[name] {
			continue
		}
		x.Count("leaving")
		if !x.mayLeave[name] || len(holders) < majority {
			x.Violate("ROSTER", "%s leaves %q, and only %q of the rest have synced the base", name, old, holders)
		}
	}
}

// overview returns the description of the state machine at a daemon with a quorum.
func (x *diskTrial) overview() (o disklog.Overview) {
	for _, h := range x.Hosts {
		commits := false
		h.Ask(func(m *node.Machine, _ time.Duration) { commits = m.DataStatus().Commits })
		if commits {
			state := x.stateAt(h)
			o = state.DiskLog(diskSpace, diskName).Overview(state.Epoch(), 0, advice.Operator)
		}
	}
	return o
}

// checkTold demands a finding if the loss of a minority of the present members could lose the base.
func (x *rosterTrial) checkTold() {
	time.Sleep(noticeTime)
	o := x.overview()
	x.Locked(func() {
		holders := 0
		for _, m := range x.present {
			if disklog.ParseMark(m.volume.synced.mark).Index >= o.Trimmed {
				holders++
			}
		}
		if o.State == "" || holders > (len(x.present)-1)/2 {
			return
		}
		x.Count("told")
		if len(o.Findings) == 0 {
			x.Violate("TOLD", "%d of %d members have synced the base, but: %v", holders, len(x.present), &o)
		}
	})
}

// loseMinority lets a minority of the members write alone, and then destroys their stores and one voter.
func (x *rosterTrial) loseMinority() {
	x.Note("the end, with %q", x.names)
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
	x.Wipe(m[0].Host)
}

// oust removes a stopped member as an operator does.
func (x *rosterTrial) oust(m *diskMember) {
	x.Note("remove %s", m.name)
	x.Locked(func() { x.isOusted[m.name] = true })
	err := x.operate(func(ctx context.Context, s *replicated.Space) error {
		return s.RemoveStore(ctx, diskName, m.name)
	})
	x.Require(err == nil, "LIVE", "%v", err)
	x.Count("removal")
}
