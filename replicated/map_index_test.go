// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"evensong/internal/proto/frame"
	"evensong/internal/shared/statecodec"
)

// An index has the same keys as a Go map, while it grows and shrinks.
func TestIndex(t *testing.T) {
	var x index[int]
	want := map[string]int{}
	names := make([]string, 21001)
	for i := range names {
		names[i] = fmt.Sprint(i)
	}
	for i := range 200000 {
		keys := 1 + 20000*(i/50000%2) // few in each second phase
		key := names[rand.IntN(keys+1000)]
		if _, ok := want[key]; ok && rand.IntN(3) > 0 {
			s := x.find(key)
			s.entry.Store(&entry[int]{deleted: true})
			x.remove(s)
			delete(want, key)
			continue
		}
		x.take([]byte(key)).entry.Store(&entry[int]{value: i})
		want[key] = i
		if i%10000 == 0 {
			got := map[string]int{}
			for s, e := range x.all() {
				if !e.deleted {
					got[s.key] = e.value
				}
			}
			if !maps.Equal(got, want) {
				t.Fatalf("%d keys, want %d", len(got), len(want))
			}
		}
	}
	slots := 0
	for i := range x.tables {
		slots += len(x.tables[i].Load().slots)
	}
	for key, value := range want {
		if e := x.find(key).present(); e == nil || e.value != value {
			t.Fatalf("%s is %v, want %d", key, e, value)
		}
	}
	if slots > 8*len(want)+4*indexTables {
		t.Errorf("%d cells for %d keys", slots, len(want))
	}
}

// A large copy prefetches the keys of a frame: present, deleted and new ones. Values of each length arrive unchanged.
func TestManyKeys(t *testing.T) {
	s := &Space{}
	m := newTable[string](statecodec.JSON{}, &s.view)
	s.objects = map[uint32]*object{1: {contents: m, state: following}}
	want := map[string]string{}
	for at := uint64(1); at <= 300; at++ {
		var changes frame.NativeChanges
		for range rand.IntN(3 * prefetchKeys) {
			key, value := fmt.Sprint(rand.IntN(20000)), strings.Repeat("v", rand.IntN(200))
			x := frame.NativeChanged{Position: at, Key: []byte(key), Deleted: rand.IntN(5) == 0}
			delete(want, key)
			if !x.Deleted {
				x.Value, want[key] = []byte(`"`+value+`"`), value
			}
			changes = changes.Append(&x)
		}
		s.handleChange(&frame.NativeChangeInfo{Copy: 1, Position: at, Changes: changes})
		clear(changes)
	}
	got, err := (&Map[string]{table: m}).PeekAll()
	if err != nil || !maps.Equal(got, want) || !m.shown.Load().isLarge() {
		t.Errorf("%d keys, %v; want %d in a large index", len(got), err, len(want))
	}
}
