// SPDX-License-Identifier: Apache-2.0

package control

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// TestAbsent: operators see the missing daemons, also those that the file does not list, and how the configuration of
// each daemon differs.
func TestAbsent(t *testing.T) {
	read := func(text string) *config.Config {
		c, err := config.Parse("f", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return &c
	}
	mine := read("Spread_Segment unicast { a 127.0.0.1\n b 127.0.0.2\n c 127.0.0.3 }")
	theirs, err := config.FactsOf(read("Spread_Segment unicast { a 127.0.0.1\n b 127.0.0.2\n c 127.0.0.3\n d 127.0.0.4 }"), time.Second).AppendBinary(nil)
	if err != nil {
		t.Fatal(err)
	}
	facts := config.FactsOf(mine, time.Second)
	differences := func(b []byte, known []string) []string {
		other, err := config.DecodeFacts(b)
		if err != nil {
			t.Fatal(err)
		}
		return config.Diff(facts, other.Knowing(known), [2]string{"a", "the other daemon"})
	}
	c := &Control{}
	c.cfg.Store(&Config{Foreign: true, Daemons: []api.Member{{Name: "a"}, {Name: "b"}, {Name: "c"}}})
	a, b := evs.ProcID{Name: "a", Inc: 1}, evs.ProcID{Rank: 1, Name: "b", Inc: 2}
	st := node.Status{Me: a, Conf: &evs.Configuration{Members: []evs.ProcID{a, b}},
		Peers: []membership.Peer{{Name: "b", Facts: theirs}, {Name: "d", KeptOut: true, Facts: theirs}}}
	var out api.Status
	c.configuration(&state{Status: st, cfg: host.Config{Differences: differences}}, &out)
	names := func(ms []api.Member) (list []string) {
		for _, m := range ms {
			list = append(list, m.Name)
		}
		return list
	}
	if !slices.Equal(names(out.Members), []string{"a", "b"}) || !slices.Equal(names(out.Missing), []string{"c"}) || !slices.Equal(names(out.Others), []string{"d"}) {
		t.Fatalf("members %v, missing %v, others %v", names(out.Members), names(out.Missing), names(out.Others))
	}
	want := []string{"only the other daemon lists d"} // by name, though only its hash was sent
	if !out.Members[0].Foreign || out.Members[0].Differs != nil || !slices.Equal(out.Members[1].Differs, want) || !out.Others[0].KeptOut || !slices.Equal(out.Others[0].Differs, want) {
		t.Errorf("%+v, others %+v", out.Members, out.Others)
	}
}
