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

	"evensong/internal/proto/update"
)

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
	if n := s.Len("main", "m"); n < cachedKeys {
		t.Errorf("%d keys need no preload", n)
	}
}

// randomPuts returns an update of the map m. Most values have the same length, and some keys come often.
func randomPuts(r *rand.Rand, c *session) []byte {
	next := func() update.Write {
		w := update.Write{Do: update.WritePut, Kind: update.Map, Object: "m",
			Key: fmt.Sprint(r.IntN([]int{30, 3 * cachedKeys / 2}[r.IntN(2)]))}
		size := 20
		switch r.IntN(50) {
		case 0:
			size = r.IntN(200)
		case 1:
			size = copiedBytes + 1
		case 2:
			w.Do, size = update.WriteEphemeral, size-8 // the entry has the usual size
		case 3:
			w.Do = update.WriteExpiring
			w.TTL = time.Second
			size = size - 3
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

// A key with the tag of another one does not get its place.
func TestHintOfAnotherKey(t *testing.T) {
	var e entries
	for i := range hintedKeys {
		key := fmt.Append(nil, i)
		e.put(e.find(key), appendEntry(nil, &entry{key: key, version: 1}), 0)
	}
	key := []byte("7")
	e.locate(key)
	b, tag := e.hints.of(key)
	for _, h := range []hint{{tag, 0, 0}, {tag, 1, 0}, {tag, 0, hintedKeys}} {
		b[0] = h
		if got, want := e.locate(key), e.find(key); got != want || b[0] == h {
			t.Errorf("with the hint %v, the place is %v, want %v; the new hint is %v", h, got, want, b[0])
		}
	}
}

// Preload does not panic on a damaged leaf. If the leaf is missing, the update freezes the map.
func TestPreloadOfDamagedLeaf(t *testing.T) {
	for _, damaged := range []*leaf{nil, {}, {ends: []uint32{7}}} {
		s := New(1000)
		c := enter(s, 1)
		for i := range cachedKeys + 2 {
			s.Apply(c.next("m").AppendPut(nil, fmt.Sprint(i%cachedKeys), nil))
		}
		s.Apply(c.next("m").AppendPut(nil, "0", nil)) // the key gets a hint
		s.lastObject.entries.run(0)[0] = damaged
		put := c.next("m").AppendPut(nil, "0", nil)
		s.Preload([][]byte{put})
		if damaged == nil && s.Apply(put).Answer.Outcome != update.Frozen {
			t.Error("the map is not frozen")
		}
	}
}
