// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var (
	sampleMark  = Mark{0xa1, 0xb2, Point{30, 0xc3, 2}}
	sampleBase  = Base{sampleMark, 400, 2, 0xd4, []End{{0xe5, 20}}, []uint64{33}}
	sampleStore = Store{ID: 0xf6, Written: 9, Name: "a", Address: "h:1", Key: [32]byte{1}, Secret: [16]byte{2},
		State: Ready, Content: Content{Mark: sampleMark}, Checked: 3, Synced: 4, Lag: 5, Stuck: 6, Received: 7,
		LogBytes: 8, LogSize: 9, Copies: 10, Rules: 11, Held: 12, Shape: 13, Generation: 14,
		Results: Interval{15, 16, 17}, Differs: []uint32{18}, Members: []string{"a", "b"}, Operation: "o"}
)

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
