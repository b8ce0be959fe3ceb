// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"sync"
	"testing"

	"evensong/internal/shared/statecodec"
)

// BenchmarkPeek reads a map while another program updates it. BenchmarkRWMutex does the same with a Go map.
func BenchmarkPeek(b *testing.B) {
	o, v, value := newObject()
	t := o[0].contents.(*table[limit])
	update := func(i int) {
		t.set([]byte(keys[i%100]), value, uint64(i), false)
		v.show(o, 1)
	}
	run(b, update, func(i int) {
		if _, err := t.peek(keys[i%100]); err != nil {
			b.Fatal(err)
		}
	})
}

// newObject returns a map without a daemon, its view, and a value for it.
func newObject() (o []*object, v *view, value []byte) {
	v = &view{}
	return []*object{{contents: newTable[limit](statecodec.JSON{}, v)}}, v, []byte(`{"PerSecond":100}`)
}

// Peek allocates nothing if values have no pointers. An update of a key allocates its entry and value.
func TestAllocations(t *testing.T) {
	o, v, value := newObject()
	m := o[0].contents.(*table[limit])
	version, key := uint64(0), []byte(keys[0])
	set := func() {
		version++
		m.set(key, value, version, false)
		v.show(o, 1)
	}
	set()
	if n := testing.AllocsPerRun(100, func() { m.peek(keys[0]) }); n != 0 {
		t.Errorf("a Peek has %v allocations", n)
	}
	if n := testing.AllocsPerRun(100, set); n > 2 {
		t.Errorf("an update has %v allocations", n)
	}
}

func BenchmarkRWMutex(b *testing.B) {
	var mu sync.RWMutex
	m := map[string]limit{}
	update := func(i int) {
		mu.Lock()
		defer mu.Unlock()
		m[keys[i%100]] = limit{i}
	}
	run(b, update, func(i int) {
		mu.RLock()
		defer mu.RUnlock()
		if _, ok := m[keys[i%100]]; !ok {
			b.Fatal("no such key")
		}
	})
}

// run measures read with one update for a thousand reads.
func run(b *testing.B, update, read func(int)) {
	for i := range 100 {
		update(i + 1)
	}
	for _, parallel := range []bool{false, true} {
		name := "one reader"
		if parallel {
			name = "parallel"
		}
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			if !parallel {
				for i := 0; b.Loop(); i++ {
					read(i)
				}
				return
			}
			stop, done := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(done)
				for i := 101; ; i++ {
					select {
					case <-stop:
						return
					default:
						update(i)
					}
				}
			}()
			b.RunParallel(func(pb *testing.PB) {
				for i := 0; pb.Next(); i++ {
					read(i)
				}
			})
			close(stop)
			<-done
		})
	}
}

// BenchmarkPutAsync shows the cost in the program. The daemon of this test is in the same process.
func BenchmarkPutAsync(b *testing.B) {
	c := newCluster(b, 1)
	s := c.open()
	m := openLimits(b, s)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if err := m.PutAsync(b.Context(), keys[i%100], limit{i}); err != nil {
			b.Fatal(err)
		}
	}
	if err := s.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
}

func BenchmarkPut(b *testing.B) {
	c := newCluster(b, 1)
	m := openLimits(b, c.open())
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if err := m.Put(b.Context(), keys[i%100], limit{i}); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkGet(b *testing.B) {
	c := newCluster(b, 1)
	m := openLimits(b, c.open())
	m.Put(b.Context(), keys[0], limit{1})
	for b.Loop() {
		if _, err := m.Get(b.Context(), keys[0]); err != nil {
			b.Fatal(err)
		}
	}
}
