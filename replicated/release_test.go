// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
)

// copies counts the copies of a space, and checks that its indexes have no others.
func copies(t *testing.T, s *Space) int {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if max(len(s.maps), len(s.named), len(s.awaited)) > len(s.objects) {
		t.Error("an index has ended copies:", s.maps, s.named, s.awaited)
	}
	return len(s.objects)
}

// A copy ends with the last Close of its map, after the updates under way.
func TestMapClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCluster(t, 1).open(), t.Context()
		m, second := openInts(t, s, "m"), openInts(t, s, "m")
		watched := make(chan int)
		go func() {
			last := 0
			for e, err := range m.Watch(ctx) {
				if err != nil {
					t.Error(err)
				}
				last = e.Value
			}
			watched <- last
		}()
		synctest.Wait()
		err := errors.Join(second.Close(), m.Put(ctx, "k", 1), m.UpdateAsync(ctx, "k", increment), m.Close(), m.Close())
		if err := errors.Join(err, s.Flush(ctx)); err != nil || <-watched != 2 || copies(t, s) != 0 {
			t.Error(err, copies(t, s))
		}
		_, get := m.Get(ctx, "k")
		_, update := m.Update(ctx, "k", increment)
		write := s.Transact(ctx, func(tx *Tx) error {
			m.In(tx).Put("k", 7)
			return nil
		})
		for i, err := range []error{get, update, write, m.Put(ctx, "k", 7), m.DeleteAsync(ctx, "k")} {
			if !errors.Is(err, client.ErrClosed) {
				t.Error(i, err)
			}
		}
		again := openInts(t, s, "m")
		old, _ := m.Peek("k")
		n, err := again.Update(ctx, "k", increment)
		if old != 2 || n != 3 || err != nil {
			t.Error(old, n, err)
		}
	})
}

// A panic releases the entry and the copy of a call.
func TestPanicReleases(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		for object, call := range map[string]func(){
			"split:x": func() { _ = s.Split(ctx, "x", func(context.Context, Share) error { panic("mistake") }) },
			"lock:x":  func() { _ = s.Lock(ctx, "x", func(context.Context, Token) error { panic("mistake") }) },
			"lead:x": func() {
				for range s.WatchLeader(ctx, "x") { //nolint:errcheck // an error ends the loop
					panic("mistake")
				}
			},
		} {
			func() {
				defer func() { _ = recover() }()
				call()
			}()
			if c.Len(object) != 0 || copies(t, s) != 0 {
				t.Error(object, c.Len(object), copies(t, s))
			}
		}
	})
}

// A context that outlives the function of a lock can take the lock.
func TestLockAfterFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1).open()
		later := t.Context()
		for i := range 3 {
			func() {
				defer func() { _ = recover() }()
				err := s.Lock(later, "l", func(ctx context.Context, _ Token) error {
					later = context.WithoutCancel(ctx)
					if s.Lock(later, "l", idleHolder) == nil {
						t.Error("the lock was taken twice")
					}
					if i == 1 {
						panic("mistake")
					}
					return nil
				})
				if err != nil {
					t.Error(i, err)
				}
			}()
		}
	})
}

// hooked is a state machine whose operation "hook" calls a function of the test.
type hooked struct{ N int }

var applyHook func()

func (h *hooked) Apply(_ Moment, op string) int {
	if op == "hook" {
		applyHook()
	}
	h.N++
	return h.N
}

func (h *hooked) Answer(_ Share, bytes []byte) int { return len(bytes) }

// Calls end with their context while Apply runs, and with the space. This test has real time, because virtual time
// stands still while a goroutine waits for a mutex.
func TestCallsInsideApply(t *testing.T) {
	s := inRealTime(t).open()
	o, err := OpenMachine(t.Context(), s, "m", func() *hooked { return &hooked{} })
	must(t, err)
	results := make(chan error)
	applyHook = func() {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := o.Do(ctx, "plain")
		results <- err
		_, err = Ask(ctx, o, nil)
		results <- err
		results <- o.Read(ctx, func(*hooked) {})
		_, err = o.Do(context.Background(), "plain")
		results <- err
	}
	go func() { _, _ = o.Do(t.Context(), "hook") }()
	for i := range 3 {
		if err := <-results; !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrUnknown) {
			t.Error(i, err)
		}
	}
	closed := make(chan error)
	go func() { closed <- s.Close() }()
	if err := <-results; !errors.Is(err, client.ErrClosed) {
		t.Error(err)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
