// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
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

// Peek allocates nothing if values have no pointers. An update allocates only if a reader had the old value.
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
	if n := testing.AllocsPerRun(100, set); n > 0 {
		t.Errorf("an update has %v allocations", n)
	}
}

// BenchmarkChange shows the cost of a change in a copy. A frame has 32 changes of random keys.
func BenchmarkChange(b *testing.B) {
	for _, n := range []int{300, 90_000} {
		b.Run(fmt.Sprint(n, " keys"), func(b *testing.B) {
			s := &Space{}
			s.objects = map[uint32]*object{1: {contents: newTable[string](statecodec.JSON{}, &s.view), state: following}}
			h := handler{s: s}
			x := frame.NativeChanged{Position: 1, Value: make([]byte, 100)}
			var frames [][]byte
			for i := range 4 * 90_000 / 32 {
				var f []byte
				for k := range 32 {
					x.Key = fmt.Append(nil, "key-", rand.IntN(n))
					if k == 0 {
						f = frame.AppendNativeChange(nil, 0, 1, false, &x)
					} else {
						f = frame.JoinNativeChange(f, 0, false, &x)
					}
				}
				frames = append(frames, f[frame.NativeHeaderSize:])
				h.Frame(frame.NativeChange, frames[i])
			}
			var received []byte
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if i%32 == 0 {
					received = append(received[:0], frames[i/32%len(frames)]...)
					h.Frame(frame.NativeChange, received)
				}
			}
		})
	}
}

// settings is a state machine with little work in Apply.
type settings struct{ Values map[string]string }

type setting struct{ Key, Value string }

func (s *settings) Apply(_ Moment, op setting) int {
	s.Values[op.Key] = op.Value
	return len(op.Value)
}

func newSettings() *settings { return &settings{map[string]string{}} }

// BenchmarkReplay shows the cost of another program's operation in the copy of a state machine.
func BenchmarkReplay(b *testing.B) {
	rules, err := newRules(statecodec.JSON{}, newSettings)
	if err != nil {
		b.Fatal(err)
	}
	f := newMachineCopy(&Space{}, "settings", rules, 0, 0)
	e := data.Envelope{Number: 1, Sender: []byte("another")}
	e.Operation = fmt.Appendf(nil, `{"Key":"key","Value":"%s"}`, bytes.Repeat([]byte("v"), 100))
	var value []byte
	b.ReportAllocs()
	for at := uint64(1); b.Loop(); at++ {
		value = e.Append(value[:0])
		f.set(nil, value, at, false)
		if at%32 != 0 {
			continue
		}
		f.show()
		entries := f.take()
		for i := range entries {
			if err := f.advance(&entries[i]); err != nil {
				b.Fatal(err)
			}
		}
		e.Results = f.replay.results()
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
