// SPDX-License-Identifier: Apache-2.0

package order

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
)

// olderLevel is the highest level that a daemon refuses.
const olderLevel = evs.LowestLevel - 1

// probe gives daemon 0 a probe or a good-bye of a daemon outside the team.
func (w *team) probe(cluster string, id evs.ProcID, from netip.AddrPort, level uint8, state packet.JoinState) {
	none := packet.MakeBits(1)
	b := packet.AppendJoin(make([]byte, packet.HeaderSize), &packet.Join{
		State: state, TokenTimeout: 250, ProbeInterval: 200, Proposal: none, Listed: none,
		Procs: []packet.ProcInfo{{ID: id, State: state, Version: 1, Heard: none}},
	})
	packet.NewSealer(cluster, id).SealJoin(b, packet.KindProbe, level, 0, 0)
	p := w.players[0]
	p.m.HandleDatagram(w.Now, from, b, nil, &p.fx)
	w.after(0)
}

func (p *player) refusals() (count int) {
	for _, text := range p.logs {
		if strings.HasPrefix(text, "refusing a daemon") {
			count++
		}
	}
	return count
}

// An older daemon enters no configuration and ends no ring. The others list it without a gap while it runs.
func TestOlderDaemonIsRefused(t *testing.T) {
	w := startTeam(t, 3, 0, func(i int, c *Config) {
		if i == 2 {
			c.Membership.Level = olderLevel
		}
	})
	w.Pass(2 * time.Second)
	first := w.players[0]
	ring := first.m.Configuration().ID
	want := []Older{{Name: "d2", Addr: virtual.Address(2), Level: olderLevel, IsConfigured: true}}
	for range 300 {
		w.Pass(100 * time.Millisecond)
		if got := first.m.Older(w.Now); !slices.Equal(got, want) {
			t.Fatalf("at %v, the older daemons are %v, want %v", w.Now, got, want)
		}
	}
	w.want(0, 2)
	w.want(2, 1)
	if first.m.Configuration().ID != ring || first.refusals() != 1 || first.m.Stats().Drops[DropOlder] == 0 {
		t.Errorf("ring %v after %v, %d notes, drops %v", first.m.Configuration().ID, ring, first.refusals(),
			first.m.Stats().Drops)
	}
	w.Hosts[2] = nil
	w.Pass(8 * time.Second)
	if got := first.m.Older(w.Now); got != nil {
		t.Errorf("a daemon that has stopped is still listed: %v", got)
	}
}

func TestOlderEntryEnds(t *testing.T) {
	w := newTeam(t, 1472, 1472)
	at := netip.MustParseAddrPort("192.0.2.1:7")
	for _, step := range []struct {
		what, cluster string
		inc           evs.Incarnation
		level         uint8
		state         packet.JoinState
		listed, notes int
	}{
		{"another cluster", "other", 1, olderLevel, packet.StateOperational, 0, 0},
		{"an older daemon", "team", 1, olderLevel, packet.StateOperational, 1, 1},
		{"its upgrade", "team", 2, evs.LowestLevel, packet.StateOperational, 0, 1},
		{"a late packet", "team", 1, olderLevel, packet.StateOperational, 0, 1},
		{"a downgrade", "team", 3, 0, packet.StateOperational, 1, 2},
		{"its good-bye", "team", 3, 0, packet.StateLeaving, 0, 2},
		{"another late packet", "team", 3, 0, packet.StateOperational, 0, 2},
	} {
		w.probe(step.cluster, evs.ProcID{Name: "x", Inc: step.inc}, at, step.level, step.state)
		p := w.players[0]
		if got := p.m.Older(w.Now); len(got) != step.listed || p.refusals() != step.notes {
			t.Errorf("after %s: %v and %d notes, want %d and %d", step.what, got, p.refusals(), step.listed, step.notes)
		}
	}
}

func TestNamesakeHidesNoOlderDaemon(t *testing.T) {
	w := newTeam(t, 1472, 1472)
	here, elsewhere := netip.MustParseAddrPort("192.0.2.1:7"), netip.MustParseAddrPort("192.0.2.2:7")
	w.probe("team", evs.ProcID{Name: "x", Inc: 1}, here, olderLevel, packet.StateOperational)
	w.probe("team", evs.ProcID{Name: "x", Inc: 2}, elsewhere, evs.LowestLevel, packet.StateOperational)
	if got := w.players[0].m.Older(w.Now); len(got) != 1 {
		t.Errorf("the older daemons are %v", got)
	}
}

func TestStrangersDisplaceNoConfiguredOlderDaemon(t *testing.T) {
	w := newTeamWith(t, 2, 0, func(_ int, c *Config) { c.Membership.DataVoters = []string{"d0", "early", "late"} })
	names := []string{"early"}
	for i := range 2 * maxOlder {
		names = append(names, fmt.Sprint("stranger", i))
	}
	for i, name := range append(names, "late", "last stranger") {
		id := evs.ProcID{Name: name, Inc: evs.Incarnation(1000 + i)}
		w.probe("team", id, netip.MustParseAddrPort("192.0.2.1:7"), olderLevel, packet.StateOperational)
	}
	got := w.players[0].m.Older(w.Now)
	if len(got) != maxOlder || !got[0].IsConfigured || got[1].Name != "late" || got[2].IsConfigured {
		t.Errorf("%d entries, the first ones %v; want %d, and both voters", len(got), got[:3], maxOlder)
	}
}

// The level of a Commit token is the minimum of several members, so it does not say which of them is older.
func TestCommitTokenBelowLowestLevel(t *testing.T) {
	p := newTeam(t, 1472, 1472).players[0]
	id := evs.ProcID{Name: "x", Inc: 1}
	b := packet.AppendCommit(make([]byte, packet.HeaderSize), &packet.Commit{
		Ring: evs.RingID{Seq: 99, Rep: id.Inc}, Round: 1, Entries: []packet.CommitEntry{{ID: id}},
	})
	packet.NewSealer("team", id).SealCommit(b, olderLevel)
	p.Receive(1, b)
	if drops := p.m.Stats().Drops[DropOlder]; drops != 1 || p.m.Older(p.w.Now) != nil {
		t.Errorf("%d drops and the older daemons %v, want 1 and none", drops, p.m.Older(p.w.Now))
	}
}
