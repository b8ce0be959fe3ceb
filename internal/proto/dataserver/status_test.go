// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// A client that has seen a lost update begins again, and ends with the right identity and status.
func TestStartOver(t *testing.T) {
	entries := [][]byte{update.AppendBegin(nil, 1000), liveRules, update.AppendRegister(nil, 7), update.AppendRaise(nil, 5000)}
	later := data.New(1000)
	for _, e := range entries {
		later.Apply(e)
	}
	commits := Input{Kind: InputStatus, Epoch: 1000, Status: Status{Commits: true}}
	copied := commits
	copied.Snapshot = later.Snapshot()
	open := func(position uint64) Input {
		return Input{Kind: InputOpen, Conn: 1, Open: &Open{Copy: 1, Kind: uint8(update.Map), Epoch: 1000, Position: position, Space: "s", Object: "m"}}
	}
	all := Input{Kind: InputEntries, Entries: entries}
	o := update.Operation{Client: later.Registration(7), Number: 2, Confirmed: 1, Space: "s", Object: "n"}
	for name, x := range map[string]struct {
		inputs []Input
		lost   bool
	}{
		"version before the gap": {[]Input{commits, all, open(3)}, false},
		"version after the gap":  {[]Input{commits, all, open(4000)}, false},
		"skipped version":        {[]Input{commits, all, open(4)}, true},
		"second copy":            {[]Input{commits, all, open(4), open(5)}, false},
		"daemon copies the data": {[]Input{{Kind: InputStatus, Epoch: 1000}, open(7), copied}, true},
		"lost operation": {[]Input{commits, all, {Kind: InputClient, Conn: 1, Client: o.Client},
			{Kind: InputEntries, Entries: [][]byte{o.AppendAdd(nil, 1)}}}, true},
	} {
		m := New(1 << 32)
		var fx Effects
		for _, in := range append([]Input{{Kind: InputConnOpened, Conn: 1}}, x.inputs...) {
			fx.Reset()
			m.HandleInput(&in, &fx)
		}
		var got []byte
		for _, f := range fx.Frames {
			got = append(got, f.Bytes...)
		}
		const known = frame.NativeDataOpenFlags | frame.NativeDataShares | frame.NativeDataTerms |
			frame.NativeDataEarly | frame.NativeDataBlockers
		const flags = frame.NativeDataCommits | known
		want := frame.AppendNativeData(nil, &frame.NativeDataInfo{Epoch: 1001, Flags: flags})
		want = frame.AppendNativeData(want, &frame.NativeDataInfo{Epoch: 1000, Flags: flags})
		if fx.Lost != x.lost || bytes.HasSuffix(got, want) != x.lost {
			t.Errorf("%s: lost is %t, and the frames are %q", name, fx.Lost, got)
		}
	}
}

// Clients learn of chained swaps when the data gets rules 7. Those of 0.8.0 would refuse the field.
func TestAnnouncesChains(t *testing.T) {
	for _, wantsIDs := range []bool{false, true} {
		m := New(1 << 32)
		var last frame.NativeDataInfo
		handle := func(in Input) {
			var fx Effects
			m.HandleInput(&in, &fx)
			for _, f := range fx.Frames {
				last, _ = frame.ParseNativeData(f.Bytes[frame.NativeHeaderSize:])
			}
		}
		handle(Input{Kind: InputConnOpened, Conn: 1, WantsIDs: wantsIDs})
		handle(Input{Kind: InputStatus, Epoch: 1000, Status: Status{Commits: true}})
		handle(Input{Kind: InputEntries, Entries: [][]byte{update.AppendBegin(nil, 1000)}})
		for _, rules := range []uint64{6, 7} {
			handle(Input{Kind: InputEntries, Entries: [][]byte{update.AppendRules(nil, rules)}})
			if last.Epoch != 1000 || last.Chains != (wantsIDs && rules == 7) {
				t.Errorf("with rules %d, a client that wants IDs (%t) gets %+v", rules, wantsIDs, last)
			}
		}
	}
}
