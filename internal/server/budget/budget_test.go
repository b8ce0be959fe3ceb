// SPDX-License-Identifier: Apache-2.0

package budget

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	mib    = 1 << 20
	memory = 256 * mib // the large part has 84 MiB, and 68 MiB for answers
)

// A client is a connection that returns its memory when the budget closes it.
type client struct {
	*Account
	t       *testing.T
	hold    *Hold
	evicted atomic.Bool
}

func connect(t *testing.T, b *Budget) *client {
	c := &client{t: t}
	c.Account = b.Open(0, func() {
		c.evicted.Store(true)
		c.hold.Release()
	})
	return c
}

// holder returns a client that has not read a message.
func holder(t *testing.T, b *Budget, bytes int) *client {
	c := connect(t, b)
	h, err := c.Take(t.Context(), Answer, bytes)
	if err != nil {
		t.Fatal(err)
	}
	c.hold = h
	c.Owe(bytes)
	return c
}

// readAt lets the client pay so many bytes a second until the test ends.
func (c *client) readAt(rate int) *client {
	go func() {
		for c.t.Context().Err() == nil {
			c.Pay(rate / 100)
			select {
			case <-time.After(10 * time.Millisecond):
			case <-c.t.Context().Done():
			}
		}
	}()
	return c
}

// A wish is a Take that may wait.
type wish struct {
	done chan struct{}
	hold *Hold
	err  error
}

func (a *Account) wish(ctx context.Context, kind Kind, bytes int) *wish {
	w := &wish{done: make(chan struct{})}
	go func() {
		w.hold, w.err = a.Take(ctx, kind, bytes)
		close(w.done)
	}()
	synctest.Wait()
	return w
}

func (w *wish) isOver() bool {
	synctest.Wait()
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// run runs a test in virtual time. ctx ends the waits before the test ends.
func run(t *testing.T, test func(t *testing.T, ctx context.Context, b *Budget)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		test(t, ctx, New(memory))
		cancel()
		time.Sleep(time.Second)
	})
}

func TestWhoGivesWay(t *testing.T) {
	for _, c := range []struct {
		name    string
		rate    int // of the client that holds 60 MiB; negative: the daemon is still encoding
		kind    Kind
		bytes   int
		within  time.Duration // zero: the wish waits for good
		evicted bool
	}{
		{"a small answer needs nothing", 0, Answer, smallBytes, time.Nanosecond, false},
		{"an event has room of its own", 0, Event, 20 * mib, time.Nanosecond, false},
		{"a list waits for a slow client", 500_000, Answer, 20 * mib, 0, false},
		{"but not for a stalled one", 50_000, Answer, 20 * mib, 2100 * time.Millisecond, true},
		{"an event waits for no slow client", 500_000, Event, 40 * mib, 500 * time.Millisecond, true},
		{"but for a fast one", 4_000_000, Event, 40 * mib, 0, false},
		{"and for the daemon", -1, Event, 40 * mib, 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(t *testing.T, ctx context.Context, b *Budget) {
				first := holder(t, b, 60*mib)
				if c.rate < 0 {
					first.Pay(60 * mib)
				} else {
					first.readAt(c.rate)
				}
				time.Sleep(time.Second)
				w := connect(t, b).wish(ctx, c.kind, c.bytes)
				if c.within == 0 {
					time.Sleep(10 * time.Second)
				}
				time.Sleep(c.within)
				if w.isOver() != (c.within > 0) || first.evicted.Load() != c.evicted {
					t.Errorf("the wait is over: %t; the holder is closed: %t", w.isOver(), first.evicted.Load())
				}
			})
		})
	}
}

func TestPausedClientWaitsForItself(t *testing.T) {
	run(t, func(t *testing.T, ctx context.Context, b *Budget) {
		paused := connect(t, b)
		for paused.wish(ctx, Answer, 100<<10).isOver() {
			paused.Owe(100 << 10)
		}
		time.Sleep(time.Minute)
		other := connect(t, b).wish(ctx, Answer, 45*mib)
		if !other.isOver() || paused.evicted.Load() {
			t.Errorf("beside a client with %d MiB, a list has its turn: %t", b.Used()/mib, other.isOver())
		}
	})
}

func TestManyPausedClientsGiveWayToSmallCall(t *testing.T) {
	run(t, func(t *testing.T, ctx context.Context, b *Budget) {
		var paused []*client
		for range 80 { // they fill the small part and the large one
			paused = append(paused, holder(t, b, mib))
		}
		w := connect(t, b).wish(ctx, Answer, mib)
		if w.isOver() {
			t.Fatalf("%d MiB are reserved", b.Used()/mib)
		}
		caller := connect(t, b)
		if !caller.Begin(12<<10, false) || !caller.wish(ctx, Answer, 2<<10).isOver() {
			t.Error("the answer to a small call waits")
		}
		time.Sleep(500 * time.Millisecond)
		closed := 0
		for _, c := range paused {
			if c.evicted.Load() {
				closed++
			}
		}
		if !w.isOver() || closed == 0 || closed > 3 {
			t.Errorf("%d clients are closed, and the wait is over: %t", closed, w.isOver())
		}
	})
}

func TestReadersOfSharedMemoryGiveWay(t *testing.T) {
	run(t, func(t *testing.T, ctx context.Context, b *Budget) {
		shared := b.Shared().wish(ctx, Event, 60*mib)
		var readers atomic.Int32
		for range 1000 {
			readers.Add(1)
			a := b.Open(0, func() {
				if readers.Add(-1) == 0 {
					shared.hold.Release()
				}
			})
			a.Owe(60 * mib)
			a.Share(60 * mib)
		}
		w := b.Shared().wish(ctx, Event, 60*mib)
		time.Sleep(600 * time.Millisecond)
		if !w.isOver() {
			t.Errorf("the event waits for %d readers", readers.Load())
		}
	})
}

func TestListsOvertakeOnlyWhileThatDelaysNoOlderOne(t *testing.T) {
	run(t, func(t *testing.T, ctx context.Context, b *Budget) {
		slow := connect(t, b).wish(ctx, Answer, 20*mib)
		whole := connect(t, b).wish(ctx, Answer, 66*mib)
		first := connect(t, b).wish(ctx, Answer, 5*mib)
		if whole.isOver() || !first.isOver() {
			t.Fatal("a short list waits behind a long one that waits for a slow client")
		}
		slow.hold.Release()
		second := connect(t, b).wish(ctx, Answer, 5*mib)
		if second.isOver() {
			t.Fatal("short lists can delay a long one forever")
		}
		first.hold.Release()
		if !whole.isOver() {
			t.Fatal("the long list has no turn")
		}
	})
}

func TestOverhead(t *testing.T) {
	run(t, func(t *testing.T, ctx context.Context, b *Budget) {
		slow := holder(t, b, 60*mib)
		waiting := connect(t, b).wish(ctx, Answer, 66*mib)
		busy, modest := connect(t, b), connect(t, b)
		for busy.Begin(20<<10, true) {
		}
		if !connect(t, b).Begin(20<<10, true) {
			t.Error("the streams of one connection leave no room for those of another")
		}
		for busy.Begin(10<<10, false) {
		}
		if b.Open(64<<10, nil) != nil {
			t.Error("a connection begins beyond its level")
		}
		for i := range 200 {
			if !modest.Begin(10<<10, false) {
				t.Fatalf("a busy connection leaves room for only %d calls of another", i)
			}
		}
		time.Sleep(500 * time.Millisecond)
		if !slow.evicted.Load() || b.Used() > 48*mib {
			t.Errorf("%d MiB are reserved beside the streams", b.Used()/mib)
		}
		synctest.Wait()
		_, isTooLarge := errors.AsType[*TooLargeError](waiting.err)
		if !waiting.isOver() || !isTooLarge {
			t.Errorf("a list that no longer fits gets %v", waiting.err)
		}
	})
}

func TestBudgetFollowsTheHeap(t *testing.T) {
	run(t, func(t *testing.T, ctx context.Context, b *Budget) {
		slow := holder(t, b, 40*mib)
		others := b.Measure(220 * mib)
		if others != 180*mib {
			t.Errorf("%d MiB are in other use", others/mib)
		}
		time.Sleep(500 * time.Millisecond)
		if !slow.evicted.Load() {
			t.Error("a paused client keeps memory that the daemon lacks")
		}
		refused := connect(t, b).wish(ctx, Answer, 40*mib)
		time.Sleep(6 * time.Second)
		synctest.Wait()
		tooLarge, _ := errors.AsType[*TooLargeError](refused.err)
		if tooLarge == nil || tooLarge.Most != 36*mib {
			t.Errorf("a list without free memory gets %v", refused.err)
		}
		<-b.Short()
		alone := connect(t, b).wish(ctx, Answer, 20*mib)
		served := connect(t, b).wish(ctx, Answer, 20*mib)
		if !alone.isOver() || served.isOver() {
			t.Error("the memory is free for exactly one of two lists")
		}
		<-b.Short()
		b.Measure(100 * mib)
		if !served.isOver() || served.err != nil {
			t.Errorf("after the relief, a list gets %v", served.err)
		}
		alone.hold.Release()
		b.Measure(210 * mib)
		for c := connect(t, b); c.Begin(20<<10, true); {
		}
		streams := b.Used() - 20*mib
		if streams > 18*mib || streams < 17*mib {
			t.Errorf("streams have %d MiB", streams/mib)
		}
		served.hold.Release()
	})
}

// Random callers never exceed a part, always get their turn, and leave nothing behind.
func TestRandomCallers(t *testing.T) {
	run(t, func(t *testing.T, ctx context.Context, b *Budget) {
		var accounts []*Account
		for range 8 {
			accounts = append(accounts, connect(t, b).Account)
		}
		var held [Event + 1]atomic.Int64
		var all sync.WaitGroup
		for seed := range uint64(200) {
			all.Go(func() {
				r := rand.New(rand.NewPCG(seed, 1))
				for range 30 {
					kind := Kind(r.IntN(3))
					bytes := 1 + r.IntN(1<<r.IntN(27))
					patience := time.Hour
					if r.IntN(4) == 0 {
						patience = time.Millisecond
					}
					ctx, cancel := context.WithTimeout(ctx, patience)
					h, err := accounts[r.IntN(len(accounts))].Take(ctx, kind, bytes)
					cancel()
					if err != nil && patience == time.Hour {
						t.Errorf("%d bytes of kind %d: %v", bytes, kind, err)
					}
					if r.IntN(3) == 0 {
						h.TryResize(r.IntN(2 * bytes))
					}
					n := int64(h.Bytes())
					held[kind].Add(n)
					if held[Request].Load() > 12*mib || held[Answer].Load() > 80*mib || held[Event].Load() > 96*mib {
						t.Errorf("too much of kind %d is reserved", kind)
					}
					time.Sleep(time.Duration(r.IntN(3)) * time.Millisecond)
					held[kind].Add(-n)
					part := h.Split(r.IntN(bytes))
					h.Release()
					part.Release()
				}
			})
		}
		all.Wait()
		for _, a := range accounts {
			for p := range parts {
				if a.pools[p].used != 0 || b.Used() != 0 {
					t.Errorf("%d bytes stay in part %d of an account, and %d in all", a.pools[p].used, p, b.Used())
				}
			}
		}
	})
}
