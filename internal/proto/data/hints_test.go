// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// largeMapKeys is the size of a map that needs preloads.
const largeMapKeys = 1 << 12

// Hints, preloads and overwrites change no result. The digest covers all answers, changes and snapshots of a run with a
// large map. It comes from a state that searches each key, and encodes each entry anew.
func TestShortcuts(t *testing.T) {
	const want = 0x6ed1cd0db752f44d
	r, s, digest := rand.New(rand.NewPCG(1, 1)), New(1000), fnv.New64a()
	s.Apply(update.AppendRules(nil, 2))
	c := enter(s, 1)
	var snapshot [][]byte
	for round := range 1500 {
		c.Confirmed = c.Number
		var updates [][]byte
		for range 20 {
			updates = append(updates, randomPuts(r, c))
		}
		if round%500 == 499 {
			updates = append(updates, c.next("").AppendTransact(nil, nil, []update.Write{update.DeletePrefix("m", fmt.Sprint(round%9))}))
		}
		for len(updates) > 0 {
			n := s.Preload(updates)
			for _, u := range updates[:n] {
				a := s.Apply(u)
				fmt.Fprintf(digest, "%d %d %s", a.Answer.Outcome, a.Answer.Version, a.Answer.Value)
				for _, x := range a.Changes {
					fmt.Fprint(digest, x.Object, string(x.Key), string(x.Value), x.Value == nil, x.Version, x.Ephemeral)
				}
			}
			updates = updates[n:]
		}
		if round%100 == 0 {
			digest.Write(slices.Concat(snapshot...)) // after the updates that could have changed it
			snapshot = s.Snapshot()
		}
	}
	if err := s.CheckInvariants(); err != nil || digest.Sum64() != want {
		t.Errorf("SAME: the digest is %#x, want %#x; %v", digest.Sum64(), uint64(want), err)
	}
	if n := s.Len("main", "m"); !s.named("main", "m").entries.NeedsPreload() {
		t.Errorf("%d keys need no preload", n)
	}
}

// randomPuts returns an update of the map m. Most values have the same length, and some keys come often.
func randomPuts(r *rand.Rand, c *session) []byte {
	next := func() update.Write {
		w := update.Write{Do: update.WritePut, Kind: update.Map, Object: "m",
			Key: fmt.Sprint(r.IntN([]int{30, 3 * largeMapKeys / 2}[r.IntN(2)]))}
		size := 20
		switch r.IntN(50) {
		case 0:
			size = r.IntN(200)
		case 1:
			size = btree.CopiedBytes + 1
		case 2:
			w.Do, size = update.WriteEphemeral, size-8 // the entry has the usual size
		case 3:
			w.Do = update.WriteExpiring
			w.TTL = time.Second
			size -= 3
		case 4:
			w.Do = update.WriteDelete
		}
		w.Value = bytes.Repeat([]byte{byte(r.Uint32())}, size)
		return w
	}
	if r.IntN(2) == 0 {
		w := next()
		return c.next("m").AppendPut(nil, w.Key, w.Value)
	}
	var writes []update.Write
	for range 1 + r.IntN(8) {
		writes = append(writes, next())
	}
	return c.next("").AppendTransact(nil, nil, writes)
}

// Preload does not panic on a damaged map. The update freezes it.
func TestPreloadOfDamagedMap(t *testing.T) {
	s := New(1000)
	c := enter(s, 1)
	for i := range largeMapKeys + 2 {
		s.Apply(c.next("m").AppendPut(nil, fmt.Sprint(i%largeMapKeys), nil))
	}
	s.Apply(c.next("m").AppendPut(nil, "0", nil)) // the key gets a hint
	corrupt(s.lastObject)
	put := c.next("").AppendTransact(nil, nil, []update.Write{put("m", "0", "")})
	s.Preload([][]byte{put})
	if s.Apply(put).Answer.Outcome != update.Frozen {
		t.Error("the map is not frozen")
	}
}
