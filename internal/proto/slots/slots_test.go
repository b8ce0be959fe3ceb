// SPDX-License-Identifier: Apache-2.0

package slots

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// The sums are those of Python's hash of bytes, with PYTHONHASHSEED=1.
func TestSipHash(t *testing.T) {
	key := Secret{0xaed66ce184be2329, 0xebe9bbf1f1499052}
	for text, want := range map[string]uint64{
		"a":                 0xd6300bc9f7cc0e73,
		"abcdefgh":          0xfd3011ff3947e7f4,
		"key/12345":         0x282f26437313d04d,
		"abcdefghijklmnopq": 0x654fe4149055335a,
	} {
		if got := sipHash(key, text); got != want || sipHash(key, []byte(text)) != want {
			t.Errorf("%q: got %#x, want %#x", text, got, want)
		}
	}
}

// Programs and daemons of different releases must find the same slots.
func TestSlotsStay(t *testing.T) {
	o := Secret{1, 2}.Object("shop", "prices")
	if got := [2]Pair{o.Read(""), o.Read("tea")}; got != [2]Pair{{1521, 1521}, {18899, 15358}} {
		t.Errorf("got %v", got)
	}
}

// page is a marker with its log, and the slots that it has marked.
type page struct {
	Marker
	update.Operation
	rnd   *rand.Rand
	log   [][]byte
	slots [Count]uint64
	fx    Effects
}

func newPage() *page {
	return &page{rnd: rand.New(rand.NewPCG(1, 2)), Operation: update.Operation{Client: 1}}
}

func (p *page) Len() update.Position             { return update.Position(len(p.log)) }
func (p *page) Update(at update.Position) []byte { return p.log[at] }

func (p *page) add(update []byte) {
	p.log = append(p.log, update)
	p.fx.Marks = nil
	p.Follow(p, 0, &p.fx)
	for _, m := range p.fx.Marks {
		p.slots[m.Slot] = m.Position
	}
}

func (p *page) next(space, object string) *update.Operation {
	p.Confirmed = p.Number
	p.Number++
	p.Space = space
	p.Object = object
	return &p.Operation
}

func (p *page) write(space string, w ...update.Write) []byte {
	return p.next(space, "").AppendTransact(nil, nil, w)
}

// waits reports whether a read needs the last update.
func (p *page) waits(o Object, key string) bool {
	s := o.Read(key)
	return max(p.fx.Floor, p.slots[s[0]], p.slots[s[1]]) >= uint64(len(p.log))
}

// A read waits for the updates that can change its answer, and for no others.
func TestReadsThatWait(t *testing.T) {
	p := newPage()
	shop := p.AddReader(1, "shop", p.rnd)
	store := p.AddReader(2, update.StoreSpace, p.rnd)
	p.add(nil)
	p.add(nil)
	reads := []struct {
		name, key string
		object    Object
	}{
		{"m/a", "a", shop.Object("shop", "m")}, {"m/b", "b", shop.Object("shop", "m")}, {"m", "", shop.Object("shop", "m")},
		{"n", "", shop.Object("shop", "n")}, {"etcd", "a", store.Object(update.StoreSpace, update.StoreMap)},
	}
	const all = "[m/a m/b m n etcd]"
	put := update.Write{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "b"}
	for _, c := range []struct {
		name   string
		update []byte
		want   string
	}{
		{"put", p.next("shop", "m").AppendPut(nil, "a", nil), "[m/a m]"},
		{"another key", p.next("shop", "m").AppendDelete(nil, "c"), "[m]"},
		{"another map", p.next("shop", "x").AppendPut(nil, "a", nil), "[]"},
		{"another space", p.next("other", "m").AppendPut(nil, "a", nil), "[]"},
		{"counter", p.next("shop", "n").AppendAdd(nil, 1), "[n]"},
		{"transaction", p.write("shop", put, update.Write{Do: update.WriteAdd, Kind: update.Counter, Object: "n"}), "[m/b m n]"},
		{"many writes", p.write("shop", slices.Repeat([]update.Write{put}, 256)...), "[m/a m/b m]"},
		{"range", p.write("shop", update.Write{Do: update.WriteDeleteRange, Kind: update.Map, Object: "m"}),
			"[m/a m/b m]"},
		{"delete of another space", p.write("other", update.Write{Do: update.WriteDeleteRange, Kind: update.Map}),
			"[]"},
		{"delete of the space", p.write("shop", update.Write{Do: update.WriteDeleteRange, Kind: update.Map}), all},
		{"etcd's client", p.next("", "").AppendStore(nil, nil), "[etcd]"},
		{"another of etcd's keys", p.next(update.StoreSpace, update.StoreMap).AppendPut(nil, "z", nil), "[etcd]"},
		{"keepalive", update.AppendKeepalive(nil, 1, 1), "[]"},
		{"tick", data.AppendTick(nil, 1, 1), all},
	} {
		p.add(c.update)
		var got []string
		for _, r := range reads {
			if p.waits(r.object, r.key) {
				got = append(got, r.name)
			}
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: the reads %v wait, want %s", c.name, got, c.want)
		}
	}
}

// The readers of a space share a secret, which ends with the last of them.
func TestSecrets(t *testing.T) {
	p := newPage()
	first := p.AddReader(1, "shop", p.rnd)
	if p.AddReader(2, "shop", p.rnd) != first || p.AddReader(3, "other", p.rnd) == first {
		t.Error("each space must have one secret of its own")
	}
	p.RemoveReader(1)
	p.add(nil)
	floor := p.fx.Floor
	p.AddReader(2, "shop", p.rnd)
	p.add(nil)
	if p.fx.Floor != floor {
		t.Error("a repeated request has lifted the floor")
	}
	p.RemoveReader(2)
	if p.AddReader(1, "shop", p.rnd) == first {
		t.Error("the secret has outlasted its readers")
	}
	for conn := range uint64(4) {
		p.RemoveReader(conn)
	}
	if p.HasReaders() || len(p.spaces) > 0 {
		t.Errorf("readers %v and spaces %v remain", p.readers, p.spaces)
	}
}

func BenchmarkRead(b *testing.B) {
	o := Secret{1, 2}.Object("shop", "prices")
	for b.Loop() {
		o.Read("key/1234")
	}
}
