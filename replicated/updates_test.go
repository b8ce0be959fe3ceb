// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"evensong/client"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/shared/datalink"
	"evensong/internal/shared/statecodec"
)

// gather runs calls one after the other while the space cannot send. So their operations leave in one shared update.
// It returns a function that waits for their errors.
func gather(c *cluster, calls ...func() error) (wait func() []error) {
	c.change(func() { c.commits = false })
	synctest.Wait()
	errs := make([]error, len(calls))
	var wg sync.WaitGroup
	for i, call := range calls {
		wg.Go(func() { errs[i] = call() })
		synctest.Wait()
	}
	c.change(func() { c.commits = true })
	synctest.Wait()
	return func() []error {
		wg.Wait()
		return errs
	}
}

func (c *cluster) sharedOperations() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.shared
}

// Calls of all kinds share an update, and each has its own outcome.
func TestSharedOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		s, ctx := c.open(), t.Context()
		defer s.Close()
		m, secret := openInts(t, s, "m"), openInts(t, s, "secret")
		must(t, m.Put(ctx, "gone", 1))
		errs := gather(c,
			func() error { return m.Put(ctx, "k", 1) },
			func() error { return second(s.Counter("m").Add(ctx, 1)) },
			func() error { return secret.Put(ctx, "k", 1) },
			func() error { return m.PutAsync(ctx, "k", 2) },
			func() error { return second(m.Update(ctx, "k", increment)) }, // it has a conflict first
			func() error { return m.Delete(ctx, "gone") },
			func() error { return second(s.Counter("n").Add(ctx, 1)) },
		)()
		if errs[1] == nil || !errors.Is(errs[2], client.ErrAuth) {
			t.Error(errs)
		}
		must(t, errs[0], errors.Join(errs[3:]...), s.Flush(ctx))
		all, err := m.All(ctx)
		if fmt.Sprint(all) != "map[k:3]" || err != nil || c.sharedOperations() == 0 {
			t.Error(all, err, c.sharedOperations())
		}
	})
}

// A shared update is lost, one of its callers gives up, and the space moves to the next daemon.
func TestSharedFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		s, ctx := c.open(), t.Context()
		defer s.Close()
		n := s.Counter("n")
		must(t, second(n.Add(ctx, 1<<20)))
		brief, cancel := context.WithCancel(ctx)
		var calls []func() error
		for i := range 16 {
			calls = append(calls, func() error { return second(n.Add(map[bool]context.Context{true: brief, false: ctx}[i == 4], 1<<i)) })
		}
		c.change(func() { c.drop = len(calls) })
		wait := gather(c, calls...)
		cancel()
		synctest.Wait()
		c.mu.Lock()
		c.daemons[0].down = true
		c.mu.Unlock()
		c.cut(0)
		for i, err := range wait() {
			if (i == 4) != errors.Is(err, ErrUnknown) || i != 4 && err != nil {
				t.Error(i, err)
			}
		}
		if got, err := n.Get(ctx); got != 1<<20|0xffef || err != nil || c.sharedOperations() == 0 {
			t.Errorf("the counter is %#x, after %d shared operations: %v", got, c.sharedOperations(), err)
		}
	})
}

// Many reads share a READ, but none that has left before them. Each keeps its own context.
func TestSharedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		s, ctx := c.open(), t.Context()
		defer s.Close()
		m := openInts(t, s, "m")
		must(t, m.Put(ctx, "k", 1))
		c.change(func() { c.daemons[0].silent = true })
		synctest.Wait()
		before := s.request
		brief, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		for i, ctx := range append([]context.Context{ctx, brief}, slices.Repeat([]context.Context{ctx}, 2*fewAskers)...) {
			wg.Go(func() {
				if _, err := m.Get(ctx, "k"); (i == 1) != (err != nil) {
					t.Errorf("SHARED: read %d: %v", i, err)
				}
			})
			synctest.Wait()
			if n := s.request - before; i < 4 && n != uint32(i+1) {
				t.Errorf("STALE: the first %d reads had %d READs, want one for each", i+1, n)
			}
		}
		cancel()
		synctest.Wait()
		c.change(func() { c.daemons[0].silent = false })
		wg.Wait()
		if n := s.request - before; n > fewAskers+2 {
			t.Errorf("SHARED: the reads had %d READs, want one for all beyond the first %d", n, fewAskers)
		}
	})
}

// answering is a connection that allocates nothing. It tells the test about each operation.
type answering struct {
	datalink.Conn
	buf  []byte
	sent chan struct{}
}

func (a *answering) Extend(encode func([]byte, uint64) []byte) {
	a.buf = encode(a.buf[:0], 0)
}

func (a *answering) Flush() { a.sent <- struct{}{} }

// constant is a codec that allocates nothing.
type constant struct {
	Codec
	encoded []byte
}

func (c constant) Marshal(any) ([]byte, error) { return c.encoded, nil }

// A put allocates nothing beside the work of its codec, and with Raw nothing at all.
func TestPutAllocations(t *testing.T) {
	checkPutAllocations(t, constant{statecodec.JSON{}, []byte("1")}, 1)
	checkPutAllocations(t, Raw{}, "value")
	checkPutAllocations(t, Raw{}, []byte("value"))
}

func checkPutAllocations[V any](t *testing.T, codec Codec, value V) {
	t.Helper()
	s, ctx := newCluster(t, 1).open(WithCodec(codec)), t.Context()
	m, err := OpenMap[V](ctx, s, "m")
	must(t, err)
	must(t, m.Put(ctx, "k", value))
	s.mu.Lock()
	conn := &answering{Conn: s.conn, sent: make(chan struct{}, 1)}
	a := frame.NativeAnswerInfo{Client: uint64(s.client), Number: s.last, Outcome: uint8(update.Done)}
	s.conn = conn
	s.mu.Unlock()
	defer close(conn.sent)
	go func() {
		var woken []sleepers
		for range conn.sent {
			a.Number++
			woken = s.handleAnswers(&a, woken)
		}
	}()
	if n := testing.AllocsPerRun(1000, func() { _ = m.Put(ctx, "k", value) }); n != 0 {
		t.Errorf("a Put of %T has %v allocations", value, n)
	}
}

// aliasCodec returns the caller's own bytes from Marshal.
type aliasCodec struct{}

func (aliasCodec) Marshal(v any) ([]byte, error) {
	if b, ok := v.([]byte); ok {
		return b, nil
	}
	return json.Marshal(v)
}

func (aliasCodec) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

// An operation that reuses the memory of another one leaves the value of that one alone.
func TestReuseKeepsCallersBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1).open(WithCodec(aliasCodec{}))
		m, err := OpenMap[[]byte](t.Context(), s, "m")
		if err != nil {
			t.Fatal(err)
		}
		notes, mine := openNotes(t, s), bytes.Repeat([]byte("1"), 300)
		if err := m.Put(t.Context(), "k", mine); err != nil {
			t.Fatal(err)
		}
		if _, err := notes.Do(t.Context(), note{Text: "hello"}); err != nil {
			t.Fatal(err)
		}
		if bytes.Count(mine, []byte("1")) != len(mine) {
			t.Errorf("Do has changed the caller's bytes: %q", mine)
		}
	})
}

// A daemon that catches up by a snapshot skips the answer to an operation. If the registration has ended meanwhile, the
// program must not repeat that operation.
func TestAnswerSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		s, d := c.open(), c.daemons[0]
		n := s.Counter("n")
		if _, err := n.Add(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		c.change(func() { d.lag = 3 })
		synctest.Wait()
		errs := make(chan error)
		for i := range 2 {
			go func() {
				_, err := n.Add(t.Context(), 10)
				errs <- err
			}()
			synctest.Wait()
			if i == 0 {
				c.mu.Lock()
				c.commit(update.AppendLeave(nil, s.client))
				c.mu.Unlock()
			}
		}
		c.change(func() { c.commits = false })
		c.mu.Lock()
		for int(d.state.At()) < len(c.log)-1 { // the snapshot
			d.state.Apply(c.log[d.state.At()])
		}
		d.lag = 0
		d.apply(len(c.log))
		c.mu.Unlock()
		synctest.Wait()
		c.change(func() { c.commits = true })
		for range 2 {
			if err := <-errs; !errors.Is(err, ErrUnknown) {
				t.Errorf("ONCE: an operation has ended with %v", err)
			}
		}
		if v, err := n.Get(t.Context()); v != 11 || err != nil {
			t.Errorf("ONCE: the counter is %d: %v", v, err)
		}
	})
}
