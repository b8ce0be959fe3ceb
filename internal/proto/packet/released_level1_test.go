// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"evensong/internal/proto/evs"
)

// A meaning is the content of a recorded packet.
type meaning struct {
	kind Kind
	body any
}

var level1Sender = evs.ProcID{Name: "a", Inc: 0x0102030405060708}

// level1Meanings describes testdata/139d1700.txt. No two flags are set in the same packets, so that a swap shows.
func level1Meanings() map[string]meaning {
	a := level1Sender
	b := evs.ProcID{Rank: 1, Name: "b", Inc: 11}
	ring := evs.RingID{Seq: 12, Rep: a.Inc}
	addr := netip.MustParseAddrPort("192.0.2.1:4803")
	quorum := Quorum{
		Standing: Standing{Kind: QuorumOfSeveral, Ring: 13}, Version: ListVersion{Epoch: 14, Term: 15, Since: 16},
		Count: 5, Voters: Bits{3},
	}
	row := func(id evs.ProcID, at netip.AddrPort, q Quorum) ProcInfo {
		return ProcInfo{
			ID: id, State: StateGather, Addr: at, Version: 17, RingSeq: 18, Ring: ring, Heard: Bits{3},
			Lists: NewLists(0x1300, true), Quorum: q,
		}
	}
	join := func(timing Timing, others ...ProcInfo) *Join {
		timing.Sent = StampOf(20 * time.Second)
		timing.Longest, timing.Next = 22*time.Millisecond, 21*time.Millisecond
		timing.Echoes = []Echo{{Proc: 1, Stamp: 23}}
		return &Join{
			State: StateGather, TokenTimeout: 250, ProbeInterval: 200, Proposal: Bits{1}, Listed: Bits{3},
			Poor: Bits{2}, Level1: true, Timing: timing, Facts: []byte{},
			Procs: append([]ProcInfo{row(a, netip.AddrPort{}, quorum)}, others...),
		}
	}
	brief := join(Timing{Chosen: true})
	brief.Named = []evs.Incarnation{b.Inc}
	claim := func(s Standing) Claim {
		return Claim{
			Verdict: ClaimTaken, Level1: true, Standing: s, Number: 24, Asker: b.Inc, Holder: 25, AskerAddr: addr,
			HolderAddr: netip.MustParseAddrPort("[2001:db8::1]:4803"), Name: "b",
		}
	}
	roster := func(r Roster) Roster {
		r.Version, r.Acked = 26, 27
		r.To, r.Family = b.Inc, 28
		r.Name = "a"
		r.Configured = []NameHash{HashName("a")}
		r.Stored = []NameHash{HashName("b"), HashName("c")}
		return r
	}
	return map[string]meaning{
		"join with a repeated quorum": {KindJoin, join(Timing{Stalled: true}, row(b, addr, quorum))},
		"join with an unknown quorum": {KindJoin, join(Timing{Slow: true}, row(b, addr, Quorum{}))},
		"join with a late path":       {KindJoin, join(Timing{Late: Bits{2}}, row(b, addr, quorum))},
		"brief join":                  {KindJoin, brief},
		"claim without a quorum":      {KindClaim, claim(Standing{Kind: NoQuorum})},
		"claim of a lone voter":       {KindClaim, claim(Standing{Kind: QuorumAlone})},
		"claim with one voter":        {KindClaim, claim(Standing{Kind: QuorumOfOne, Ring: 29})},
		"roster that seeks":           {KindRoster, Roster{Asks: true, Family: 28, Name: "a", Seeks: "b"}},
		"borrowed roster":             {KindRoster, roster(Roster{IsBorrowed: true})},
		"roster that names you":       {KindRoster, roster(Roster{NamesYou: true})},
		"roster that knows you":       {KindRoster, roster(Roster{KnowsYou: true})},
		"commit": {KindCommit, &Commit{Ring: ring, Round: 1, Entries: []CommitEntry{
			{ID: a, Filled: true, OldRing: evs.RingID{Seq: 1, Rep: a.Inc}, Obligation: Bits{1}}, {ID: b, Addr: addr},
		}}},
	}
}

// encode returns the packet that a daemon of a level sends, and its header.
func (m meaning) encode(level evs.Features) ([]byte, Header) {
	s, b := NewSealer("sim", level1Sender), make([]byte, HeaderSize)
	h := Header{Kind: m.kind, Sender: level1Sender.Inc, Counter: 1}
	switch body := m.body.(type) {
	case *Join:
		h.Features, h.Condition = level, CallsRoll
		b = AppendJoin(b, body)
		s.SealJoin(b, m.kind, h.Features, h.Condition)
	case *Commit:
		h.Features = level
		b = AppendCommit(b, body)
		s.SealCommit(b, h.Features)
	case Claim:
		b = AppendClaim(b, &body)
		s.Seal(b, m.kind)
	case *Token:
		b = AppendToken(b, body)
		s.Seal(b, m.kind)
	case Offer:
		b = AppendOffer(b, body)
		s.Seal(b, m.kind)
	case Roster:
		b = AppendRoster(b, &body)
		s.Seal(b, m.kind)
	}
	return b, h
}

func (m meaning) parse(body []byte) (any, error) {
	switch m.body.(type) {
	case *Join:
		return ParseJoin(body)
	case *Commit:
		return ParseCommit(body)
	case Claim:
		return ParseClaim(body)
	case *Token:
		token := new(Token)
		return token, ParseToken(body, token)
	case Offer:
		return ParseOffer(body)
	}
	return ParseRoster(body)
}

// Level 1 is frozen: the packets of release 0.5.0 keep their meaning and their bytes. A change needs a new level.
func TestLevel1AsReleased(t *testing.T) {
	packets := recordedPackets(t, "testdata/139d1700.txt")
	for form, want := range level1Meanings() {
		sent, header := want.encode(evs.Level1)
		if !bytes.Equal(sent, packets[form]) {
			t.Errorf("FROZEN: %s:\n got %x\nwant %x", form, sent, packets[form])
		}
		want.checkParsed(t, form, packets[form], header)
	}
}

// checkParsed checks that a recorded packet has this meaning and the header.
func (m meaning) checkParsed(t *testing.T, form string, recorded []byte, header Header) {
	t.Helper()
	h, body, err := Open(ClusterID("sim"), recorded)
	if err != nil || h != header {
		t.Errorf("FROZEN: %s has the header %+v, want %+v: %v", form, h, header, err)
	}
	got, err := m.parse(body)
	if err != nil || !reflect.DeepEqual(got, m.body) {
		t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", form, err, got, m.body)
	}
}
