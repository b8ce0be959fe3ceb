// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
)

// withNeighbors runs a test on two working clusters with equal names and different data: daemons 0 to 2, and 3 to 5.
// The first cluster must not notice the test, and the second must be complete at its end.
func withNeighbors(t *testing.T, test func(s *site)) {
	t.Helper()
	live := setting{peers: "012", voters: "012", family: 2, seated: "012"}
	trial := setting{peers: "345", voters: "012", family: 4, seated: "012"}
	eachSite(t, []setting{live, live, live, trial, trial, trial}, func(s *site) {
		s.Loss = 0 // it would change the rings, too
		s.twinOf = map[int]int{3: 0, 4: 1, 5: 2}
		s.judge = tellStanding
		s.run(s.Rand.Perm(6)...)
		s.meet([]int{0, 1, 2}, []int{3, 4, 5})
		s.Pass(time.Second)
		began := s.Now
		test(s)
		s.meet([]int{0, 1, 2}, []int{3, 4, 5})
		met := s.Now
		s.Pass(5 * time.Second)
		s.calm(began, "NAMES: the other cluster", 0, 1, 2)
		s.calm(met+time.Second, "NAMES: the own cluster", 3, 4, 5)
	})
}

// Stale DNS gives a restarting daemon an address of the other cluster, where a daemon has its name.
func TestRestartBesideEqualNames(t *testing.T) {
	withNeighbors(t, func(s *site) {
		s.settings[4].peers = "0345"
		s.run(4)
	})
}

func TestEmptyRestartBesideEqualNames(t *testing.T) {
	withNeighbors(t, func(s *site) {
		s.settings[4] = setting{peers: "0345", voters: "012"}
		s.run(4)
		s.meet([]int{3, 4, 5})
		s.settings[4].family, s.settings[4].seated = 4, "012"
		s.tellData(4)
	})
}

// A member with a later ring, and so with a higher standing, gets the address of its namesake.
func TestMemberFindsEqualName(t *testing.T) {
	withNeighbors(t, func(s *site) {
		s.run(4)
		s.meet([]int{3, 4, 5})
		s.settings[3].peers = "012345"
		s.reload(3)
		s.Pass(3 * time.Second)
	})
}

// A daemon of the other cluster is admitted while its namesake is down. It does not keep the name from that one.
func TestReturnAfterEqualNameWasAdmitted(t *testing.T) {
	withNeighbors(t, func(s *site) {
		s.stop(4)
		s.meet([]int{3, 5})
		s.settings[1].peers = "01235"
		s.reload(1)
		s.Pass(3 * time.Second)
		s.run(4)
	})
}

// A recovery, or a new bootstrap, begins another family. A replaced daemon that returns with the old data must wait.
func TestReplacedDaemonWithOldDataWaits(t *testing.T) {
	for _, family := range []uint64{5, 6} {
		present := setting{peers: "012", voters: "012", family: family, seated: "012"}
		old := setting{peers: "012", voters: "012", family: 2, seated: "012"}
		eachSite(t, []setting{present, present, present, old}, func(s *site) {
			s.Loss = 0
			s.twinOf = map[int]int{3: 0}
			s.run(0, 1, 2)
			s.meet([]int{0, 1, 2})
			s.Pass(time.Second)
			began := s.Now
			s.run(3)
			s.Pass(5 * time.Second)
			if _, waits := s.nodes[3].m.Nameless(); !waits || s.installsSince(3, began) > 0 {
				s.t.Error("NAMES: the replaced daemon runs alone")
			}
			s.calm(began, "NAMES: the cluster", 0, 1, 2)
		})
	}
}

// The verdict on an admitted daemon changes when its namesake becomes a member, even if no roster comes.
func TestAdmissionEndsWithoutRoster(t *testing.T) {
	live := setting{peers: "012", voters: "012", family: 2, seated: "012"}
	trial := setting{peers: "345", voters: "012", family: 4, seated: "012"}
	s := newSite(t, 1, []setting{live, live, live, trial, trial, trial})
	s.settings[1].peers = "01235"
	s.twinOf = map[int]int{3: 0, 4: 1, 5: 2}
	s.run(0, 2, 3, 5)
	s.meet([]int{0, 2}, []int{3, 5})
	s.run(1)
	s.Pass(time.Second)
	join := &packet.Join{Level: evs.LowestLevel, Procs: []packet.ProcInfo{{ID: s.nodes[1].id}}}
	passes := func() (ok bool) {
		d := s.nodes[3]
		d.input(func(now time.Duration, fx *Effects) {
			ok = d.m.gate.Passes(now, virtual.Address(1), true, join, d.m.hostFor(fx))
		})
		return ok
	}
	s.stop(1)
	if !passes() {
		t.Fatal("the daemon is not admitted while its name is free")
	}
	s.run(4)
	s.meet([]int{3, 4, 5})
	if passes() {
		t.Error("NAMES: a daemon with other data and the name of a member passes")
	}
}

// A clone has taken a name, and the cluster has bootstrapped again. The daemon at the listed address still gets its
// name back. If only its own file lists that address, it stays out, because it may belong to another cluster.
func TestListedDaemonWithOtherDataReturns(t *testing.T) {
	for listed, members := range map[string][]int{"123": {1, 2, 3}, "012": {0, 1, 2}} {
		present := setting{peers: listed, voters: "012", family: 6, seated: "012"}
		old := setting{peers: "123", voters: "012", family: 2, seated: "012"}
		eachSite(t, []setting{present, present, present, old}, func(s *site) {
			s.Loss = 0
			s.twinOf = map[int]int{3: 0}
			usual := s.tweak
			s.tweak = func(i int, cfg *Config) {
				usual(i, cfg)
				cfg.Listed, cfg.Placed = daemonNames("012"), i != 0
			}
			s.run(0, 1, 2)
			s.meet([]int{0, 1, 2})
			s.run(3)
			s.Pass(5 * time.Second)
			s.meet(members)
		})
	}
}

// A member without a file is never in place, and stale DNS can add any address to its peers. It keeps its name against
// a daemon that the file of another cluster lists.
func TestMemberWithoutFileKeepsName(t *testing.T) {
	present := setting{peers: "0123", voters: "012", family: 2, seated: "012"}
	other := setting{peers: "3", voters: "012", family: 4, seated: "012"}
	eachSite(t, []setting{present, present, present, other}, func(s *site) {
		s.Loss = 0
		s.twinOf = map[int]int{3: 0}
		usual := s.tweak
		s.tweak = func(i int, cfg *Config) {
			usual(i, cfg)
			if i == 3 {
				cfg.Listed, cfg.Placed = daemonNames("012"), true
			}
		}
		s.run(0, 1, 2)
		s.meet([]int{0, 1, 2})
		s.Pass(time.Second)
		began := s.Now
		s.run(3)
		s.Pass(5 * time.Second)
		s.calm(began, "NAMES: the cluster without a file", 0, 1, 2)
	})
}
