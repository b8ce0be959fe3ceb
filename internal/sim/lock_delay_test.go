// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// A contest is a schedule in which programs want one lock while the network's delay changes. Each holder keeps the lock
// until a fault strands it. No other program may get the lock while the stranded one counts on its lease (DATA-8).
type contest struct {
	*recoveryRun
	delays   *delays
	programs []*locker
	counts   *contestCounts
}

// contestCounts count the stranded holders: all, those with a long lease, and those of a released daemon.
type contestCounts struct{ stranded, long, released atomic.Int64 }

// turnTime is how long a schedule waits for the next holder. It covers a new ring and a wait for the longest lease.
const turnTime = time.Minute

func newContest(seed uint64, counts *contestCounts) *contest {
	w := newWorld(seed)
	r := rand.New(rand.NewPCG(seed, 0x10cd))
	n := []int{3, 3, 3, 4, 5, 7}[r.IntN(6)]
	w.rollCall = rollCalls[seed%3]
	w.ring = ringDefaults(250 * time.Millisecond)
	w.net = newNetwork(n, Quality{Delay: 50 * time.Microsecond, Jitter: 50 * time.Microsecond, Loss: 0.001})
	w.isDemo = true
	w.forgetful = true
	w.unchecked = seed%16 != 0 // the invariants take most of the time
	w.dataLog = 2000 + r.IntN(4000)
	c := &contest{recoveryRun: &recoveryRun{w: w, rnd: r}, delays: w.addDelays(), counts: counts}
	for i := range n {
		h := w.addHost("d"+strconv.Itoa(i), true)
		h.data.durable = true
		h.rate = r.Int64N(101)
	}
	w.voters = namesOf(w.hosts[:3])
	return c
}

func (c *contest) pass(most time.Duration) { c.w.runUntil(c.w.now + c.between(0, most)) }

// addProgram starts a program at a daemon. Some programs ask for a short lease.
func (c *contest) addProgram(h *host) {
	p := c.startLocker(h, c.judge)
	p.rate = c.rnd.Int64N(101)
	p.terms.LeaseMillis = []uint32{0, 0, 1000, 2000}[c.rnd.IntN(4)]
	c.programs = append(c.programs, p)
}

func (c *contest) judge(p *locker) {
	for _, other := range c.programs {
		if other != p && other.holds() {
			c.w.fail("DATA-8", "%s gets the lock, while %s holds it for another %v",
				p.name, other.name, other.until-other.clock())
		}
	}
}

// runWhile runs the world while a condition holds, but at most for a time.
func (c *contest) runWhile(most time.Duration, holds func() bool) {
	for end := c.w.now + most; c.w.failure == nil && c.w.now < end && holds(); {
		c.w.runUntil(c.w.now + 20*time.Millisecond)
	}
}

// awaitHolder returns a connected program that holds the lock, or nil after a time.
func (c *contest) awaitHolder(most time.Duration) (holder *locker) {
	c.runWhile(most, func() bool {
		i := slices.IndexFunc(c.programs, func(p *locker) bool { return !p.c.retired && p.holds() })
		if i >= 0 {
			holder = c.programs[i]
		}
		return holder == nil
	})
	return holder
}

// strand cuts the holder off from its daemon, and returns it. It returns nil if the delays permit no holder.
func (c *contest) strand() *locker {
	p := c.awaitHolder(turnTime / 2)
	if p == nil {
		return nil
	}
	until := p.until
	c.runWhile(c.between(0, 5*time.Second), func() bool { return p.until == until }) // a new lease lasts longest
	p.retire()
	c.counts.stranded.Add(1)
	if p.until > p.clock()+update.MinLease {
		c.counts.long.Add(1)
	}
	if c.w.hosts[p.c.host].isReleased {
		c.counts.released.Add(1)
	}
	return p
}

// loseHolder strands a holder while the daemons' estimates rise, fall and differ.
func (c *contest) loseHolder() {
	w := c.w
	w.planDelays(15*time.Second, 3)
	c.delays = w.net.delays
	for range 3 {
		c.addProgram(c.anyOf(w.hosts))
	}
	c.awaitHolder(turnTime / 2)
	w.injectDelay(c.anyOf(w.hosts))
	if c.rnd.IntN(3) == 0 {
		c.delays.separate(c.between(0, farthestRoute))
	}
	c.pass(5 * time.Second)
	p := c.strand()
	if p != nil {
		c.hit(w.hosts[p.c.host])
		c.runWhile(turnTime, p.holds)
		w.net.heal(w.now)
	}
}

// hit may add a fault of the stranded holder's daemon. It may also end the delays. The daemons that restart then have
// no estimate, and want a short lease.
func (c *contest) hit(owner *host) {
	w := c.w
	switch c.rnd.IntN(4) {
	case 0:
		c.cutOff(owner)
	case 1:
		w.pauseFor(owner, c.between(0, 20*time.Second))
	case 2:
		w.restart(owner, c.between(0, 5*time.Second))
	}
	if c.rnd.IntN(2) == 0 {
		w.endDelays()
		c.restartSome()
	}
}

// recoverBesideAbsent lets the lease grow while one voter is cut off. Then the other daemons end, and an operator
// chooses the copy of that voter.
func (c *contest) recoverBesideAbsent() {
	w := c.w
	i := slices.IndexFunc(w.hosts[:len(w.voters)], func(h *host) bool { return !h.isReleased })
	if i < 0 || !c.await("DATA-1", "the data does not begin", healTime, func() bool { return isComplete(w.hosts...) }) {
		return
	}
	survivor := w.hosts[i]
	others := slices.Delete(slices.Clone(w.hosts), i, i+1)
	c.cutOff(survivor)
	c.delays.separate(c.between(0, farthestRoute))
	if c.rnd.IntN(3) == 0 { // the quorum needs this daemon, however late it is
		c.delays.up[others[0].i] = link{delay: c.between(0, mostLateness), until: time.Hour}
	}
	c.addProgram(c.anyOf(others))
	c.awaitHolder(2 * turnTime)
	c.pass(5 * time.Second)
	c.strand()
	for _, h := range others {
		h.crash()
	}
	c.addProgram(survivor)
	if !c.recoverAlone(survivor, []string{"", survivor.name}[c.rnd.IntN(2)]) {
		return
	}
	if c.rnd.IntN(2) == 0 {
		c.pass(time.Second)
		w.restart(survivor, time.Millisecond)
	}
}

// bootstrapAgain wipes all disks of a distant cluster.
func (c *contest) bootstrapAgain() {
	w := c.w
	c.delays.changeRoutes()
	c.addProgram(c.anyOf(w.hosts))
	if c.strand() == nil {
		return
	}
	for _, h := range w.hosts {
		h.crash()
		h.swapVolume(nil)
		h.start()
	}
	c.addProgram(c.anyOf(w.hosts))
}

func isStranded(p *locker) bool { return p.c.retired && p.holds() }

// play runs an episode, until the stranded leases are over. Then the delays end, and a program must get the lock.
func (c *contest) play(episode func()) {
	w := c.w
	for _, h := range w.hosts {
		h.start()
	}
	episode()
	c.runWhile(turnTime, func() bool { return slices.ContainsFunc(c.programs, isStranded) })
	w.over = true
	w.endDelays()
	if len(c.programs) > 0 && len(w.live) == 0 && c.awaitHolder(turnTime) == nil {
		w.complain("LIVE", "no program gets the lock after the delays:%s", c.describe())
	}
}

// run plays an episode, and returns the first violation.
func (c *contest) run(episode func()) (bad string) {
	c.w.guard(func() { c.play(episode) })
	switch {
	case c.w.failure != nil:
		return c.w.failure.String()
	case len(c.w.live) > 0:
		return c.w.live[0].String()
	}
	return ""
}

// TestLockDelays demands one holder while the lease follows the network's delay.
func TestLockDelays(t *testing.T) {
	var n contestCounts
	few := testlong.Size[uint64](t, 2, 10)
	testseed.Each(t, few, 200, func(seed uint64) string {
		c := newContest(seed, &n)
		episodes := [...]func(){c.loseHolder, c.loseHolder, c.loseHolder, c.recoverBesideAbsent, c.bootstrapAgain}
		return c.run(episodes[seed%uint64(len(episodes))])
	})
	t.Logf("%d holders were stranded, %d with more than %v of their lease, %d at a released daemon",
		n.stranded.Load(), n.long.Load(), update.MinLease, n.released.Load())
	lacksReleased := hasRelease() && n.released.Load() == 0
	if testseed.Several() && (n.long.Load() == 0 || lacksReleased) {
		t.Error("too few")
	}
}

// DATA-8: a recovery that leaves no vacant seat still waits for the absent voters' lease after a restart.
func TestLockWaitOfLoneRecovery(t *testing.T) {
	var n contestCounts
	c := newContest(1, &n)
	w := c.w
	survivor := w.hosts[0]
	episode := func() {
		w.runUntil(w.now + 20*time.Second)
		c.cutOff(survivor)
		c.delays.separate(600 * time.Millisecond)
		w.runUntil(w.now + 30*time.Second)
		c.addProgram(w.hosts[2])
		c.strand()
		for _, h := range w.hosts {
			h.crash()
		}
		w.voters = w.voters[:1]
		survivor.start()
		c.addProgram(survivor)
		w.runUntil(w.now + time.Second)
		if !c.recover(survivor, survivor.name) {
			t.Error("the daemon refuses the recovery")
		}
		w.runUntil(w.now + 100*time.Millisecond)
		w.restart(survivor, time.Millisecond)
	}
	w.guard(func() { c.play(episode) })
	if w.failure != nil || n.long.Load() == 0 {
		t.Errorf("%v; %d holders had a long lease", w.failure, n.long.Load())
	}
}

// DATA-8: new data waits for the wide leases that a group between sites has caused, although the group is gone. It also
// waits for the lease of an absent daemon without a vote.
func TestLockWaitAfterGroups(t *testing.T) {
	var n contestCounts
	testseed.Each(t, 6, 150, func(seed uint64) string {
		c := newContest(seed, &n)
		return c.run(func() { c.replaceDataOfSites(seed) })
	})
	if testseed.Several() && n.long.Load() == 0 {
		t.Error("no holder had a long lease")
	}
}

// replaceDataOfSites strands a holder beside a group. Then all daemons bootstrap or recover, or all but a distant one.
func (c *contest) replaceDataOfSites(seed uint64) {
	w := c.w
	c.delays.separate(c.between(8*time.Millisecond, 40*time.Millisecond))
	last := w.hosts[len(w.hosts)-1]
	w.groups = []string{"g"}
	member := w.addClient("member", c.anyOf(w.hosts).i)
	member.dialLater(time.Second)
	c.addProgram(last)
	c.programs[0].terms.LeaseMillis = 0
	c.awaitHolder(turnTime)
	w.runUntil(w.now + 2*time.Second) // the member connects
	member.join(0)
	w.runUntil(w.now + 5*time.Second)
	c.strand()
	member.retired = true
	member.hang(true)
	if seed%3 == 0 && len(w.hosts) > len(w.voters) {
		c.bootstrapWithout(last, mentions[seed/3%uint64(len(mentions))])
		return
	}
	if c.beginNewData(seed%3 == 1) {
		w.runUntil(w.now + time.Duration(seed/3%2)*4*time.Second) // no client reminds the daemons of the wait
		c.addProgram(w.hosts[0])
	}
}

// A mention adds a daemon to a configuration that has only the addresses of the other daemons.
type mention func(cfg *node.Config, h *host)

var mentions = [...]mention{byHostName, byAddress, byFile, nil}

func byHostName(cfg *node.Config, h *host) { cfg.Unresolved = []string{h.name + ".example"} }

func byAddress(cfg *node.Config, h *host) { cfg.Peers = append(cfg.Peers, virtual.Address(h.i)) }

func byFile(cfg *node.Config, h *host) {
	byAddress(cfg, h)
	for _, other := range h.w.hosts {
		cfg.Listed = append(cfg.Listed, other.name)
	}
}

// bootstrapWithout replaces the disks of all daemons but one, and asks for the lock. One voter mentions the absent
// daemon, and others may. Without a mention, DATA-8 excepts its lease, so the next program comes after that lease.
func (c *contest) bootstrapWithout(absent *host, add mention) {
	w := c.w
	c.cutOff(absent)
	w.endDelays()
	informed := c.anyOf(w.hosts[:len(w.voters)])
	for _, h := range w.hosts {
		h.crash()
		if h == absent {
			continue
		}
		knows := add != nil && (h == informed || c.rnd.IntN(2) == 0)
		h.adjust = func(cfg *node.Config) {
			cfg.Peers = slices.Delete(cfg.Peers, absent.i, absent.i+1)
			if knows {
				add(cfg, absent)
			}
		}
		h.swapVolume(nil)
		h.start()
	}
	if add == nil {
		c.runWhile(turnTime, c.programs[0].holds)
	}
	c.addProgram(w.hosts[0])
}
