// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testrelease"
)

// A meaning is the content of a recorded packet.
type meaning struct {
	kind Kind
	body any
}

var frozenSender = evs.ProcID{Name: "a", Inc: 0x0102030405060708}

// membershipMeanings describes the packets of the membership. No two flags are set in the same packets, so that a swap
// shows.
func membershipMeanings() map[string]meaning {
	a := frozenSender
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
			Poor: Bits{2}, IsTimed: true, Timing: timing, Facts: []byte{},
			Procs: append([]ProcInfo{row(a, netip.AddrPort{}, quorum)}, others...),
		}
	}
	brief := func(timing Timing) *Join {
		j := join(timing)
		j.Named = []evs.Incarnation{b.Inc}
		return j
	}
	extended := join(Timing{}, row(b, addr, Quorum{}))
	extended.IsTimed = false
	extended.Timing = Timing{}
	extended.Procs[0].Quorum = Quorum{}
	plain := func(state JoinState) *Join {
		return &Join{
			State: state, Accelerated: true, TokenTimeout: 250, ProbeInterval: 200, Proposal: Bits{0}, Listed: Bits{1},
			Procs: []ProcInfo{{ID: a, State: state, Version: 17, RingSeq: 18, Ring: ring, Heard: Bits{1}}},
			Facts: []byte("facts"),
		}
	}
	voter := CommitEntry{
		ID: b, Addr: addr, Filled: true, OldRing: ring, OldARU: 30, OldHigh: 31, OldStable: 32, Obligation: Bits{2},
		Rule: 33, Vouches: true,
	}
	asked := func(c Claim) Claim {
		c.Verdict = ClaimAsked
		c.Asker = a.Inc
		c.Name = "a"
		return c
	}
	claim := func(s Standing) Claim {
		return Claim{
			Verdict: ClaimTaken, HasStanding: true, Standing: s, Number: 24, Asker: b.Inc, Holder: 25, AskerAddr: addr,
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
	meanings := map[string]meaning{
		"join with a repeated quorum": {KindJoin, join(Timing{Stalled: true}, row(b, addr, quorum))},
		"join with an unknown quorum": {KindJoin, join(Timing{Slow: true}, row(b, addr, Quorum{}))},
		"join with a late path":       {KindJoin, join(Timing{Late: Bits{2}}, row(b, addr, quorum))},
		"brief join":                  {KindJoin, brief(Timing{Chosen: true})},
		"join without groups":         {KindJoin, brief(Timing{NoGroups: true})},
		"extended join":               {KindJoin, extended},
		"plain probe":                 {KindProbe, plain(StateOperational)},
		"probe while forming":         {KindProbe, plain(StateForming)},
		"good-bye":                    {KindJoin, plain(StateLeaving)},
		"claim in place":              {KindClaim, asked(Claim{Placed: true})},
		"established claim":           {KindClaim, asked(Claim{Established: true})},
		"free name":                   {KindClaim, Claim{Verdict: ClaimFree, Settled: true, Asker: b.Inc, Name: "b"}},
		"living holder":               {KindClaim, Claim{Verdict: ClaimTaken, Alive: true, Asker: b.Inc, Holder: 25, Name: "b"}},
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
		"commit in round 2": {KindCommit, &Commit{Ring: ring, Round: 2, Accelerated: true, Entries: []CommitEntry{
			{ID: a, Filled: true, Obligation: Bits{1}, Rule: 33}, voter,
		}}},
	}
	for _, stretch := range []uint8{2, 3, 4, 6, 8, 12, 16} {
		meanings[fmt.Sprint("join with stretch ", stretch)] = meaning{KindJoin, brief(Timing{Stretch: stretch})}
	}
	return meanings
}

// ringMeanings describes the packets of a ring.
func ringMeanings() map[string]meaning {
	ring := evs.RingID{Seq: 12, Rep: frozenSender.Inc}
	token := func(t Token) meaning {
		t.Ring, t.TokenSeq = ring, 13
		t.Seq, t.ARU = 99, 14
		t.ARUID, t.Sender = 1, 2
		t.FCC, t.Backlog = 15, 16
		t.RTR = []Range{{First: 17, Count: 3}}
		return meaning{KindToken, &t}
	}
	data := func(d Data, pieces ...Piece) meaning {
		d.Ring = ring
		d.Seq = 21
		d.Visit = 22
		d.Count = 23
		d.Sender = 2
		for _, p := range pieces {
			d.Pieces = append(AppendPieceHeader(d.Pieces, p, 4), "text"...)
		}
		return meaning{KindData, &d}
	}
	whole := func(s evs.Service) Piece { return Piece{Service: s, First: true, Last: true} }
	question := Question{Ring: ring, Sender: 1, Asker: 1, Number: 18}
	answer := Question{Ring: ring, Sender: 2, Asker: 1, Number: 18}
	return map[string]meaning{
		"token":                    token(Token{}),
		"token with a bottleneck":  token(Token{Bottleneck: 3}),
		"token with time in hosts": token(Token{InHosts: 0x01020304}),
		"token with both flags":    token(Token{InHosts: 19, HasInstall: true, Install: 20}),
		"data after the token":     data(Data{Flags: FlagPostToken}, whole(evs.Agreed), whole(evs.Reliable)),
		"data retransmitted":       data(Data{Flags: FlagRetransmit}, Piece{Service: evs.FIFO, First: true, Stream: 1}),
		"data that asks":           data(Data{Flags: FlagAck}, whole(evs.Safe)),
		"data with filler":         data(Data{Filler: 37}, Piece{Service: evs.Causal, Last: true, Stream: 2}),
		"data in recovery":         data(Data{}, Piece{Service: evs.Agreed, First: true, Recovery: true, Stream: 1}),
		"hurry":                    {KindHurry, Hurry{Ring: ring, Sender: 1}},
		"reach":                    {KindReach, question},
		"size answer":              {KindSize, answer},
		"offer":                    {KindOffer, Offer{Question: question, Bytes: 1400, Members: Bits{12, 1}}},
		"withdrawn offer":          {KindOffer, Offer{Question: question}},
		"acknowledged offer":       {KindOffer, Offer{Question: answer}},
		"ack":                      {KindAck, Ack{Ring: ring, Sender: 1, ARU: 25, Stable: 24}},
	}
}

// frozenLevel is the level of the recorded packets.
const frozenLevel = 4

// encode returns the packet, and its header.
func (m meaning) encode() ([]byte, Header) {
	s, b := NewSealer("sim", frozenSender), make([]byte, HeaderSize)
	h := Header{Kind: m.kind, Sender: frozenSender.Inc, Counter: 1}
	switch body := m.body.(type) {
	case *Join:
		h.Level, h.Condition = frozenLevel, CallsRoll
		b = AppendJoin(b, body)
		s.SealJoin(b, m.kind, h.Level, h.Flags, h.Condition)
		return b, h
	case *Commit:
		h.Level = frozenLevel
		b = AppendCommit(b, body)
		s.SealCommit(b, h.Level)
		return b, h
	case *Data:
		b = AppendFiller(append(make([]byte, DataOffset), body.Pieces...), int(body.Filler))
		PutDataHeader(b, body)
	case Claim:
		b = AppendClaim(b, &body)
	case *Token:
		b = AppendToken(b, body)
	case Hurry:
		b = AppendHurry(b, body)
	case Question:
		b = AppendQuestion(b, body)
	case Offer:
		b = AppendOffer(b, body)
	case Ack:
		b = AppendAck(b, body)
	case Roster:
		b = AppendRoster(b, &body)
	}
	s.Seal(b, m.kind)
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
	case *Data:
		data := new(Data)
		return data, ParseData(body, data)
	case Hurry:
		return ParseHurry(body)
	case Question:
		return ParseQuestion(m.kind, body)
	case Ack:
		return ParseAck(body)
	case Offer:
		return ParseOffer(body)
	}
	return ParseRoster(body)
}

// The packets of level 4 keep their meaning and their bytes. A change needs a new level.
func TestPacketsAsReleased(t *testing.T) {
	meanings := membershipMeanings()
	maps.Copy(meanings, ringMeanings())
	for form, want := range meanings {
		sent, header := want.encode()
		h, body, err := Open(ClusterID("sim"), testrelease.Frozen(t, testrelease.WithLarge, form, sent))
		if err != nil || h != header {
			t.Errorf("FROZEN: %s has the header %+v, want %+v: %v", form, h, header, err)
		}
		got, err := want.parse(body)
		if err != nil || !reflect.DeepEqual(got, want.body) {
			t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", form, err, got, want.body)
		}
	}
}

// These forms have no meaning in the table above: the flags of a Join, parts, and direct packets.
func TestEnvelopesAsReleased(t *testing.T) {
	s := NewSealer("sim", frozenSender)
	var headers []byte
	for _, f := range []Flags{InPlace, Healed, Kept} {
		b := make([]byte, HeaderSize)
		s.SealJoin(b, KindProbe, frozenLevel, f, 0)
		headers = append(headers, b...)
	}
	testrelease.Frozen(t, testrelease.WithLarge, "flags of probes", headers)
	testrelease.Frozen(t, testrelease.WithLarge, "conditions", []byte{
		byte(Starved), byte(StaysOut), byte(CallsRoll), byte(Accusable), byte(TimedOut), byte(LacksVoters),
		byte(Failing), byte(Lossy),
	})
	testrelease.Frozen(t, testrelease.WithLarge, "last part", s.Split(headers, 100)[2])
	direct := evs.Direct{Ring: evs.RingID{Seq: 12, Rep: 13}, Number: 14, Sender: 15, Verb: evs.VerbCall}
	testrelease.Frozen(t, testrelease.WithLarge, "direct", AppendDirect(nil, direct))
}
