// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
	"evensong/internal/testing/testmutant"
)

const (
	ms            = time.Millisecond
	probeInterval = 200 * ms
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestGapCountsFromReturn") }

// A fixture plays the membership and the network for one detector. Its daemons are members that all hear each other.
type fixture struct {
	*Detector
	now   time.Duration
	phase Phase
	rows  []*peers.Row
	slots peers.SlotMap
	paths []fakePath // by slot
}

// A fakePath says how the probes of a peer arrive.
type fakePath struct {
	trip      time.Duration
	lost      uint64 // packets before each one that arrives
	isCut     bool
	condition packet.Condition
	level     uint8 // of the overload that the peer announces
}

// newFixture returns a detector with the default timers, after two seconds of probes with a round trip.
func newFixture(daemons int, trip time.Duration) *fixture {
	f := &fixture{now: time.Minute, phase: PhaseOperational}
	idOf := func(s int) evs.ProcID { return evs.ProcID{Name: fmt.Sprintf("d%02d", s), Inc: evs.Incarnation(s + 1)} }
	table := peers.New(peers.Config{Me: idOf(0)}, f.now)
	f.Detector = New(Config{
		Me: idOf(0), Daemons: daemons,
		TokenTimeout: 250 * ms, ConsensusTimeout: 100 * ms, CommitTimeout: 100 * ms, RecoverTimeout: 10 * time.Second,
		ReachTimeout: time.Second, JoinInterval: 250 * ms / 12, ProbeInterval: probeInterval, StartHold: 250 * ms,
	}, table, func() View { return View{f.phase, table.Members} })
	for s := range daemons {
		if s > 0 {
			table.Add(f.now, table.NextSlot(f.now, peers.Set{}), idOf(s))
		}
		table.Members.Add(s)
		f.paths = append(f.paths, fakePath{trip: trip})
	}
	f.rows, f.slots = table.Rows, peers.NewSlotMap(table.Order)
	for s, r := range f.rows {
		r.Addr, r.Answered = netip.AddrPortFrom(netip.IPv6Loopback(), uint16(s+1)), true
		r.Heard, r.Level = table.Members, evs.LowestLevel
		r.Lists = f.rows[0].Lists
		f.Track(r)
	}
	f.Update(f.now)
	f.pass(2 * time.Second)
	return f
}

// pass runs rounds of probes for some time.
func (f *fixture) pass(d time.Duration) {
	for range d / probeInterval {
		f.now += probeInterval
		f.rows[0].RowAt = f.now
		for _, r := range f.rows[1:] {
			if !f.paths[r.Slot].isCut {
				f.receive(r)
			}
		}
		survey, _ := f.SurveyLinks(f.now)
		f.VetoLinks(survey)
		f.CountLiving(f.now)
		f.Update(f.now)
		f.ObserveSent(f.now)
	}
}

// receive takes a probe of r, in the order of membership/join.go.
func (f *fixture) receive(r *peers.Row) {
	path := f.paths[r.Slot]
	r.Version += 1 + path.lost
	f.ObserveVersion(f.now, r, r.Version, len(f.rows))
	f.ObservePacket(r)
	r.DirectVersion, r.RowAt = r.Version, f.now
	r.HeardAt, r.SpokeAt = f.now, f.now
	j := packet.Join{
		Level: evs.LowestLevel, IsTimed: true, Condition: path.condition,
		TokenTimeout: f.timeoutMillis(path.level), ProbeInterval: millis(probeInterval),
		Timing: packet.Timing{Echoes: []packet.Echo{{Stamp: packet.StampOf(f.now - path.trip)}}},
	}
	f.ObserveTiming(f.now, r, &j.Timing, &f.slots)
	f.ObserveCondition(f.now, r, &j)
}

// vetoed returns the slots of the vetoed peers, as text.
func (f *fixture) vetoed() string {
	var slots []int
	for s, r := range f.rows {
		if f.Vetoes(r) {
			slots = append(slots, s)
		}
	}
	return fmt.Sprint(slots)
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestSilenceEndsHearing(t *testing.T) {
	limits := map[packet.JoinState]time.Duration{packet.StateOperational: 1200 * ms, packet.StateGather: 150 * ms}
	for state, limit := range limits {
		f := newFixture(3, ms)
		f.rows[1].State = state
		expect(t, "heard at the limit", f.Hears(f.now+limit, f.rows[1]), true)
		expect(t, "heard after the limit", f.Hears(f.now+limit+1, f.rows[1]), false)
	}
}

func TestRefusalsCountUntilTheyAreWrong(t *testing.T) {
	f := newFixture(3, ms)
	for _, want := range []string{"[]", "[]", "[1]"} {
		f.ObserveRefusal(f.rows[1].Addr)
		expect(t, "vetoes after a refusal", f.vetoed(), want)
	}
	f.pass(probeInterval)
	for range RefusalsOfDead {
		f.ObserveRefusal(f.rows[1].Addr)
	}
	expect(t, "vetoes after the daemon has spoken", f.vetoed(), "[]")
}

func TestRollCallVerdictEndsWithPacket(t *testing.T) {
	f := newFixture(3, ms)
	f.ObserveSilence(f.now, f.rows[2])
	expect(t, "vetoes after the verdict", f.vetoed(), "[2]")
	f.pass(probeInterval)
	expect(t, "vetoes after a packet", f.vetoed(), "[]")
	expect(t, "spared the back-off", f.ExplainsAbsence(f.now, f.rows[2]), true)
}

func TestBusyDaemonIsNotAccusable(t *testing.T) {
	f := newFixture(3, ms)
	f.rows[1].Level, f.rows[2].Level = packet.BusyLevel, packet.BusyLevel
	f.ObserveBusy(f.now)
	expect(t, "must announce", f.HasLeftRollCall(f.now), true)
	expect(t, "condition while busy", f.Condition(f.now), packet.CallsRoll|packet.Busy)
	f.rows[2].Level--
	expect(t, "condition beside the previous release", f.Condition(f.now), packet.CallsRoll)
	f.rows[2].Level++
	f.ObserveSent(f.now)
	f.ObserveDelay(f.now, 40*ms)
	expect(t, "must announce a long delay", f.HasLeftRollCall(f.now), true)
	expect(t, "condition after it", f.Condition(f.now), packet.CallsRoll)
	f.pass(8 * time.Second)
	expect(t, "condition afterwards", f.Condition(f.now), packet.CallsRoll|packet.Accusable)
}

func TestLossyLinks(t *testing.T) {
	for lossy, want := range map[int]string{1: "[1]", 4: "[]"} { // loss on all links is this daemon's own
		f := newFixture(5, ms)
		for s := range lossy {
			f.paths[1+s].lost = 3
		}
		f.pass(4 * time.Second)
		expect(t, "vetoes", f.vetoed(), want)
		_, isUnsound := f.SurveyLinks(f.now)
		expect(t, "unsound", isUnsound, lossy == 4)
		clear(f.paths)
		f.pass(4 * time.Second)
		expect(t, "vetoes without loss", f.vetoed(), "[]")
	}
}

func TestMembersOutOfReach(t *testing.T) {
	f := newFixture(3, ms)
	f.rows[1].Heard.Delete(2)
	for _, wait := range []time.Duration{0, time.Second, time.Second + 1} {
		_, _, found := f.OutOfReach(f.now + wait)
		expect(t, fmt.Sprint("out of reach after ", wait), found, wait > time.Second)
	}
}

func TestLateMemberLeavesUnlessNeeded(t *testing.T) {
	f := newFixture(3, ms)
	f.paths[2].trip = 400 * ms
	f.pass(time.Second)
	member, _ := f.LateMember()
	expect(t, "late member", member, f.rows[2])
	expect(t, "vetoes in the ring", f.vetoed(), "[]")
	f.phase = PhaseGather
	expect(t, "vetoes in a gather", f.vetoed(), "[2]")
	f.paths[1].isCut = true
	f.pass(2 * time.Second)
	expect(t, "vetoes without another majority", f.vetoed(), "[]")
}

func TestReusedSlotInheritsNoVerdict(t *testing.T) {
	f := newFixture(3, ms)
	f.phase = PhaseGather
	f.paths[2] = fakePath{trip: 400 * ms, lost: 3}
	f.pass(4 * time.Second)
	expect(t, "vetoes", f.vetoed(), "[2]")
	evicted := f.rows[2]
	f.table.Remove(2)
	f.Forget(2)
	next := f.table.Add(f.now, 2, evs.ProcID{Name: "next", Inc: 9})
	f.Track(next)
	f.receive(evicted) // a packet can evict its own sender
	expect(t, "vetoes of the next daemon", f.Vetoes(next), false)
	expect(t, "it has a round trip", f.RoundTrip(next.ID).Known(), false)
}

func TestTimersFollowSizeAndDistance(t *testing.T) {
	for _, row := range []struct {
		daemons             int
		trip, token, gather time.Duration
	}{
		{3, ms, 250 * ms, 100 * ms},
		{32, ms, 250 * ms, 200 * ms},
		{64, ms, 500 * ms, 800 * ms},
		{3, 80 * ms, (125 + 4*90) * ms, (50 + 3*90) * ms}, // the allowance is 90 ms
	} {
		f := newFixture(row.daemons, row.trip)
		expect(t, "token timeout", f.TokenTimeout().Round(ms), row.token)
		expect(t, "consensus timeout", f.Timers().Gather.Round(ms), row.gather)
	}
}

// The round trips of a large local cluster include the time to send each probe to all daemons.
func TestWideTimersNeedDistanceBeyondFanOut(t *testing.T) {
	for _, row := range []struct {
		daemons   int
		trip      time.Duration
		isDistant bool
	}{
		{3, 4 * ms, false}, {3, 6 * ms, true}, {16, 6 * ms, true},
		{32, 9 * ms, false}, {32, 11 * ms, true},
		{64, 19 * ms, false}, {64, 21 * ms, true},
	} {
		f := newFixture(row.daemons, row.trip)
		f.table.GroupsUntil = f.now + time.Hour
		f.pass(5 * time.Second)
		what := fmt.Sprintf("%d daemons at %v", row.daemons, row.trip)
		expect(t, what+": wide timers", f.Timers().base == WideTokenTimeout, row.isDistant)
		expect(t, what+": budget", f.IsDistant(f.rows[1]), row.isDistant)
		// Fewer of these daemons may have had wide timers, and so longer leases.
		expect(t, what+": margin for earlier leases", f.sites.mayBeDistant, true)
	}
}

// Near the threshold, the timers become wide when a few daemons leave, and stay wide when they return.
func TestWideTimersOutlastSmallChanges(t *testing.T) {
	f := newFixture(64, 19*ms)
	f.table.GroupsUntil = f.now + time.Hour
	for _, step := range []struct {
		absent int
		isWide bool
	}{{0, false}, {8, true}, {0, true}} {
		for s := 1; s <= 8; s++ {
			f.paths[s].isCut = s <= step.absent
		}
		f.pass(30 * time.Second)
		expect(t, fmt.Sprint("wide timers with ", step.absent, " absent"), f.Timers().base == WideTokenTimeout, step.isWide)
	}
}

func TestStarvedMinoritySetsNoPace(t *testing.T) {
	f := newFixture(3, ms)
	for s, want := range []time.Duration{250 * ms, 501 * ms} {
		f.paths[1+s] = fakePath{trip: ms, condition: packet.Starved, level: 1}
		f.pass(probeInterval)
		expect(t, "token timeout", f.TokenTimeout(), want)
	}
}

func TestFlappingDaemonStaysOutUntilNeeded(t *testing.T) {
	f := newFixture(3, ms)
	for _, want := range []bool{false, false, true} {
		f.pass(time.Second)
		f.ObserveLateTimer(f.now, 500*ms)
		expect(t, "stays out after a hang", f.ObserveWait(f.now, true) && f.MaybeStayOut(f.now), want)
	}
	expect(t, "hears a peer", f.Hears(f.now, f.rows[1]), false)
	for _, isCut := range []bool{false, true} {
		f.paths[1].isCut = isCut
		wasNeeded := false
		for i := 0; i < 7 && f.StaysOut(); i++ {
			f.pass(probeInterval)
			f.ObserveLateTimer(f.now, 100*ms) // it is never steady
			_, wasNeeded = f.MaybeReturn(f.now)
		}
		expect(t, "stays out", f.StaysOut(), !isCut)
		expect(t, "needed", wasNeeded, isCut)
	}
}

// A starved daemon needs 300 ms to merge, and is accused 100 ms later. It must not repeat that for ever.
func TestGapCountsFromReturn(t *testing.T) {
	f := newFixture(3, ms)
	isUnsound := false
	for range 4 {
		isUnsound = f.ObserveAccusation(f.now)
		f.ObserveInstall(f.now+300*ms, peers.Set{}, 0, 0)
		f.now += 400 * ms
	}
	if !isUnsound {
		t.Error("LIVE-12: the daemon is sound after four accusations")
	}
}

// Beside a daemon with unknown lists, the order of the file decides. A failing daemon then takes one of the sound ones.
func TestOthersApartNeedDaemon(t *testing.T) {
	f := newFixture(5, ms)
	for _, s := range []int{0, 3, 4} {
		f.rows[s].Heard.Delete(1)
		f.rows[1].Heard.Delete(s)
	}
	f.table.Reconfigure(peers.Config{Me: f.cfg.Me, Listed: f.table.NamesOf(f.table.Members)})
	f.rows[4].Lists = 0
	f.rows[1].Condition = packet.Failing
	got := f.describeOthers()
	if !got.Need {
		t.Errorf("LIVE-13: the others are %+v, although their rings have no majority", got)
	}
}

// The timers ignore the round trip to a starved minority, but not while updates need all voters.
func TestAllowanceForNeededVoter(t *testing.T) {
	const trip = 300 * ms
	f := newFixture(3, ms)
	starved := f.rows[1]
	f.table.SetDataVoters(f.table.NamesOf(f.table.Members), false)
	for range 3 {
		f.ObserveSent(f.now)
		f.now += trip
		f.takeSample(f.now, starved, trip, false)
	}
	f.ignored.Add(starved.Slot)
	if got := f.allowanceFor(starved); got >= trip/2 {
		t.Errorf("the timers allow %v for a starved minority", got)
	}
	f.votesNeededUntil = f.now + time.Second
	f.findLate(f.now)
	if got := f.allowanceFor(starved); got < trip {
		t.Errorf("the timers allow %v for a needed voter at %v", got, trip)
	}
}
