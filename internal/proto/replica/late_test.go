// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"evensong/internal/proto/evs"
)

// TestLateFounder: a daemon that is no voter reads a configuration after the voter has left it, begun the data and
// committed an update. The daemon's data for the old configuration must not replace the voter's data.
func TestLateFounder(t *testing.T) {
	voter := New(Config{Me: "a", ID: 1, Voters: []string{"a"}, NewCluster: true}, nil)
	late := New(Config{Me: "b", ID: 2, Voters: []string{"a"}, NewCluster: true}, nil)
	all := map[string]*Machine{"a": voter, "b": late}
	// deliver hands messages of the sender to some replicas, and returns what these want to say, by sender.
	deliver := func(from string, fx *Effects, to ...string) {
		type sent struct {
			from string
			b    []byte
		}
		var queue []sent
		add := func(from string, fx *Effects) {
			for _, s := range fx.Sends {
				queue = append(queue, sent{from, s.Payload})
			}
		}
		add(from, fx)
		for len(queue) > 0 {
			s := queue[0]
			queue = queue[1:]
			for _, name := range to {
				var out Effects
				if err := all[name].HandleMessage(0, 0, s.from, s.b, &out); err != nil {
					t.Fatal(err)
				}
				add(name, &out)
			}
		}
	}
	ring := func(n uint64) evs.RingID { return evs.RingID{Seq: n, Rep: 1} }

	var first, alone, second Effects
	voter.HandleConfiguration(0, regular(ring(1), procs("a", "b")), 10, &first)
	deliver("a", &first, "a")
	voter.HandleSignal(&Effects{})
	voter.HandleConfiguration(0, regular(ring(2), procs("a")), 20, &alone)
	deliver("a", &alone, "a")
	deliver("a", &Effects{Sends: []Send{{evs.Safe, AppendUpdate(nil, []byte("x"))}}}, "a")
	if voter.Committed() != 4 {
		t.Fatalf("%d entries are committed, want the list, the rules, the term and the update", voter.Committed())
	}

	late.HandleConfiguration(0, regular(ring(1), procs("a", "b")), 30, &second)
	second.Sends = append(first.Sends[:1:1], second.Sends...)
	deliver("a", &Effects{Sends: second.Sends[:1]}, "b")
	deliver("b", &Effects{Sends: second.Sends[1:]}, "b")
	late.HandleSignal(&Effects{})

	var again, joins Effects
	voter.HandleSignal(&Effects{})
	voter.HandleConfiguration(0, regular(ring(3), procs("a", "b")), 40, &again)
	late.HandleConfiguration(0, regular(ring(3), procs("a", "b")), 40, &joins)
	deliver("b", &joins, "a", "b")
	deliver("a", &again, "a", "b")
	for name, m := range all {
		if m.State() != StateStarted || m.Epoch() != 20 || m.Committed() != 5 {
			t.Errorf("%s is %v, with %d entries of data %d committed; want data 20 and a further term", name, m.State(), m.Committed(), m.Epoch())
		}
	}
}
