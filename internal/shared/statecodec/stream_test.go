// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"
)

// largestWrite is a Sink that keeps only the size of the largest write.
type largestWrite struct{ bytes int }

func (*largestWrite) Rewind() {}

func (w *largestWrite) Write(b []byte) (int, error) {
	w.bytes = max(w.bytes, len(b))
	return len(b), nil
}

// streams checks large collections of a value: their snapshots have the bytes of Marshal, and arrive in small parts.
func streams[T any](t *testing.T, value T) {
	type row = pair[T, string]
	list := slices.Repeat([]row{{value, strings.Repeat("x", 500)}}, 2001)
	table := map[int]row{}
	for i := range list {
		table[i] = list[i]
	}
	for _, state := range []any{&list, &table, (*[2001]row)(list), pairOf(1, []map[int]row{nil, table, {}})} {
		want, _ := Marshal(state) // an error makes the bytes differ
		if !bytes.Equal(mustTake(t, state).Bytes, want) {
			t.Errorf("RELEASED: %T has other bytes", state)
		}
		var w largestWrite
		err := SaveValues(JSON{}, state, &w)
		if err != nil || w.bytes > len(want)/4 {
			t.Errorf("MEMORY: %T: %d of %d bytes in one write; %v", state, w.bytes, len(want), err)
		}
	}
}

// byPointer has its own JSON only where it is addressable.
type byPointer struct{ N int }

func (*byPointer) MarshalText() ([]byte, error) { return []byte("text"), nil }

func TestLargeStatesStream(t *testing.T) {
	streams(t, "<\xff")
	streams(t, []byte{1})
	streams(t, big.NewInt(1))
	streams(t, byPointer{})
	streams(t, map[upperKey]*int{"a": nil})
}

// An odd value counts in each part of the JSON, also if earlier parts are written already.
func TestOddValuesInLargeStates(t *testing.T) {
	for _, at := range []int{0, 999} {
		for _, odd := range []pair[string, float64]{{"\xff", 0}, {"", math.Inf(1)}} {
			state := slices.Repeat([]pair[string, float64]{{strings.Repeat("x", 500), 1}}, 1000)
			state[at] = odd
			got, s := roundTrip(t, &state)
			if !slices.Equal(*got, state) || bytes.Index(s.Bytes, []byte(digestPrefix)) > 0 {
				t.Errorf("RESTORE: %v at %d", odd, at)
			}
		}
	}
}
