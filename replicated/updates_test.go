// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"evensong/client"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/shared/datalink"
	"evensong/internal/shared/statecodec"
	"evensong/internal/testing/testwire"
)

// gather runs calls one after the other while the space cannot send. So their operations leave in one shared update.
// It returns a function that waits for their errors.
func gather(c *cluster, calls ...func() error) (wait func() []error) {
	c.Change(func() { c.Outage = true })
	synctest.Wait()
	errs := make([]error, len(calls))
	var wg sync.WaitGroup
	for i, call := range calls {
		wg.Go(func() { errs[i] = call() })
		synctest.Wait()
	}
	c.Change(func() { c.Outage = false })
	synctest.Wait()
	return func() []error {
		wg.Wait()
		return errs
	}
}

// Calls of all kinds share an update, and each has its own outcome.
func TestSharedOutcomes(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m, secret := openInts(t, s, "m"), openInts(t, s, "secret")
		must(t, m.Put(ctx, "gone", 1))
		c.SetRules("allow read,change space=test")
		shared := 0
		c.Set(func() { // rights apply to whole spaces, so the filter moves the map "secret" to another one
			c.Filter = func(f testwire.Frame) (split []testwire.Frame) {
				if f.Type != frame.NativeUpdate || !update.IsShared(f.Body) {
					return []testwire.Frame{f}
				}
				for op := range update.Split(nil, f.Body) {
					f.Body = bytes.Replace(op, []byte("test\x06secret"), []byte("shut\x06secret"), 1)
					split = append(split, f)
					shared++
				}
				return split
			}
		})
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
		if fmt.Sprint(all) != "map[k:3]" || err != nil || shared == 0 {
			t.Error(all, err, shared)
		}
	})
}

// A shared update is lost, one of its callers gives up, and the space moves to the next daemon.
func TestSharedFailover(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		n := s.Counter("n")
		must(t, second(n.Add(ctx, 1<<20)))
		brief, cancel := context.WithCancel(ctx)
		var calls []func() error
		for i := range 16 {
			calls = append(calls, func() error { return second(n.Add(map[bool]context.Context{true: brief, false: ctx}[i == 4], 1<<i)) })
		}
		c.Change(func() { c.Drop = len(calls) })
		wait := gather(c, calls...)
		cancel()
		synctest.Wait()
		c.Set(func() { c.Daemons[0].Down = true })
		c.Cut(0)
		for i, err := range wait() {
			if (i == 4) != errors.Is(err, ErrUnknown) || i != 4 && err != nil {
				t.Error(i, err)
			}
		}
		if got, err := n.Get(ctx); got != 1<<20|0xffef || err != nil || c.Counts().Shared == 0 {
			t.Errorf("the counter is %#x, after %d shared operations: %v", got, c.Counts().Shared, err)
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
	synctest.Test(t, func(t *testing.T) {
		checkPutAllocations(t, constant{statecodec.JSON{}, []byte("1")}, 1)
		checkPutAllocations(t, Raw{}, "value")
		checkPutAllocations(t, Raw{}, []byte("value"))
	})
}

func checkPutAllocations[V any](t *testing.T, codec Codec, value V) {
	t.Helper()
	s, ctx := newCluster(t, 1).open(WithCodec(codec)), t.Context()
	m := mapOf[V](t, s, "m")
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
		m := mapOf[[]byte](t, s, "m")
		notes, mine := openNotes(t, s), bytes.Repeat([]byte("1"), 300)
		must(t, m.Put(t.Context(), "k", mine))
		must(t, second(notes.Do(t.Context(), "hello")))
		if bytes.Count(mine, []byte("1")) != len(mine) {
			t.Errorf("Do has changed the caller's bytes: %q", mine)
		}
	})
}

// A daemon that catches up by a snapshot skips the answer to an operation. If the registration has ended meanwhile, the
// program must not repeat that operation.
func TestAnswerSkipped(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		n := s.Counter("n")
		must(t, second(n.Add(t.Context(), 1)))
		registered := s.client
		errs := make(chan error)
		add := func() {
			go func() { errs <- second(n.Add(t.Context(), 10)) }()
			synctest.Wait()
		}
		c.Set(func() { c.Filter = withoutAnswers })
		add()
		c.Forget(registered)
		c.Set(func() { c.Filter, c.Daemons[0].Holds = nil, testwire.Results })
		add()
		c.Change(func() { c.Outage = true })
		c.Lag(0, false)
		synctest.Wait()
		c.Change(func() { c.Outage = false })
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
