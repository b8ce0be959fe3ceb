// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"encoding/hex"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

var (
	sampleMark  = Mark{0xa1, 0xb2, Point{30, 0xc3, 2}}
	sampleBase  = Base{sampleMark, 400, 2, 0xd4, []End{{0xe5, 20}}, []uint64{33}}
	sampleStore = Store{ID: 0xf6, Written: 9, Name: "a", Address: "h:1", Key: [32]byte{1}, Secret: [16]byte{2},
		State: Ready, Content: Content{Mark: sampleMark}, Checked: 3, Synced: 4, Lag: 5, Stuck: 6, Received: 7,
		LogBytes: 8, LogSize: 9, Copies: 10, Rules: 11, Held: 12, Shape: 13, Generation: 14,
		Results: Interval{15, 16, 17}, Differs: []uint32{18}, Members: []string{"a", "b"}, Operation: "o"}
)

// Stores, logs and backups keep these forms, and programs of different releases exchange them.
func TestStoredForms(t *testing.T) {
	const mark = "evensong1 a1 b2 30 c3 2"
	if sampleMark.String() != mark || ParseMark(mark) != sampleMark {
		t.Errorf("the mark is %v", sampleMark)
	}

	const base = `{"Position":5,"Version":2147483647,"Shape":0,"Bytes":0,"Pieces":0,"Hash":"` + emptyHash +
		`","Writer":"evensong1 00000000000000a1 00000000000000b2 000000000000001e 00000000000000c3 0000000000000002 ` +
		`0000000000000190 0000000000000002 00000000000000d4 0000000000000001 00000000000000e5 0000000000000014 ` +
		`0000000000000021"}`
	b, position, err := ParseBase([]byte(base))
	if string(sampleBase.Encode(5)) != base || position != 5 || !reflect.DeepEqual(b, sampleBase) {
		t.Errorf("the base is %s, and %+v: %v", sampleBase.Encode(5), b, err)
	}

	entry := "010400" + "01" + strings.Repeat("00", 31) + "02" + strings.Repeat("00", 15) + "0161" + "03683a31" +
		"00000000000000a1" + "00000000000000b2" + "00000000000000c3" + "0000000000000003" +
		"0000000d" + "0000000e" + "00000011" + "1e0405060708090f10" + "020a0b0c" + "0100000012" + "0201610162" + "016f"
	value, _ := hex.DecodeString(entry + "ffff") // a later release may append fields
	s, err := ParseStore("!store/00000000000000f6", value, 9)
	if hex.EncodeToString(sampleStore.Encode()) != entry || !reflect.DeepEqual(s, sampleStore) {
		t.Errorf("the entry is %x, and %+v: %v", sampleStore.Encode(), s, err)
	}

	var p Point
	p.Advance(&update.Envelope{Time: 1, Version: 2, Number: 3, Sender: []byte("s"), Operation: []byte("o")}, false)
	p.Advance(nil, true)
	if want := (Point{2, 0xd3de3e4f877494e, 2}); p != want {
		t.Errorf("the chain is %#x", p)
	}
	if got := HashResult(1, []byte("r")); got != 0xb352f8b4 {
		t.Errorf("the hash of a result is %#x", got)
	}
}

// The daemons accept 512 bytes of key and value in full data.
func TestBriefEntryFits(t *testing.T) {
	s := Store{Name: "a", Address: strings.Repeat("x", MaxNames-1), Differs: make([]uint32, MaxDiffers)}
	for _, n := range s.numbers() {
		*n = 1<<56 - 1
	}
	for _, n := range s.integers() {
		*n = math.MaxInt32
	}
	if n := len(s.EntryKey()) + len(s.Encode()); n > 512 {
		t.Errorf("a brief entry has %d bytes", n)
	}
}

func FuzzMark(f *testing.F) {
	f.Add(sampleMark.String())
	f.Add("unmarked")
	f.Fuzz(func(t *testing.T, text string) {
		m := ParseMark(text)
		if m != (Mark{}) && m.String() != text {
			t.Errorf("%q gives %v", text, m)
		}
	})
}

func FuzzBase(f *testing.F) {
	f.Add(sampleBase.Encode(5))
	f.Fuzz(func(t *testing.T, value []byte) {
		b, position, err := ParseBase(value)
		again, _, _ := ParseBase(b.Encode(position))
		if err == nil && !reflect.DeepEqual(b, again) {
			t.Errorf("%q gives %+v, and then %+v", value, b, again)
		}
	})
}

func FuzzStore(f *testing.F) {
	f.Add(sampleStore.EntryKey(), sampleStore.Encode())
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		s, err := ParseStore(key, slices.Clip(value), 1)
		again, _ := ParseStore(key, s.Encode(), 1)
		if err == nil && !reflect.DeepEqual(s, again) {
			t.Errorf("%x gives %+v, and then %+v", value, s, again)
		}
	})
}
