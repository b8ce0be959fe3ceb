// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testlong"
)

// withoutKey returns the settings of daemons that admit only listed ones.
func withoutKey(settings ...setting) []setting {
	for i := range settings {
		settings[i].listedOnly = true
	}
	return settings
}

// clustersOf is the oracle of LISTED. Two clusters are one if each lists a daemon of the other.
func clustersOf(settings []setting) [][]int {
	clusters := map[int][]int{}
	for i := range settings {
		clusters[i] = []int{i}
	}
	lists := func(these, those []int) bool {
		return slices.ContainsFunc(these, func(i int) bool {
			s := settings[i]
			isListed := func(k int) bool { return strings.Contains(s.peers+s.named+s.voters+s.seated, fmt.Sprint(k)) }
			return slices.ContainsFunc(those, isListed)
		})
	}
	for range settings {
		for i := range settings {
			for k := range i {
				if lists(clusters[i], clusters[k]) && lists(clusters[k], clusters[i]) {
					clusters[k] = append(clusters[k], clusters[i]...)
					delete(clusters, i)
				}
			}
		}
	}
	return slices.Collect(maps.Values(clusters))
}

// settle checks LISTED: each cluster forms a ring that lasts, and no ring has ever had daemons of two.
func (s *site) settle(clusters ...[]int) {
	s.t.Helper()
	s.within(10*time.Second, fmt.Sprint("LISTED: rings ", clusters), func() bool {
		return !slices.ContainsFunc(clusters, func(c []int) bool { return !s.together(c...) })
	})
	calm := s.Now + 1
	s.Pass(3 * time.Second)
	for _, c := range clusters {
		if s.Loss == 0 && s.installsSince(c[0], calm) > 0 {
			s.t.Fatalf("LISTED: the ring of %v does not last", c)
		}
		for id, members := range s.rings {
			has := func(i int) bool { return strings.Contains(members, fmt.Sprintf("d%02d/", i)) }
			hasOthers := func(o []int) bool { return o[0] != c[0] && slices.ContainsFunc(o, has) }
			if slices.ContainsFunc(c, has) && slices.ContainsFunc(clusters, hasOthers) {
				s.t.Fatalf("LISTED: ring %v has %s", id, members)
			}
		}
	}
}

func TestOnlyListedDaemonsJoin(t *testing.T) {
	voter := setting{peers: "0", voters: "012"}
	grown := setting{family: 2, seated: "01"}
	for name, row := range map[string]struct {
		settings []setting
		want     [][]int
	}{
		"a lone member":            {[]setting{{voters: "0", family: 2, seated: "0"}, {peers: "0"}}, [][]int{{0}, {1}}},
		"it names the voters":      {[]setting{voter, voter, voter, {peers: "01", voters: "0123"}}, [][]int{{0, 1, 2}, {3}}},
		"two that list each other": {[]setting{{peers: "1"}, {peers: "0"}, {peers: "03"}, {peers: "12"}}, [][]int{{0, 1}, {2, 3}}},
		"a voter of the data":      {[]setting{grown, {peers: "0", join: true}}, [][]int{{0, 1}}},
		"a past voter":             {[]setting{{family: 2, seated: "0", past: "1"}, {peers: "0", family: 2, seated: "01"}}, [][]int{{0}, {1}}},
		"another member has its address": {
			[]setting{voter, voter, {peers: "03", voters: "012"}, {peers: "1"}}, [][]int{{0, 1, 2, 3}},
		},
		"another member has its name": {
			[]setting{voter, voter, {peers: "0", voters: "012", named: "3"}, {peers: "1"}}, [][]int{{0, 1, 2, 3}},
		},
		"a chain": {
			[]setting{{peers: "1"}, {peers: "02"}, {peers: "13"}, {peers: "24"}, {peers: "3"}}, [][]int{{0, 1, 2, 3, 4}},
		},
		"strangers with voters beside daemons without": {
			[]setting{{peers: "1"}, {peers: "0"}, {peers: "0", voters: "2", named: "0"}, {peers: "1", voters: "3", named: "1"}},
			[][]int{{0, 1}, {2}, {3}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachSite(t, withoutKey(row.settings...), func(s *site) {
				s.run(s.Rand.Perm(len(row.settings))...)
				s.settle(row.want...)
				s.run(s.Rand.IntN(len(row.settings)))
				s.settle(row.want...)
			})
		})
	}
}

func TestRandomListsGiveStableRings(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const daemons = 6
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			settings := make([]setting, daemons)
			for i := range settings {
				for range 1 + rnd.IntN(4) {
					settings[i].peers += fmt.Sprint(rnd.IntN(daemons))
				}
			}
			s := newSite(t, seed, withoutKey(settings...))
			s.Loss = float64(seed%3) * 0.03
			s.run(s.Rand.Perm(daemons)...)
			s.settle(clustersOf(settings)...)
			s.run(s.Rand.Perm(daemons)[:1+rnd.IntN(3)]...)
			s.settle(clustersOf(settings)...)
		})
	}
}

// Only d02 has the address of d03.
func TestListedDaemonStays(t *testing.T) {
	founder := setting{peers: "012"}
	eachSite(t, withoutKey(founder, founder, setting{peers: "0123"}, setting{peers: "0"}), func(s *site) {
		s.run(0, 1, 2, 3)
		s.settle(s.all())
		d := s.nodes[2]
		cfg := d.m.cfg
		cfg.Peers = cfg.Peers[:3] // as after another answer of DNS
		d.input(func(now time.Duration, fx *Effects) { d.m.Reconfigure(now, cfg, fx) })
		s.settle(s.all())
		s.stop(2)
		s.settle(s.all())
		for _, i := range []int{0, 1} {
			s.run(i)
			s.settle(s.all())
		}
		s.run(3)
		clear(s.rings)
		s.settle([]int{0, 1}, []int{3})
		s.run(2)
		s.settle(s.all())
	})
}

// Only d02 lists d03. No member lists d04, nor d05, which itself lists all daemons.
func TestNewcomersNeverSplitRing(t *testing.T) {
	founder, newcomer := setting{peers: "012"}, setting{peers: "012"}
	settings := append(withoutKey(founder, founder, setting{peers: "0123"}, newcomer, newcomer), newcomer)
	eachSite(t, settings, func(s *site) {
		s.Loss = 0
		s.run(0, 1, 2)
		s.settle(s.all())
		began := s.Now + 1
		s.run(4, 5, 4)
		s.Pass(5 * time.Second)
		s.calm(began, "LISTED: refused daemons", 0, 1, 2)
		s.run(3)
		s.settle([]int{0, 1, 2, 3}, []int{4}, []int{5})
		for i := range 3 {
			if n := s.installsSince(i, began); n != 1 {
				s.t.Errorf("LISTED: d%02d installs %d rings for one new member", i, n)
			}
		}
	})
}

// keepsName checks that d01 forms a lasting ring with the others, and has never given up its name.
func (s *site) keepsName(ring ...int) {
	s.t.Helper()
	s.settle(ring)
	calm := s.Now + 1
	s.Pass(20 * time.Second)
	if s.Loss == 0 {
		s.calm(calm, "LISTED: an unlisted namesake", ring...)
	}
	if _, isNameless := s.nodes[1].m.Nameless(); isNameless || s.nodes[1].noted(NoteNameTaken) > 0 {
		s.t.Error("LISTED: d01 gives up its name")
	}
}

// d02 has the name of d01. Neither d00 nor d01 lists d02 or d03.
func TestUnlistedDaemonHoldsNoName(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for name, unlisted := range map[string][]setting{
		"it sends to another member": {{peers: "0"}, {}},
		"it sends to the holder":     {{peers: "1"}, {}},
		"it sends to both":           {{peers: "01"}, {}},
		"a third daemon lists it":    {{peers: "3"}, {peers: "012"}},
	} {
		settings := withoutKey(append([]setting{{peers: "1"}, {peers: "0"}}, unlisted...)...)
		t.Run(name+", and runs first", func(t *testing.T) {
			eachSite(t, settings, func(s *site) {
				s.twinOf = map[int]int{2: 1}
				s.run(0, 2, 3)
				s.Pass(3 * time.Second)
				s.run(1)
				s.keepsName(0, 1)
			})
		})
		t.Run(name+", during a partition", func(t *testing.T) {
			eachSite(t, settings, func(s *site) {
				s.twinOf = map[int]int{2: 1}
				s.run(0, 1)
				s.settle([]int{0, 1})
				s.run(2, 3)
				s.Pass(3 * time.Second)
				s.apart(1)
				s.Pass(10 * time.Second)
				s.apart()
				s.keepsName(0, 1)
			})
		})
	}
}

// d02 has the name of d01. After a partition, d00 has only the reports of d03 about d01.
func TestReportsOfListedDaemonOutrankNamesake(t *testing.T) {
	founder := setting{peers: "013"}
	eachSite(t, withoutKey(founder, founder, setting{peers: "0"}, founder), func(s *site) {
		s.twinOf = map[int]int{2: 1}
		s.run(0, 1, 3)
		s.settle([]int{0, 1, 3})
		s.run(2)
		s.apart(1)
		s.Pass(10 * time.Second)
		s.Cut = func(a, b int) bool { return min(a, b) == 0 && max(a, b) == 1 }
		s.within(10*time.Second, "LISTED: d00 counts d01 as living", func() bool {
			r := s.nodes[0].m.table.Lookup(s.nodes[1].id.Inc)
			return r != nil && !r.Dead
		})
		s.apart()
		s.keepsName(0, 1, 3)
	})
}

// d01 and d02 have one name, and d00 lists both. One of them waits, whether or not they list each other.
func TestListedNamesakesCompete(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for name, row := range map[string]struct{ member, twin setting }{
		"only the member lists them": {setting{peers: "123"}, setting{peers: "0"}},
		"they list each other":       {setting{peers: "123"}, setting{peers: "012"}},
		"they do not ask":            {setting{peers: "123"}, setting{named: "0"}},
		"the member is behind NAT":   {setting{peers: "3", named: "1"}, setting{peers: "9", named: "0"}},
	} {
		t.Run(name, func(t *testing.T) {
			eachSite(t, withoutKey(row.member, row.twin, row.twin, setting{peers: "0"}), func(s *site) {
				s.twinOf = map[int]int{2: 1}
				s.aliases = map[int]int{9: 0}
				oneWaits := func() {
					s.Pass(10 * time.Second)
					s.within(10*time.Second, "NAMES: one daemon waits", func() bool {
						return (s.together(0, 1, 3) && s.nodes[2].m.name.waiting) ||
							(s.together(0, 2, 3) && s.nodes[1].m.name.waiting)
					})
					calm := s.Now + 1
					s.Pass(10 * time.Second)
					if s.Loss == 0 {
						s.calm(calm, "NAMES: at rest", 0, 1, 2, 3)
					}
				}
				s.run(s.Rand.Perm(4)...)
				oneWaits()
				s.apart(1 + s.Rand.IntN(2))
				s.Pass(10 * time.Second)
				s.apart()
				oneWaits()
				for id, members := range s.rings {
					if strings.Count(members, "d01/") > 1 {
						s.t.Errorf("NAMES: ring %v has %s", id, members)
					}
				}
			})
		})
	}
}

// d01 and d02 have one name, and both send to d00, which lists neither.
func TestMemberNamesNoUnlistedHolder(t *testing.T) {
	eachSite(t, withoutKey(setting{}, setting{peers: "03"}, setting{peers: "0"}, setting{peers: "1"}), func(s *site) {
		s.twinOf = map[int]int{2: 1}
		s.run(s.Rand.Perm(4)...)
		s.keepsName(1, 3)
	})
}

// Daemons of the previous release list all others. No setting names d03, so it stays only until its own restart.
func TestRollingUpgradeKeepsUnlistedMember(t *testing.T) {
	founder := setting{peers: "012"}
	eachSite(t, []setting{founder, founder, founder, {peers: "0"}}, func(s *site) {
		s.run(0, 1, 2, 3)
		for _, i := range s.Rand.Perm(3) {
			s.settle(s.all())
			s.settings[i].listedOnly = true
			s.run(i)
		}
		s.settle(s.all())
		s.settings[3].listedOnly = true
		s.run(3)
		clear(s.rings)
		s.settle([]int{0, 1, 2}, []int{3})
	})
}

func TestBothSidesReportLastingRefusals(t *testing.T) {
	s := newSite(t, 1, withoutKey(setting{peers: "1"}, setting{peers: "02"}, setting{peers: "0"}, setting{peers: "0"}))
	s.run(0, 1)
	s.settle(s.all())
	s.run(2, 3)
	s.settle([]int{0, 1, 2}, []int{3})
	if s.noted(0, NoteKeptOut, 2, 0) || s.noted(2, NoteNotListed, 0, 0) {
		t.Error("LISTED: a note reports the wait of a listed daemon")
	}
	if !s.noted(0, NoteKeptOut, 3, 0) || !s.noted(3, NoteNotListed, 0, 0) {
		t.Error("LISTED: the notes lack the refusal")
	}
	member, refused := s.nodes[0], s.nodes[3]
	want := []admit.Stranger{{Name: "d03", Addr: virtual.Address(3)}}
	if got := member.m.Unlisted(member.local()); !slices.Equal(got, want) {
		t.Errorf("d00 refuses %v", got)
	}
	want = []admit.Stranger{{Name: "d00", Addr: virtual.Address(0)}}
	if got := refused.m.RefusedBy(refused.local()); !slices.Equal(got, want) {
		t.Errorf("d03 is refused by %v", got)
	}
	if got := refused.m.table.NamesOf(refused.m.table.Living(refused.local())); len(got) != 2 {
		t.Errorf("LISTED: the refused daemon knows %v", got)
	}
	s.stop(3)
	s.Pass(30 * time.Second)
	if len(member.m.Unlisted(member.local()))+len(member.m.table.Departed()) > 0 {
		t.Error("d00 still reports the refused daemon")
	}
}

func TestAddressesThatCountAsListed(t *testing.T) {
	s := newSite(t, 1, withoutKey(setting{peers: "1"}))
	s.run(0)
	m, at := s.nodes[0].m, netip.MustParseAddrPort
	m.ObserveAlias(virtual.Address(1), at("192.0.2.1:4803"))
	m.ObserveAlias(virtual.Address(1), at("192.0.2.2:4803"))
	m.ObserveAlias(virtual.Address(2), at("192.0.2.3:4803"))
	for from, want := range map[netip.AddrPort]bool{
		virtual.Address(1): true, at("127.0.0.2:9"): true, at("[::1]:9"): true, at("192.0.2.2:4803"): true,
		netip.AddrPortFrom(virtual.Address(1).Addr(), 9): false, at("192.0.2.1:4803"): false, at("192.0.2.3:4803"): false,
		{}: false,
	} {
		if m.gate.Lists("x", from) != want {
			t.Errorf("LISTED: a daemon at %v counts as listed: %v", from, !want)
		}
	}
}
