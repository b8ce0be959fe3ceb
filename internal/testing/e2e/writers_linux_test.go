// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"evensong/replicated"
)

const (
	writerCount = 8
	valueBytes  = 100_000
	writeRate   = 7_000_000 // bytes in a second, of all writers together
)

// writers are programs that fill a map, and overwrite all its keys in turn at a steady rate.
type writers struct {
	k       *keepers
	all     []*writer
	written atomic.Int64 // acknowledged bytes
	halt    func()       // ends the present load
}

// A writer owns the keys with one prefix. Its counter shows a lost update that a later one has overwritten.
type writer struct {
	id     int
	keys   int
	acked  int // writes
	space  *replicated.Space
	values *replicated.Map[[]byte]
}

func (w *writer) prefix() string   { return fmt.Sprint(w.id, "-") }
func (w *writer) key(n int) string { return fmt.Sprint(w.prefix(), n%w.keys) }

// value returns the value of a write. It is random, so that a misplaced part of a copy makes a difference.
func (w *writer) value(n int) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], uint64(n*writerCount+w.id))
	b := make([]byte, valueBytes)
	_, _ = rand.NewChaCha8(seed).Read(b) // it never fails
	return b
}

func (w *writer) write(ctx context.Context) error {
	err := w.values.Put(ctx, w.key(w.acked), w.value(w.acked))
	if err != nil {
		return err
	}
	w.acked++
	n, err := w.space.Counter(w.prefix()).Add(ctx, 1)
	if err == nil && n != int64(w.acked) {
		return fmt.Errorf("the counter is %d after %d writes", n, w.acked)
	}
	return err
}

// open connects to the first of the addresses that answers, and copies the writer's keys from there.
func (w *writer) open(ctx context.Context, addresses string) (*replicated.Space, *replicated.Map[[]byte], error) {
	s, err := replicated.Open(ctx, addresses, "main", replicated.WithCodec(replicated.Raw{}))
	if err != nil {
		return nil, nil, err
	}
	m, err := replicated.OpenPrefix[[]byte](ctx, s, "values", w.prefix())
	if err != nil {
		s.Close()
		return nil, nil, err
	}
	return s, m, nil
}

// verify checks that a daemon has exactly the acknowledged writes.
func (w *writer) verify(ctx context.Context, d *daemon) error {
	s, m, err := w.open(ctx, "unix:"+d.socket())
	if err != nil {
		return err
	}
	defer s.Close()
	values, err := m.All(ctx)
	if err != nil {
		return err
	}
	count, err := s.Counter(w.prefix()).Get(ctx)
	if err != nil {
		return err
	}
	if len(values) != w.keys || count != int64(w.acked) {
		return fmt.Errorf("%d keys and %d writes, want %d and %d", len(values), count, w.keys, w.acked)
	}
	for n := w.acked - w.keys; n < w.acked; n++ {
		if !bytes.Equal(values[w.key(n)], w.value(n)) {
			return fmt.Errorf("the key %s lacks the value of write %d", w.key(n), n)
		}
	}
	return nil
}

// addWriters writes data of some size. The writers spread evenly over the daemons, and move if theirs ends.
func (k *keepers) addWriters(size int, at []*daemon) *writers {
	k.t.Helper()
	ws := &writers{k: k, halt: func() {}}
	for id := range writerCount {
		w := &writer{id: id, keys: size / valueBytes / writerCount}
		var err error
		w.space, w.values, err = w.open(k.t.Context(), sockets(at, id))
		if err != nil {
			k.fatalf("writer %d: %v", id, err)
		}
		k.t.Cleanup(func() { w.space.Close() })
		ws.all = append(ws.all, w)
	}
	k.t.Cleanup(func() { ws.halt() })
	ws.each(func(w *writer) (err error) {
		for w.acked < w.keys && err == nil {
			err = w.write(k.t.Context())
		}
		return err
	}).Wait()
	return ws
}

// each runs a function for all writers at once.
func (ws *writers) each(f func(*writer) error) *sync.WaitGroup {
	var running sync.WaitGroup
	for _, w := range ws.all {
		running.Go(func() {
			err := f(w)
			if err != nil && ws.k.t.Context().Err() == nil {
				ws.k.t.Errorf("writer %d: %v", w.id, err)
			}
		})
	}
	return &running
}

// start begins the load. A writer that has had to wait does not catch up.
func (ws *writers) start() {
	var halted atomic.Bool
	running := ws.each(func(w *writer) error {
		tick := time.NewTicker(time.Second * valueBytes * writerCount / writeRate)
		defer tick.Stop()
		for ; !halted.Load(); <-tick.C {
			err := w.write(ws.k.t.Context())
			if err != nil {
				return err
			}
			ws.written.Add(valueBytes)
		}
		return nil
	})
	ws.halt = func() {
		halted.Store(true)
		running.Wait()
	}
}

// rateDuring returns the acknowledged megabytes in a second while f runs.
func (ws *writers) rateDuring(f func()) float64 {
	begin := time.Now()
	before := ws.written.Load()
	f()
	return float64(ws.written.Load()-before) / 1e6 / time.Since(begin).Seconds()
}

// verify checks that a daemon has exactly the acknowledged writes. The load must have ended.
func (ws *writers) verify(d *daemon) {
	ws.k.t.Helper()
	for _, w := range ws.all {
		ctx, cancel := context.WithTimeout(ws.k.t.Context(), time.Minute)
		err := w.verify(ctx, d)
		cancel()
		if err != nil {
			ws.k.fatalf("writer %d at %s: %v", w.id, d.name, err)
		}
	}
}
