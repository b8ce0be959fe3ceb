// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"evensong/internal/proto/evs"
)

// releasedPackets are the packets of testdata/2c9308f.txt by form.
func releasedPackets(t testing.TB) map[string][]byte {
	t.Helper()
	return recordedPackets(t, "testdata/2c9308f.txt")
}

func recordedPackets(t testing.TB, path string) map[string][]byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	packets := map[string][]byte{}
	for line := range strings.Lines(string(text)) {
		form, digits, ok := strings.Cut(line, ": ")
		if line[0] == '#' || !ok {
			continue
		}
		var b []byte
		for _, part := range strings.Fields(digits) {
			if zeros, ok := strings.CutPrefix(part, "00*"); ok {
				n, err := strconv.Atoi(zeros)
				if err != nil {
					t.Fatalf("%s: %v", form, err)
				}
				b = append(b, make([]byte, n)...)
				continue
			}
			more, err := hex.DecodeString(part)
			if err != nil {
				t.Fatalf("%s: %v", form, err)
			}
			b = append(b, more...)
		}
		packets[form] = b
	}
	return packets
}

// Packets of release 0.0.1 keep their meaning and their bytes, so that daemons of both releases can form one ring.
func TestReleased(t *testing.T) {
	a := evs.ProcID{Rank: 0, Name: "a", Inc: 0x42642b7adeb86312}
	b := evs.ProcID{Rank: 1, Name: "b", Inc: 0xb58675a20f6d053b}
	c := evs.ProcID{Rank: 2, Name: "c", Inc: 0xfbe6660c62e39b15}
	atA, atB, atC := netip.MustParseAddrPort("10.0.0.0:4803"), netip.MustParseAddrPort("10.0.0.1:4803"), netip.MustParseAddrPort("10.0.0.2:4803")
	ring := func(n uint64, rep evs.ProcID) evs.RingID { return evs.RingID{Seq: n, Rep: rep.Inc} }
	const rule = 0x0c07ed9056063117 // of the voters a, b and c

	join := func(state JoinState, proposal, listed byte, procs ...ProcInfo) *Join {
		return &Join{State: state, Accelerated: true, TokenTimeout: 250, ProbeInterval: 200, Proposal: Bits{proposal}, Listed: Bits{listed}, Procs: procs, Facts: []byte{}}
	}
	entry := func(id evs.ProcID, addr netip.AddrPort) CommitEntry {
		return CommitEntry{ID: id, Addr: addr, Filled: true, OldRing: ring(1, id), Obligation: Bits{1}, Rule: rule, Vouches: true}
	}
	pieces := func(list ...Piece) (out []byte) {
		for _, p := range list {
			out = append(AppendPieceHeader(out, p, len(p.Bytes)), p.Bytes...)
		}
		return out
	}
	from := func(text string, zeros int) []byte {
		begin, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		return append(begin, make([]byte, zeros)...)
	}
	const (
		// The message is from client x to group g. 300 zeros follow it.
		message = "010101000400000080010080010000000000000078" + "0167"
		wrapped = "0200000000000000" + "1263b8de7a2b6442" + "2b00000000000000" + // a packet of the old ring, with this position
			"5a00000000000000" + "2500000000000000" + "0000" + "1b004301" + message
	)

	type packet struct {
		sender  evs.ProcID
		counter uint64
		body    any
	}
	meaning := map[string]packet{
		"join": {b, 2, join(StateGather, 1, 7,
			ProcInfo{ID: b, State: StateGather, Version: 3, RingSeq: 1, Ring: ring(1, b), Heard: Bits{7}},
			ProcInfo{ID: a, Addr: atA, State: StateGather, Version: 2, RingSeq: 1, Ring: ring(1, a), Heard: Bits{2}},
			ProcInfo{ID: c, Addr: atC, State: StateGather, Version: 2, RingSeq: 1, Ring: ring(1, c), Heard: Bits{4}})},
		"join of a daemon that leaves": {b, 90, join(StateLeaving, 0, 7,
			ProcInfo{ID: b, State: StateLeaving, Version: 28, RingSeq: 3, Ring: ring(3, a), Heard: Bits{3}},
			ProcInfo{ID: a, Addr: atA, State: StateOperational, Version: 26, RingSeq: 3, Ring: ring(3, a), Heard: Bits{3}},
			ProcInfo{ID: c, Addr: atC, State: StateOperational, Version: 19, RingSeq: 2, Ring: ring(2, a), Heard: Bits{7}})},
		"probe": {a, 22, join(StateOperational, 0, 7,
			ProcInfo{ID: a, State: StateOperational, Version: 16, RingSeq: 2, Ring: ring(2, a), Heard: Bits{7}},
			ProcInfo{ID: b, Addr: atB, State: StateGather, Version: 15, RingSeq: 1, Ring: ring(1, b), Heard: Bits{7}},
			ProcInfo{ID: c, Addr: atC, State: StateGather, Version: 15, RingSeq: 1, Ring: ring(1, c), Heard: Bits{7}})},
		"commit in round 1": {a, 15, &Commit{Ring: ring(2, a), Round: 1, Accelerated: true,
			Entries: []CommitEntry{entry(a, netip.AddrPort{}), {ID: b, Addr: atB}, {ID: c, Addr: atC}}}},
		"commit in round 2": {a, 16, &Commit{Ring: ring(2, a), Round: 2, Accelerated: true,
			Entries: []CommitEntry{entry(a, netip.AddrPort{}), entry(b, atB), entry(c, atC)}}},
		"token":                               {a, 18, &Token{Ring: ring(2, a), TokenSeq: 1, ARUID: NoMember}},
		"token after recovery":                {a, 21, &Token{Ring: ring(2, a), TokenSeq: 4, ARUID: NoMember, HasInstall: true}},
		"token after recovery with a request": {b, 42, &Token{Ring: ring(2, a), TokenSeq: 50, Seq: 40, ARU: 8, ARUID: 1, Sender: 1, HasInstall: true, RTR: []Range{{9, 1}}}},
		"hurry":                               {b, 24, Hurry{Ring: ring(2, a), Sender: 1}},
		"reach":                               {a, 17, Question{Ring: ring(2, a), Number: 1}},
		"reach answer":                        {b, 17, Question{Ring: ring(2, a), Sender: 1, Number: 1}},
		"size":                                {a, 75, Question{Ring: ring(2, a), Number: 1}},
		"size answer":                         {c, 43, Question{Ring: ring(2, a), Sender: 2, Number: 1}},
		"data": {a, 24, &Data{Ring: ring(2, a), Seq: 1, Visit: 9, Count: 1, Flags: FlagPostToken, Pieces: pieces(
			Piece{Service: evs.Agreed, First: true, Last: true, Bytes: from("050101000000000002000000000000001263b8de7a2b64420000", 0)})}},
		"data with filler": {a, 45, &Data{Ring: ring(2, a), Seq: 12, Visit: 45, Count: 7, Filler: 37, Pieces: pieces(
			Piece{Service: evs.FIFO, Last: true, Stream: 1, Bytes: from("", 56)},
			Piece{Service: evs.FIFO, First: true, Last: true, Bytes: from(message, 300)})}},
		"data retransmitted": {c, 44, &Data{Ring: ring(2, a), Seq: 9, Visit: 45, Count: 4, Flags: FlagRetransmit, Pieces: pieces(
			Piece{Service: evs.FIFO, First: true, Last: true, Bytes: from(message, 300)},
			Piece{Service: evs.FIFO, First: true, Stream: 1, Bytes: from("43010000"+message, 66)})}},
		"data in recovery": {a, 137, &Data{Ring: ring(3, a), Seq: 1, Count: 1, Pieces: pieces(
			Piece{Service: evs.Agreed, First: true, Recovery: true, Stream: 1, Bytes: append(from("2a020000"+wrapped, 300), from("0b01b500"+"43010000"+message, 16)...)})}},
	}
	for form, b := range releasedPackets(t) {
		want, ok := meaning[form]
		if !ok {
			t.Errorf("%s: the test does not know its meaning", form)
			continue
		}
		h, body, err := Open(ClusterID("sim"), bytes.Clone(b))
		if err != nil || h.Sender != want.sender.Inc || h.Counter != want.counter {
			t.Errorf("%s: header %+v, %v; want the one of %v with the number %d", form, h, err, want.sender, want.counter)
			continue
		}
		var got any
		again := make([]byte, HeaderSize)
		switch w := want.body.(type) {
		case *Join:
			got, err = ParseJoin(body)
			again = AppendJoin(again, w)
		case *Commit:
			got, err = ParseCommit(body)
			again = AppendCommit(again, w)
		case *Token:
			var k Token
			err = ParseToken(body, &k)
			got, again = &k, AppendToken(again, w)
		case Hurry:
			got, err = ParseHurry(body)
			again = AppendHurry(again, w)
		case Question:
			got, err = ParseQuestion(h.Kind, body)
			again = AppendQuestion(again, w)
			if form == "size" {
				again = append(again, make([]byte, 600-len(again))...) // to the length that it asks about
			}
		case *Data:
			var d Data
			err = ParseData(body, &d)
			got = &d
			again = AppendFiller(append(make([]byte, DataOffset), w.Pieces...), int(w.Filler))
			PutDataHeader(again, w)
		}
		if err != nil || !reflect.DeepEqual(got, want.body) {
			t.Errorf("%s, %v:\n got %.500s\nwant %.500s", form, err, fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want.body))
		}
		s := NewSealer("sim", want.sender)
		s.counter = want.counter - 1
		if s.Seal(again, h.Kind); !bytes.Equal(again, b) {
			t.Errorf("%s:\n got %.250x\nwant %.250x", form, again, b)
		}
	}
}
