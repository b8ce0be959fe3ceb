// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// filled returns a state in which the space "web" has no room for another entry.
func filled(rules uint64, limit, room int) (*State, *session) {
	s := newWithRules(rules)
	s.spaceLimit = room
	s.Apply(update.AppendLimit(nil, uint64(limit)))
	c := enter(s, 1)
	c.Space = "web"
	for size := 1 << 16; size > 0; c.Confirmed = c.Number {
		if c.transact(nil, put("cache", fmt.Sprint(c.Number),
			strings.Repeat("x", size))).Answer.Outcome == update.Full {
			size /= 2
		}
	}
	return s, c
}

// lockAll takes locks until one is refused, and returns their number and the refusal.
func lockAll(c *session) (n int, why string) {
	for ; ; n++ {
		c.Confirmed = c.Number
		w := putEphemeral(fmt.Sprint("lock:", c.Number), "key")
		w.Value = make([]byte, 100)
		a := c.transact(nil, w).Answer
		if a.Outcome != update.Done {
			return n, string(a.Value)
		}
	}
}

// Only small entries by which programs coordinate get the reserve, at either limit, and only with rules 2.
func TestReserve(t *testing.T) {
	large := putEphemeral("lock:l", "large")
	large.Value = make([]byte, reserveEntry)
	for _, x := range []struct {
		name   string
		want   update.Outcome
		writes []update.Write
	}{
		{"lock", update.Done, []update.Write{putEphemeral("lock:l", "k")}},
		{"election", update.Done, []update.Write{putEphemeral("lead:l", "k")}},
		{"split", update.Done, []update.Write{putEphemeral("split:l", "k"),
			{Do: update.WriteDelete, Kind: update.Map, Object: "split:l", Key: "old"}}},
		{"copy of a state machine", update.Done,
			[]update.Write{{Do: update.WriteEphemeral, Kind: update.Log, Object: "sum", Key: "!copy/p"}}},
		{"answer of a state machine", update.Full,
			[]update.Write{{Do: update.WriteEphemeral, Kind: update.Log, Object: "sum:answers", Key: "q/1"}}},
		{"ephemeral entry", update.Full, []update.Write{putEphemeral("servers", "k")}},
		{"lasting entry in a lock", update.Refused, []update.Write{put("lock:l", "k", "")}},
		{"large entry in a lock", update.Full, []update.Write{large}},
		{"data beside a lock", update.Full, []update.Write{putEphemeral("lock:l", "k"), put("m", "k", "")}},
	} {
		for _, limits := range [][2]int{{1 << 20, update.SpaceBytes}, {DefaultBytes, 1 << 20}} {
			for rules, want := range map[uint64]update.Outcome{1: update.Full, 2: x.want} {
				s, c := filled(rules, limits[0], limits[1])
				got := c.transact(nil, x.writes...).Answer.Outcome
				if got != want || s.CheckInvariants() != nil {
					t.Errorf("RESERVE: %s, rules %d, limits %d: %v, want %v; %v",
						x.name, rules, limits, got, want, s.CheckInvariants())
				}
			}
		}
	}
}

// The reserve ends, whatever an operator does with the limit, and returns when its entries end.
func TestReserveIsBounded(t *testing.T) {
	testlong.Test(t, "large data")
	for _, x := range []struct{ limit, room, lowered int }{
		{8 << 20, update.SpaceBytes, 8 << 20}, {8 << 20, update.SpaceBytes, 1 << 20},
		{DefaultBytes, 1 << 20, DefaultBytes},
	} {
		s, c := filled(2, x.limit, x.room)
		before := s.Bytes()
		s.Apply(update.AppendLimit(nil, uint64(x.lowered)))
		n, why := lockAll(c)
		if n < 5000 || s.Bytes() > before+ReserveBytes+200 || !strings.Contains(why, "used up their reserve of 4 MiB") {
			t.Errorf("RESERVE: %+v: %d locks in %d bytes: %s", x, n, s.Bytes()-before, why)
		}
		s.Apply(update.AppendLimit(nil, uint64(x.lowered)))
		c.reload(t)
		s = c.s
		if more, _ := lockAll(c); more > 0 {
			t.Errorf("RESERVE: %+v: %d more locks after a restore", x, more)
		}
		s.Apply(update.AppendLeave(nil, c.Client))
		c = enter(s, 2)
		c.Space = "web"
		if again, _ := lockAll(c); again < n-100 {
			t.Errorf("RESERVE: %+v: %d locks after %d have ended", x, again, n)
		}
	}
}

// Data that exceeds its limit gets the reserve with rules 2. A daemon that has restored it computes the same state.
func TestReserveAfterUpgrade(t *testing.T) {
	s, c := filled(1, 8<<20, update.SpaceBytes)
	s.Apply(update.AppendLimit(nil, 1<<20))
	s.Apply(c.next("cache").AppendDelete(nil, "0"))
	if _, why := lockAll(c); !strings.HasSuffix(why, "raise DataLimit") {
		t.Errorf("with rules 1: %s", why)
	}
	s.Apply(c.next("cache").AppendDelete(nil, "1"))
	restored, _ := Restore(s.Snapshot(), nil)
	s.Apply(update.AppendRules(nil, 2))
	restored.Apply(update.AppendRules(nil, 2))
	if !slices.Equal(slices.Concat(s.Snapshot()...), slices.Concat(restored.Snapshot()...)) {
		t.Error("RESERVE: the restored state differs")
	}
	if n, why := lockAll(c); n < 5000 {
		t.Errorf("RESERVE: %d locks: %s", n, why)
	}
}

// A refusal names one limit, also when the client repeats the operation. The sum does not depend on the text.
func TestWhyFull(t *testing.T) {
	for _, x := range []struct {
		limit, room      int
		space, want, not string
	}{
		{1 << 20, update.SpaceBytes, "web", "DataLimit (1 MiB)", "space is full"},
		{3 << 19, update.SpaceBytes, "empty", "DataLimit (1.5 MiB)", "space is full"},
		{DefaultBytes, 1 << 20, "web", `"web" has reached the limit of 1 MiB`, "DataLimit"},
	} {
		s, c := filled(1, x.limit, x.room)
		c.Space = x.space
		u := c.next("n").AppendAdd(nil, 1)
		without := *s
		without.at++
		without.digest(&Applied{Client: c.Client, Number: c.Number, Answer: Answer{Outcome: update.Full}})
		for range 2 {
			why := string(s.Apply(u).Answer.Value)
			if !strings.Contains(why, x.want) || strings.Contains(why, x.not) || s.Sum() != without.Sum() {
				t.Errorf("%+v: %s; sum %x, want %x", x, why, s.Sum(), without.Sum())
			}
		}
	}
}
