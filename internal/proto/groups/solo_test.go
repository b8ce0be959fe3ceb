// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"fmt"
	"testing"

	"evensong/internal/proto/evs"
)

// solo is a machine alone in its configuration, with one session that is in n groups.
type solo struct {
	t    testing.TB
	me   evs.ProcID
	m    *Machine
	ring evs.RingID
	fx   Effects
	buf  []byte
}

func newSolo(t testing.TB, n int) *solo {
	s := &solo{t: t, me: evs.ProcID{Name: "d", Inc: 1}, ring: evs.RingID{Rep: 1}}
	s.m = New(Config{Me: s.me})
	s.m.Open(1, "u", false)
	s.change()
	for i := range n {
		s.join(i)
	}
	return s
}

func (s *solo) join(i int) {
	s.buf = appendJoin(s.buf[:0], 1, "u", fmt.Sprintf("group-%07d", i))
	s.m.HandleMessage(s.me, evs.Agreed, s.buf, &s.fx)
	s.fx.Reset()
}

// run does the work that is left.
func (s *solo) run() {
	for s.m.More() {
		s.fx.Reset()
		s.m.Continue(&s.fx)
	}
	s.fx.Reset()
}

// change installs another configuration. No group loses a member.
func (s *solo) change() {
	next := evs.RingID{Seq: s.ring.Seq + 1, Rep: 1}
	members := []evs.ProcID{s.me}
	if s.m.State() == Stable {
		s.m.HandleTransitional(&evs.Configuration{ID: evs.TransitionalID(s.ring, next), Members: members}, &s.fx)
	}
	s.m.HandleRegular(&evs.Configuration{ID: evs.RegularID(next), Members: members, Origins: []evs.RingID{s.ring}}, evs.DetailDaemons, &s.fx)
	s.ring = next
	if len(s.fx.Submits) != 1 || s.m.More() {
		s.t.Fatalf("%d messages, and more work: %v", len(s.fx.Submits), s.m.More())
	}
	digest := s.fx.Submits[0].Payload
	s.fx.Reset()
	s.m.HandleMessage(s.me, evs.Agreed, digest, &s.fx)
	if !s.fx.Ready {
		s.t.Fatal("not ready")
	}
	s.fx.Reset()
}
