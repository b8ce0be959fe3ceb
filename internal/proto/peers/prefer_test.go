// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestPreferredRing") }

// matrixOf returns a table that knows some daemons with equal lists, and the set of all. Each is in a ring of its
// own.
func matrixOf(daemons int, voters []int, isUsed bool, hears func(i, k int) bool) (m *Table, all Set) {
	m = &Table{byName: map[string]Set{}}
	for i := range daemons {
		r := &Row{ID: evs.ProcID{Name: fmt.Sprint("d", i)}, Slot: i, Ring: evs.RingID{Seq: uint64(i)}}
		r.Lists = packet.NewLists(8, isUsed)
		for k := range daemons {
			if i == k || hears(i, k) {
				r.Heard.Add(k)
			}
		}
		m.Rows = append(m.Rows, r)
		m.Order = append(m.Order, i)
		m.cfg.Listed = append(m.cfg.Listed, r.ID.Name)
		m.addName(r)
		all.Add(i)
	}
	for _, i := range voters {
		m.DataVoters = append(m.DataVoters, m.Rows[i].ID.Name)
	}
	return m, all
}

func firstClique(m *Table, cand Set) Set { return slices.Collect(m.cliques(cand))[0] }

// The first ring is the best one of all sets of daemons: by rank, then a standing one, then by the order of the file.
func TestPreferredRing(t *testing.T) {
	for seed := range testseed.Of(t, 500, 20_000) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		daemons := 2 + rnd.IntN(8)
		voters := rnd.Perm(daemons)[:1+rnd.IntN(min(daemons, 7))]
		isUsed := rnd.IntN(2) == 0
		gaps := 3 + rnd.IntN(10)
		m, all := matrixOf(daemons, voters, isUsed, func(_, _ int) bool { return rnd.IntN(gaps) > 0 })
		standing := Set{rnd.Uint64N(1 << daemons)}
		var voterBits uint64
		for i, r := range m.Rows {
			if standing.Has(i) {
				r.Ring.Seq = 100
			}
			if slices.Contains(voters, i) {
				voterBits |= 1 << i
			}
		}
		worth := func(c Set) int {
			ofVoters := 2*bits.OnesCount64(c[0]&voterBits) > len(voters)
			ofListed := 2*c.Len() > daemons
			switch {
			case !m.IsClique(c):
				return -1
			case ofVoters && ofListed:
				return 3
			case ofVoters && isUsed:
				return 2
			case ofListed:
				return 1
			}
			return 0
		}
		var want Set
		for members := range uint64(1) << daemons {
			c := Set{members}
			isEarlier := bits.Reverse64(members) > bits.Reverse64(want[0])
			if worth(c) > worth(want) || (worth(c) == worth(want) && isEarlier) {
				want = c
			}
		}
		rings := []Set{standing}
		for i := range daemons {
			if !standing.Has(i) {
				rings = append(rings, Set{1 << i})
			}
		}
		for _, ring := range rings {
			if worth(want) > 0 && worth(ring) == worth(want) {
				want = m.Extend(ring, all)
			}
		}
		got := firstClique(m, all)
		if got != want {
			t.Fatalf("LIVE-15: the first ring is %b, want %b", got[0], want[0])
		}
	}
}

// Among many daemons with many cuts, the search still finds the majority of the voters.
func TestSearchIsExactForVoters(t *testing.T) {
	for seed := range testseed.Of(t, 20, 1000) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		voters := []int{57, 58, 59, 60, 61, 62, 63}
		var majority Set
		for _, i := range rnd.Perm(len(voters))[:4] {
			majority.Add(voters[i])
		}
		m, all := matrixOf(64, voters, true, func(i, k int) bool {
			return (majority.Has(i) && majority.Has(k)) || rnd.IntN(10) > 0
		})
		if !m.quorumOf(m.DataVoters).isIn(firstClique(m, all)) {
			t.Errorf("seed %d: LIVE-15: the first ring has no majority of the voters", seed)
		}
	}
}

// The daemons of a chain reach only their neighbors, and have different lists of voters.
func TestNewestListIsPreferred(t *testing.T) {
	type list struct {
		voters  Set
		version packet.ListVersion
	}
	old := list{Set{0b00111}, packet.ListVersion{Epoch: 1, Term: 5, Since: 1}}
	present := list{Set{0b11100}, packet.ListVersion{Epoch: 1, Term: 7, Since: 3}}
	abandoned := list{Set{0b00011}, packet.ListVersion{Epoch: 1, Term: 6, Since: 9}}
	single := list{Set{0b00010}, packet.ListVersion{Epoch: 2, Term: 9, Since: 1}}
	for name, row := range map[string]struct {
		lists [5]list
		want  Set
	}{
		"old lists":                 {[5]list{old, old, old, present, present}, Set{0b01100}},
		"one daemon has the list":   {[5]list{old, old, old, old, present}, Set{0b11000}},
		"an uncommitted change":     {[5]list{abandoned, old, old, present, present}, Set{0b01100}},
		"newer data with one voter": {[5]list{{}, single, present, present, {}}, Set{0b01100}},
		"its holder has no quorum":  {[5]list{present, old, old, old, {}}, Set{0b00011}},
	} {
		m, all := matrixOf(5, nil, true, func(i, k int) bool { return i-k == 1 || k-i == 1 })
		for i, l := range row.lists {
			m.Rows[i].Lists = packet.NewLists(uint32(l.voters[0])<<2, true)
			m.Rows[i].Quorum = QuorumView{
				IsKnown: true, Version: l.version, Count: uint8(l.voters.Len()), Voters: l.voters,
			}
		}
		m.DataVoters = m.NamesOf(row.lists[0].voters)
		if got := firstClique(m, all); got != row.want {
			t.Errorf("%s: LIVE-15: the first ring is %b, want %b", name, got[0], row.want[0])
		}
	}
}

// The first daemon reaches only the second one. With other lists and unknown voters, the order of the file decides.
func TestPreferenceNeedsEqualLists(t *testing.T) {
	for lists, want := range map[packet.Lists]Set{
		packet.NewLists(8, false): {0b1110}, packet.NewLists(16, true): {0b0011}, 0: {0b0011},
	} {
		m, all := matrixOf(4, []int{0, 1, 2, 3}, true, func(i, k int) bool { return min(i, k) > 0 || i+k == 1 })
		m.Rows[3].Lists = lists
		got := firstClique(m, all)
		if got != want {
			t.Errorf("LIVE-15: with the lists %d, the first ring is %b", lists, got[0])
		}
	}
}

// If each of 128 daemons has a cut link, no clique is a majority. The bound shows that without a search.
func TestBoundSparesSearch(t *testing.T) {
	for cuts, want := range map[int]bool{63: true, 64: false} {
		m, all := matrixOf(128, nil, false, func(i, k int) bool { return i != k+64 || k >= cuts })
		s := cliqueSearch{mutual: m.Mutual(all)}
		if got := s.mayReach(m.listedQuorum(), all); got != want || m.HaveMajority(all) != want {
			t.Errorf("with %d cuts, the bound says %v, and the search %v", cuts, got, m.HaveMajority(all))
		}
	}
}

// The quorums follow restarts, reused slots and a new file.
func TestQuorumsFollowRows(t *testing.T) {
	cfg := Config{Me: evs.ProcID{Name: "a", Inc: 1}, Listed: []string{"a", "b"}}
	m := New(cfg, 0)
	m.SetDataVoters([]string{"b"}, false)
	add := func(name string, inc evs.Incarnation) {
		m.Add(0, m.NextSlot(0, Set{}), evs.ProcID{Name: name, Inc: inc})
	}
	expect := func(after string, listed, voters Set) {
		t.Helper()
		if got := m.listedQuorum().of; got != listed || m.VoterSlots() != voters {
			t.Errorf("after %s, the listed slots are %b, and the voters %b", after, got[0], m.VoterSlots()[0])
		}
	}
	add("b", 2)
	add("b", 3)
	expect("a restart", Set{0b111}, Set{0b110})
	m.Remove(1)
	add("c", 4)
	expect("the reuse of a slot", Set{0b101}, Set{0b100})
	cfg.Listed = []string{"b", "c"}
	m.Reconfigure(cfg)
	expect("a new file", Set{0b110}, Set{0b100})
}
