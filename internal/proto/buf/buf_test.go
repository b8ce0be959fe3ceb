// SPDX-License-Identifier: Apache-2.0

package buf

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// Memory is used again after the last reference is released, and not before.
func TestReuse(t *testing.T) {
	var p Pool
	b := p.Get(1000)
	b.Bytes = append(b.Bytes, "in use"...)
	b.Retain()
	b.Release()
	if b.Shared() || p.Lent() != 1 {
		t.Errorf("shared %t, %d buffers in use, want one reference to one", b.Shared(), p.Lent())
	}
	if other := p.Get(1000); other == b {
		t.Fatal("a buffer in use was lent again")
	}
	b.Release()
	if again := p.Get(900); again != b || len(again.Bytes) != 0 || cap(again.Bytes) != 1024 {
		t.Errorf("lent %d bytes of %d, want the free buffer, empty", len(again.Bytes), cap(again.Bytes))
	}
	b.Release()
	defer func() {
		if recover() == nil {
			t.Error("no panic after one release too many")
		}
	}()
	b.Release()
}

func TestOverwrite(t *testing.T) {
	p := Pool{Overwrite: true}
	b := p.Get(300)
	b.Bytes = append(b.Bytes, "payload"...)
	late := b.Bytes
	b.Release()
	if !bytes.Equal(late, bytes.Repeat([]byte{garbage}, len(late))) {
		t.Errorf("free memory has %q, want garbage", late)
	}
}

func TestSizes(t *testing.T) {
	for n, size := range map[int]int{0: 256, 1: 256, 256: 256, 257: 384, 384: 384, 385: 512, 1024: 1024, 1472: 1536, 1537: 2048, 96 << 10: 96 << 10, 128 << 10: 128 << 10, 128<<10 + 1: MaxPooled, MaxPooled: MaxPooled, MaxPooled + 1: MaxPooled + 1, 16 << 20: 16 << 20} {
		var p Pool
		b := p.Get(n)
		if cap(b.Bytes) != size {
			t.Errorf("%d bytes: a buffer of %d, want %d", n, cap(b.Bytes), size)
		}
		b.Release()
		if kept := p.free == size; kept != (size <= MaxPooled) {
			t.Errorf("%d bytes: kept %t", n, kept)
		}
	}
}

// What a pool keeps has a bound, also when the sizes in use change, and sizes in use are kept.
func TestBound(t *testing.T) {
	var p Pool
	rnd := rand.New(rand.NewPCG(1, 2))
	for round := range 200 {
		var all []*Buffer
		for range 1 + rnd.IntN(600) {
			all = append(all, p.Get(1<<(round%18)+rnd.IntN(1000)))
		}
		for _, b := range all {
			b.Release()
		}
		kept := 0
		for _, c := range p.classes {
			for _, b := range c.free {
				kept += cap(b.Bytes)
			}
		}
		if kept != p.free || kept > maxFree || p.Lent() != 0 {
			t.Fatalf("round %d: %d bytes kept, %d counted, at most %d allowed; %d buffers in use", round, kept, p.free, maxFree, p.Lent())
		}
	}
	use := func() {
		var all [50]*Buffer
		for i := range all {
			all[i] = p.Get(MaxPooled)
		}
		for _, b := range all {
			b.Release()
		}
	}
	use()
	use()
	if n := testing.AllocsPerRun(20, use); n != 0 {
		t.Errorf("%v allocations for buffers that were free", n)
	}
}

// A charged buffer counts once, with any number of references, until it is free.
func TestCharge(t *testing.T) {
	var p Pool
	a, b := p.Get(1000), p.Get(100_000)
	a.Charge()
	a.Retain()
	a.Charge()
	b.Bytes = append(b.Bytes, make([]byte, 300_000)...) // it grows
	b.Charge()
	if want := 1024 + cap(b.Bytes); p.Charged() != want {
		t.Errorf("%d bytes charged, want %d", p.Charged(), want)
	}
	a.Release()
	b.Release()
	if p.Charged() != 1024 {
		t.Errorf("%d bytes charged for one buffer of 1024 with a reference", p.Charged())
	}
	if a.Release(); p.Charged() != 0 {
		t.Errorf("%d bytes charged for free buffers", p.Charged())
	}
}
