// SPDX-License-Identifier: Apache-2.0

package jointest

import (
	"context"
	"slices"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestNeighbors") }

// meetTime is how long a quorum whose names resolve may need to meet.
const meetTime = 3 * time.Second

// neighbors are two installations that swap addresses under stale DNS. The rules are:
//
//	MERGE    a member with data keeps that of its installation, and shares no ring with other data
//	EXCLUDE  a quorum that runs undisturbed stays in one ring, and no member with data loses its name to another pod
//	EMPTY    an empty member whose join address is right takes the data of its installation
//	MEET     a quorum whose names resolve commits within meetTime, and the other members follow within that time
//	SECOND   no data begins when all first voters lose their volumes beside later members
type neighbors struct {
	*scenario.Scenario
	sites    [2]*site
	families map[uint64]*site
	stray    *pod // an empty member with a stale join address, which may take any data
}

func (n *neighbors) pods() []*pod { return slices.Concat(n.sites[0].pods, n.sites[1].pods) }

// watch checks the rules for some time. The calm pods of a site must stay together if they are a quorum. Otherwise one
// of them may leave the others for a quorum with pods that only it has found so far.
func (n *neighbors) watch(d time.Duration, calm []*pod) {
	count := map[*site]int{}
	for _, p := range calm {
		count[p.site]++
	}
	calm = slices.DeleteFunc(slices.Clone(calm), func(p *pod) bool { return 2*count[p.site] < len(p.pods) })
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		rings, runs, holds := map[*pod]evs.Configuration{}, map[evs.Incarnation]*pod{}, map[*pod]*site{}
		for _, p := range n.pods() {
			p.ask(func(m *node.Machine) {
				if c := m.Configuration(); c != nil {
					rings[p] = *c
				}
				_, isNameless := m.Order().Membership().Nameless()
				// After a crash, a daemon at a new address may wait until its previous incarnation times out.
				isNameless = isNameless && m.Order().Membership().NameHolder() != p.former
				runs[m.Status(0).Me.Inc], holds[p] = p, n.families[uint64(m.Replica().Family())]
				if family := m.Replica().Family(); family != 0 && p != n.stray && holds[p] != p.site {
					n.Violate("MERGE", "%v has the data %v", p, family)
				} else if family != 0 && isNameless && n.stray == nil {
					n.Violate("EXCLUDE", "%v has lost its name", p)
				}
			})
		}
		for p, ring := range rings {
			var with []*pod
			for _, id := range ring.Members {
				q := runs[id.Inc]
				with = append(with, q)
				n.Require(holds[p] == nil || holds[q] == nil || holds[p] == holds[q], "MERGE", "%v is in a ring with %v", p, q)
			}
			for _, q := range calm {
				isApart := slices.Contains(calm, p) && q.site == p.site && !slices.Contains(with, q)
				n.Require(!isApart || ring.ID.Kind != evs.Regular, "EXCLUDE", "%v has excluded %v", p, q)
			}
		}
	}
}

func (n *neighbors) pick(x *site, count int) []*pod {
	pods := slices.Clone(x.pods)
	n.Rand.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
	return pods[:count]
}

// swap lets some pods of the two sites exchange their addresses. DNS follows late, one record after the other. With
// wipes, one of the pods also loses its volume.
func (n *neighbors) swap(wipes bool) {
	count := 1 + n.Rand.IntN(min(len(n.sites[0].pods), len(n.sites[1].pods)))
	moved := slices.Concat(n.pick(n.sites[0], count), n.pick(n.sites[1], count))
	calm := slices.DeleteFunc(n.pods(), func(p *pod) bool { return slices.Contains(moved, p) })
	n.Note("swap %v", moved)
	for _, p := range moved {
		p.stop()
	}
	for i, p := range moved[:count] {
		p.host, moved[count+i].host = moved[count+i].host, p.host
	}
	if wipes {
		n.stray = moved[0]
		n.stray.dir = n.T.TempDir()
		n.Count("stale join address")
	}
	for _, i := range n.Rand.Perm(len(moved)) {
		n.watch(n.UpTo(300*time.Millisecond), calm)
		if p := moved[i]; p != n.stray && n.Rand.IntN(4) == 0 {
			p.start("JOIN=true", "FIRST_VOTERS=") // only the remembered names are left
		} else {
			p.start()
		}
	}
	n.watch(n.UpTo(3*time.Second), calm)
	for _, i := range n.Rand.Perm(len(moved)) {
		n.watch(n.UpTo(300*time.Millisecond), calm)
		moved[i].publish()
	}
	n.Note("DNS is right")
	if wipes {
		n.watch(meetTime, calm)
		n.replaceStray()
		return
	}
	hasQuorum := func(x *site) bool { return slices.ContainsFunc(x.pods, (*pod).commits) }
	n.Require(n.Within(meetTime, func() bool { return hasQuorum(n.sites[0]) && hasQuorum(n.sites[1]) }), "MEET",
		"an installation has no quorum after %v", meetTime)
	for _, x := range n.sites {
		x.await("MEET", meetTime, x.pods...)
	}
	n.watch(time.Second, calm)
}

// replaceStray gives the empty member a new volume again, if it has taken the wrong data.
func (n *neighbors) replaceStray() {
	p := n.stray
	if n.families[p.family()] != p.site {
		n.Count("stray member")
		p.wipe()
		p.start()
	}
	for _, x := range n.sites {
		x.await("MEET", scenario.Patience, x.pods...)
	}
	n.stray = nil
	n.settle()
}

// replace lets a member lose its volume. It gets the address of a pod of the other site, whose DNS stays stale.
func (n *neighbors) replace() {
	p, other := n.pick(n.sites[0], 1)[0], n.pick(n.sites[1], 1)[0]
	calm := slices.DeleteFunc(n.pods(), func(q *pod) bool { return q == p || q == other })
	p.wipe()
	other.stop()
	p.host, other.host = other.host, p.host
	p.publish()
	p.start()
	other.start()
	n.watch(meetTime, calm)
	p.await("EMPTY", meetTime, p)
	other.publish()
	other.await("MEET", meetTime, other)
	n.settle()
}

// settle waits until each voter is complete, so that the next fault loses no data.
func (n *neighbors) settle() {
	for _, p := range n.pods() {
		p.vote()
	}
}

// loseFirstVoters wipes the first voters of five. The operator then recovers, while a later member is away.
func (n *neighbors) loseFirstVoters(x *site) {
	first, later := x.pods[:3], x.pods[3:]
	for _, p := range first {
		p.wipe()
	}
	for _, p := range later {
		p.stop()
		p.start() // the others have no address of these two
	}
	if n.Rand.IntN(2) == 0 {
		x.hide("kv-3", "kv-4") // only their calls show that they exist
	}
	for _, p := range first {
		p.start()
	}
	hasData := func(p *pod) bool { return p.family() != 0 }
	n.Require(!n.Within(3*node.SearchTime, func() bool { return slices.ContainsFunc(first, hasData) }), "SECOND",
		"the first voters have begun new data")
	x.hide()
	later[1].move()
	time.Sleep(meetTime)
	later[0].must(later[0].call(func(ctx context.Context) error {
		return later[0].daemon.Control().AwaitRecovery(ctx, advice.Operator, api.Recovery{From: "kv-3"})
	}))
	n.families[later[0].family()] = x
	later[1].start()
	x.await("MEET", meetTime, x.pods...)
	n.Count("recovery")
}

// TestNeighbors checks the rules of neighbors. In half of the seeds, even the host names are equal.
func TestNeighbors(t *testing.T) {
	testlong.Test(t, "a long simulation")
	seen := map[string]int{}
	for seed := range testseed.Of(t, 12, 500) {
		cfg := scenario.Config{Seed: seed, Seen: seen, Delay: []time.Duration{1, 1, 5, 20, 1}[seed%5] * time.Millisecond}
		scenario.Run(t, cfg, func(s *scenario.Scenario) {
			transport := []int{udp, tcp, tunnel}[seed/2%3]
			x, y := newSite(s, "x", "x", transport), newSite(s, "y", []string{"x", "y"}[seed%2], transport)
			x.found(3 + 2*s.Rand.IntN(2))
			y.found(3)
			n := &neighbors{Scenario: s, sites: [2]*site{x, y}}
			n.families = map[uint64]*site{x.pods[0].family(): x, y.pods[0].family(): y}
			for range 3 {
				if s.Rand.IntN(4) == 0 {
					n.replace()
				} else {
					n.swap(s.Rand.IntN(4) == 0)
				}
			}
			if len(x.pods) == 5 {
				n.loseFirstVoters(x)
			}
			for _, p := range n.pods() {
				s.Require(p.claim() == p.label, "MERGE", "%v has the entries of the other installation", p)
			}
		})
	}
	if testseed.Several() {
		scenario.WantSeen(t, seen, "stale join address", "recovery")
	}
	t.Log(seen)
}
