// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
	"evensong/internal/sim/virtual"
)

// A setting is the configuration and the disk of one daemon. Each digit of a string stands for the daemon with that
// index. Digits beyond the cluster stand for daemons that do not run.
type setting struct {
	peers, voters, named string
	join, listedOnly     bool

	family       uint64
	seated, past string // present and earlier voters of the data
	known        KnownVoters
}

func daemonNames(digits string) (names []string) {
	for _, d := range digits {
		names = append(names, "d0"+string(d))
	}
	return names
}

func (s *setting) data() admit.Data {
	return admit.Data{Family: s.family, Voters: daemonNames(s.seated), Past: daemonNames(s.past + s.seated)}
}

// A site has daemons of several clusters with one name.
type site struct {
	*cluster
	settings []setting
}

// eachSite runs a test with many seeds, of which two in three lose packets.
func eachSite(t *testing.T, settings []setting, test func(s *site)) {
	t.Helper()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newSite(t, seed, settings)
			s.Loss = float64(seed%3) * 0.03
			test(s)
		})
	}
}

func newSite(t *testing.T, seed uint64, settings []setting) *site {
	s := &site{newCluster(t, seed, len(settings)), slices.Clone(settings)}
	s.tweak = func(i int, cfg *Config) {
		my := &s.settings[i]
		cfg.Peers, cfg.PeerDigest = nil, uint64(len(my.peers))
		for _, d := range my.peers {
			cfg.Peers = append(cfg.Peers, virtual.Address(int(d-'0')))
		}
		cfg.DataVoters = daemonNames(my.voters)
		cfg.Named = daemonNames(my.named)
		cfg.Join, cfg.ListedOnly = my.join, my.listedOnly
		cfg.KnownVoters = my.known
	}
	return s
}

// run starts daemons, or restarts them with their disks.
func (s *site) run(who ...int) {
	for _, i := range who {
		if s.nodes[i] != nil && !s.nodes[i].dead {
			s.stop(i)
		}
		s.start(i)
		s.tellData(i)
		s.Pass(time.Duration(s.Rand.Int64N(int64(30 * time.Millisecond))))
	}
}

func (s *site) stop(who ...int) {
	for _, i := range who {
		if known := s.nodes[i].m.gate.TakeKnownVoters(); known != nil {
			s.settings[i].known = *known
		}
		s.kill(i)
	}
}

// reload gives a running daemon its present setting.
func (s *site) reload(i int) {
	d := s.nodes[i]
	cfg := d.m.cfg
	s.tweak(i, &cfg)
	d.input(func(now time.Duration, fx *Effects) { d.m.Reconfigure(now, cfg, fx) })
}

func (s *site) tellData(i int) {
	d := s.nodes[i]
	d.input(func(now time.Duration, fx *Effects) { d.m.gate.SetData(now, s.settings[i].data()) })
}

// meet waits until each group is one ring.
func (s *site) meet(groups ...[]int) {
	s.t.Helper()
	s.within(10*time.Second, fmt.Sprint("STRANGERS: rings ", groups), func() bool {
		return !slices.ContainsFunc(groups, func(g []int) bool { return !s.together(g...) })
	})
}

// neverMet fails if a ring has ever had daemons of both lists.
func (s *site) neverMet(these, those string) {
	s.t.Helper()
	for id, members := range s.rings {
		has := func(name string) bool { return strings.Contains(members, name+"/") }
		if slices.ContainsFunc(daemonNames(these), has) && slices.ContainsFunc(daemonNames(those), has) {
			s.t.Fatalf("STRANGERS: ring %v has %s", id, members)
		}
	}
}

func TestClustersStayApart(t *testing.T) {
	shop := setting{peers: "012345", voters: "012", family: 2, seated: "012"}
	mail := setting{peers: "345", voters: "345"}
	eachSite(t, []setting{shop, shop, shop, mail, mail, mail}, func(s *site) {
		s.run(s.Rand.Perm(6)...)
		for range 6 {
			s.Pass(time.Duration(s.Rand.Int64N(int64(500 * time.Millisecond))))
			s.run(s.Rand.IntN(6))
		}
		s.meet([]int{0, 1, 2}, []int{3, 4, 5})
		calm := s.Now
		s.Pass(3 * time.Second)
		s.neverMet("012", "345")
		if s.Loss == 0 && s.installsSince(0, calm)+s.installsSince(3, calm) > 0 {
			s.t.Error("STRANGERS: a stranger disturbs a ring")
		}
		// A daemon that only receives from a stranger names it, and so does the one that only sends.
		want := admit.Stranger{Name: "d00", Addr: virtual.Address(0)}
		if got := s.nodes[3].m.gate.Strangers(s.nodes[3].local()); !slices.Contains(got, want) || len(got) != 3 {
			s.t.Errorf("d03 has the strangers %v", got)
		}
		if !s.noted(3, NoteStranger, 0, 0) || !s.noted(0, NoteStranger, 3, 0) || s.noted(0, NoteStranger, 1, 0) {
			s.t.Error("the notes do not name the strangers")
		}
	})
}

// manyVoters returns characters for as many voters as a roster has.
func manyVoters(first rune) (voters string) {
	for i := range rune(packet.MaxRosterVoters) {
		voters += string(first + i)
	}
	return voters
}

func TestUnequalKnowledgeMeets(t *testing.T) {
	founder := setting{peers: "012", voters: "012", family: 2, seated: "012"}
	replaced := setting{peers: "012", voters: "012", family: 2, seated: "012", past: "789"}
	late := setting{peers: "012", family: 2, seated: "012"} // its snapshot has no past voters
	for name, settings := range map[string][]setting{
		"a newcomer beside a known voter": {founder, founder, founder, {peers: "0", voters: "23"}},
		"a member without a vote":         {founder, founder, founder, {peers: "1", voters: "012"}},
		"a member without voters":         {founder, founder, founder, {peers: "1"}},
		"a member that joins":             {founder, founder, founder, {peers: "13", join: true}},
		"a removed voter":                 {late, late, late, {peers: "0", family: 2, seated: "389"}},
		"the first list of voters":        {replaced, late, late, {peers: "2", voters: "789"}},
		"growth from one":                 {{voters: "0", family: 2, seated: "0"}, {peers: "0", voters: "01"}},
		"two that ran alone": {
			{peers: "01", voters: "0", named: "01", family: 2, seated: "0"},
			{peers: "01", voters: "0", named: "01", family: 4, seated: "1"},
		},
		"more past voters than a roster has": {
			{family: 2, seated: "0", past: manyVoters('a')},
			{peers: "0", family: 2, seated: "1", past: manyVoters('α')},
		},
		"one names the other":     {{voters: "0", named: "1"}, {peers: "0", voters: "1"}},
		"a seed without voters":   {{peers: "0"}, {peers: "0", voters: "1"}, {peers: "0"}},
		"a chain without voters":  {{voters: "0"}, {peers: "0", join: true}, {peers: "1", join: true}, {peers: "2"}},
		"a voter comes uninvited": {{peers: "01"}, {peers: "01"}, {peers: "0", voters: "2"}},
	} {
		t.Run(name, func(t *testing.T) {
			eachSite(t, settings, func(s *site) {
				s.run(s.Rand.Perm(len(settings))...)
				s.meet(s.all())
				s.run(s.Rand.IntN(len(settings)))
				s.meet(s.all())
			})
		})
	}
}

// The first contact costs a round trip, and no timer.
func TestRostersDoNotDelayARing(t *testing.T) {
	var took time.Duration
	for seed := range uint64(20) {
		voter := setting{peers: "012", voters: "012"}
		s := newSite(t, seed, []setting{voter, voter, voter})
		s.run(0, 1)
		s.Pass(time.Second)
		s.start(2)
		took += s.within(time.Second, "ring", func() bool { return s.together(0, 1, 2) }) / 20
	}
	if took > 43*time.Millisecond { // it takes 35 ms, and each further Join interval adds 21
		t.Errorf("a daemon joins in %v", took)
	}
}

// Rosters use up the credit of a newcomer that is not a configured peer. The member still introduces itself before its
// next periodic probe.
func TestRostersDoNotDelayAnIntroduction(t *testing.T) {
	for seed := range uint64(20) {
		s := newSite(t, seed, []setting{{voters: "01"}, {peers: "0", voters: "01"}})
		s.run(0)
		s.Pass(time.Second + time.Duration(seed)*10*time.Millisecond)
		s.start(1)
		s.within(120*time.Millisecond, "ring", func() bool { return s.together(0, 1) })
	}
}

func TestDaemonsWithoutVotersLinkNoClusters(t *testing.T) {
	shop := setting{peers: "01", voters: "01"}
	mail := setting{peers: "23", voters: "23"}
	eachSite(t, []setting{shop, shop, mail, mail, {peers: "025"}, {peers: "134"}}, func(s *site) {
		s.run(s.Rand.Perm(6)...)
		for range 4 {
			s.within(10*time.Second, "each in a cluster", func() bool {
				a, b := s.nodes[0].members, s.nodes[2].members
				return len(a)+len(b) == 6 && len(a) >= 2 && len(b) >= 2
			})
			for _, d := range s.nodes[4:] {
				hears := func(o *daemon) bool {
					r := d.m.table.Lookup(o.id.Inc)
					return r != nil && d.m.hears(d.local(), r)
				}
				if slices.ContainsFunc(s.nodes[:2], hears) && slices.ContainsFunc(s.nodes[2:4], hears) {
					s.t.Fatalf("STRANGERS: %v hears two clusters", d.id)
				}
			}
			s.run(s.Rand.IntN(6))
			s.Pass(time.Second)
		}
		s.neverMet("01", "23")
	})
}

func TestDaemonWithoutVotersWaitsForItsPeers(t *testing.T) {
	for name, waiter := range map[string]setting{"plain": {peers: "04"}, "join": {peers: "04", join: true}} {
		shop := setting{peers: "01", voters: "01"}
		mail := setting{peers: "234", voters: "23"}
		t.Run(name, func(t *testing.T) {
			// The last daemon has no voters either, and belongs to the other cluster.
			eachSite(t, []setting{shop, shop, mail, mail, waiter, {peers: "24"}}, func(s *site) {
				s.run(4, 5)
				s.meet([]int{4, 5})
				s.run(2, 3)
				s.meet([]int{2, 3, 5}, []int{4})
				s.settings[5].family = 2
				s.settings[5].seated = "23"
				s.tellData(5)
				s.Pass(2 * time.Second)
				s.run(0, 1)
				s.meet([]int{0, 1, 4}, []int{2, 3, 5})
				s.neverMet("014", "23")
				if !s.noted(4, NoteUninvited, 2, 0) {
					s.t.Error("no note names the uninvited daemon")
				}
			})
		})
	}
}

// The peer sends from another address than the configured one, and may send first.
func TestDaemonWithoutVotersMeetsPeerBehindNAT(t *testing.T) {
	for _, join := range []bool{false, true} {
		eachSite(t, []setting{{peers: "1", voters: "0"}, {peers: "9", join: join}}, func(s *site) {
			s.aliases = map[int]int{9: 0}
			for _, i := range s.Rand.Perm(2) {
				s.run(i)
				s.Pass(time.Second)
			}
			s.meet([]int{0, 1})
		})
	}
}

func TestDaemonWithoutVotersWaitsForTheResolver(t *testing.T) {
	eachSite(t, []setting{{}, {peers: "0", voters: "1"}}, func(s *site) {
		s.run(0)
		s.nodes[0].m.gate.SetHasUnresolved(true)
		s.run(1)
		s.Pass(2 * time.Second)
		s.neverMet("0", "1")
		s.nodes[0].m.gate.SetHasUnresolved(false)
		s.meet([]int{0, 1})
	})
}

// Members that only join have formed a ring. The one that begins the data is not the peer of any other one.
func TestDataBeginsAmongMembersThatJoin(t *testing.T) {
	pair := setting{peers: "01", join: true}
	eachSite(t, []setting{pair, pair, pair, {peers: "0", voters: "3"}}, func(s *site) {
		s.run(0, 1, 2, 3)
		s.meet([]int{0, 1, 2}, []int{3})
		began := s.Now
		s.settings[2].family = 2
		s.settings[2].seated = "2"
		s.tellData(2)
		s.Pass(2 * time.Second)
		s.meet([]int{0, 1, 2}, []int{3})
		s.neverMet("012", "3")
		if s.Loss == 0 && s.installsSince(2, began) > 0 {
			s.t.Error("the first voter has ended the ring")
		}
	})
}

func TestReloadSeparatesAndJoins(t *testing.T) {
	eachSite(t, []setting{{voters: "0"}, {peers: "0", voters: "01"}}, func(s *site) {
		s.run(0, 1)
		s.meet([]int{0, 1})
		s.settings[1].voters = "1"
		s.reload(1)
		s.Pass(time.Millisecond)
		if s.together(0, 1) {
			s.t.Fatal("STRANGERS: the ring with a stranger continues")
		}
		s.meet([]int{0}, []int{1})
		s.Pass(2 * time.Second)
		s.settings[1].named = "0"
		s.reload(1)
		s.meet([]int{0, 1})
	})
}

func TestPastVotersBelongToTheirData(t *testing.T) {
	s := newSite(t, 1, []setting{{family: 2, seated: "0", past: "9"}, {peers: "0", named: "0", family: 4, seated: "1"}})
	s.run(0, 1)
	s.meet([]int{0, 1})
	m := s.nodes[0].m
	for _, step := range []struct {
		data admit.Data
		want string
	}{
		{admit.Data{}, "90"},
		{admit.Data{Family: 2, Past: daemonNames("8")}, "908"},
		{admit.Data{Family: 5, IsRecovered: true, Past: daemonNames("9")}, "089"},
		{admit.Data{Family: 6, Past: daemonNames("7")}, "7"},
	} {
		m.gate.SetData(s.nodes[0].local(), step.data)
		isHash := func(h packet.NameHash, name string) bool { return h == packet.HashName(name) }
		if !slices.EqualFunc(m.gate.KnownVoters().Past, daemonNames(step.want), isHash) {
			t.Fatalf("STRANGERS: after %+v, the past voters are not %s", step.data, step.want)
		}
	}
	for i := range 2 * packet.MaxRosterVoters {
		m.gate.SetData(s.nodes[0].local(), admit.Data{Family: 6, Past: []string{fmt.Sprint(i), "d07"}})
	}
	var fx Effects
	asker := s.nodes[1].id
	request := &packet.Roster{Asks: true, To: m.cfg.Me.Inc, Name: asker.Name}
	m.HandleRoster(s.nodes[0].local(), virtual.Address(1), asker.Inc, 0, request, &fx)
	roster, err := packet.ParseRoster(fx.Sends[0].Bytes[packet.HeaderSize:])
	if err != nil {
		t.Fatal(err)
	}
	past := roster.Stored
	if len(past) != packet.MaxRosterVoters || !slices.Contains(past, packet.HashName("d07")) {
		t.Errorf("%d past voters, or the present one is missing", len(past))
	}
}

// An operator has deleted the data of a daemon, and moves it to another cluster. The old one still sends to it.
func TestPastVotersEndWithTheData(t *testing.T) {
	old := KnownVoters{Family: 2, Past: []packet.NameHash{packet.HashName("d00")}}
	for _, moved := range []setting{{peers: "1", join: true, known: old}, {peers: "1", voters: "1", known: old}} {
		clusters := []setting{{peers: "2", family: 2, seated: "0"}, {family: 4, seated: "1"}, moved}
		eachSite(t, clusters, func(s *site) {
			s.run(s.Rand.Perm(3)...)
			s.meet([]int{0}, []int{1, 2})
			s.neverMet("0", "12")
		})
	}
}

// grown are three voters that have joined through the first.
func grown() []setting {
	member := setting{peers: "0", family: 2, seated: "012"}
	return []setting{member, member, member}
}

func TestVotersMeetAtRememberedAddresses(t *testing.T) {
	eachSite(t, grown(), func(s *site) {
		s.run(0, 1, 2)
		s.meet([]int{0, 1, 2})
		s.stop(0, 1, 2)
		for range 2 { // a run without the other voter forgets nothing
			s.run(1)
			s.Pass(time.Second)
			s.stop(1)
		}
		s.settings[2].known = KnownVoters{} // one side is enough
		s.run(1, 2)
		s.meet([]int{1, 2})
	})
}

func TestRememberedAddressOfAnotherDaemon(t *testing.T) {
	for name, change := range map[string]func(*site){
		"other name": func(s *site) { s.twinOf = map[int]int{2: 0} },
		"other data": func(s *site) { s.settings[2].family = 4 },
		"no data":    func(s *site) { s.settings[2] = setting{voters: "012"} },
		"no voters":  func(s *site) { s.settings[2] = setting{} },
	} {
		t.Run(name, func(t *testing.T) {
			eachSite(t, grown(), func(s *site) {
				s.run(0, 1, 2)
				s.meet([]int{0, 1, 2})
				s.stop(0, 1, 2)
				s.settings[2].known = KnownVoters{}
				change(s)
				s.run(1, 2)
				s.Pass(3 * time.Second)
				if m := s.nodes[2].m; len(m.table.Order) > 1 || m.gate.ContactCount() > 0 {
					s.t.Fatal("STRANGERS: a remembered address leads to another daemon")
				}
			})
		})
	}
}

// A forged source gets no more bytes than it has sent, however many voters the daemon knows.
func TestRostersDoNotAmplify(t *testing.T) {
	s := newSite(t, 1, []setting{{voters: "0123456789", family: 2, seated: "0123456", past: "789"}})
	s.run(0)
	s.Pass(time.Second)
	d, victim := s.nodes[0], netip.MustParseAddrPort("192.0.2.1:7")
	arrived := 0
	for i := range 4 * admit.MaxContacts {
		id := evs.ProcID{Name: "x", Inc: evs.Incarnation(1 + i/2)}
		self := packet.ProcInfo{ID: id, State: packet.StateGather, Version: uint64(1 + i), Heard: packet.MakeBits(1)}
		j := &packet.Join{State: self.State, Proposal: self.Heard, Listed: self.Heard, Procs: []packet.ProcInfo{self}}
		j.Level = evs.LowestLevel
		j.Length = packet.HeaderSize + len(packet.AppendJoin(nil, j))
		seek := &packet.Roster{Asks: true, Family: 2, Name: "x", Seeks: "d00"}
		length := packet.HeaderSize + len(packet.AppendRoster(nil, seek))
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleRoster(now, victim, id.Inc, length, seek, fx) })
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleJoin(now, victim, false, j, fx) })
		arrived += length + j.Length
		if s.outside[victim] > arrived {
			t.Fatalf("ADDRESSES: %d bytes for %d", s.outside[victim], arrived)
		}
	}
	if d.m.gate.ContactCount() != admit.MaxContacts || len(d.m.table.Order) != 1 {
		t.Errorf("%d contacts and %d rows", d.m.gate.ContactCount(), len(d.m.table.Order))
	}
}

// A ring ends with a stranger just when an old contact expires.
func TestContactExpiresDuringVerdicts(t *testing.T) {
	s := newSite(t, 1, []setting{{family: 2, seated: "9"}, {peers: "0", voters: "9"}, {peers: "0", voters: "2"}})
	s.run(0, 1)
	s.meet([]int{0, 1})
	s.run(2)
	s.Pass(time.Second)
	s.stop(2)
	s.Pass(time.Second)
	d, last := s.nodes[0], s.nodes[2].id
	spokeAt := d.local()
	d.input(func(now time.Duration, fx *Effects) { // the contact's last packet
		d.m.HandleRoster(now, virtual.Address(2), last.Inc, 0, &packet.Roster{To: d.id.Inc, Name: last.Name}, fx)
	})
	s.Pass(spokeAt + peers.DeadMemory*d.m.cfg.TokenTimeout + time.Microsecond - d.local())
	s.settings[0] = setting{family: 4, seated: "7"}
	s.tellData(0)
	s.meet([]int{0}, []int{1})
}

// A wiped member has peers in two clusters, because one address is reused. It joins the cluster that has its seat.
func TestSeatBreaksTheTie(t *testing.T) {
	own := setting{peers: "012", join: true, family: 2, seated: "01"}
	other := setting{peers: "23", voters: "23", family: 4, seated: "23"}
	eachSite(t, []setting{{peers: "12", join: true}, own, other, other}, func(s *site) {
		s.settings[1].peers = "0"
		s.run(1, 2, 3)
		s.Pass(time.Second)
		s.run(0)
		s.meet([]int{0, 1}, []int{2, 3})
	})
}

// A copy of a voter's state directory gets other peers. It does not seek the original voters.
func TestCopyWithOtherPeers(t *testing.T) {
	eachSite(t, grown(), func(s *site) {
		s.run(0, 1, 2)
		s.meet([]int{0, 1, 2})
		s.stop(0, 1, 2)
		s.settings[2].known = KnownVoters{}
		s.settings[1].known.Peers++
		s.run(1, 2)
		s.Pass(3 * time.Second)
		if s.nodes[2].m.gate.ContactCount() > 0 {
			s.t.Fatal("STRANGERS: a copy with other peers finds the original voters")
		}
	})
}
