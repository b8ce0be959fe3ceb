// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/shared/datalink"
)

// A tap replaces the connection of a space. It counts messages, and the test answers them. The lock of the space
// guards it.
type tap struct {
	datalink.Conn
	s        *Space
	buf      []byte
	sent     uint64
	messages int    // frames that have left
	last     uint64 // number of the last operation that has left
}

// newTap opens a space with a map that has the key "k".
func newTap(t *testing.T) (*tap, *Map[string]) {
	t.Helper()
	s := newCluster(t, 1).open()
	m := mapOf[string](t, s, "m")
	must(t, m.Put(t.Context(), "k", "v"))
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &tap{Conn: s.conn, s: s, last: s.last}
	s.conn = p
	s.lastUpdate = span{}
	return p, m
}

func (p *tap) Extend(encode func([]byte, uint64) []byte) { p.buf = encode(p.buf, p.sent) }

func (p *tap) Push(encode func([]byte, func() uint16) []byte) {
	p.buf = encode(p.buf, func() uint16 { return 1 })
	p.Flush()
}

func (p *tap) Overtake(encode func([]byte) []byte) {
	p.buf = encode(p.buf)
	p.Flush()
}

func (p *tap) Flush() {
	p.sent += uint64(len(p.buf))
	p.last = p.s.last
	for len(p.buf) > 0 {
		h, _ := frame.ParseNativeHeader(p.buf)
		p.buf = p.buf[frame.NativeHeaderSize+h.Length:]
		p.messages++
	}
}

// count returns the number of messages since its last call, when all callers have run. No time passes.
func (p *tap) count() int {
	synctest.Wait()
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	n := p.messages
	p.messages = 0
	return n
}

// answer answers the READ that has left, and with one frame all operations that have left.
func (p *tap) answer() {
	s := p.s
	s.mu.Lock()
	a := frame.NativeAnswerInfo{Client: uint64(s.client), Number: s.confirmed + 1, Outcome: uint8(update.Done)}
	operations := p.last - s.confirmed
	ready := frame.NativeReadyInfo{Request: s.request}
	isReading := len(s.reads.sent) > 0
	s.mu.Unlock()
	if isReading {
		s.handleReady(ready)
	}
	if operations > 0 {
		a.More = uint16(operations - 1)
		s.handleAnswers(&a, nil)
	}
}

// callsOf returns a call of each kind that waits for the daemons.
func callsOf(m *Map[string]) map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"put": func(ctx context.Context) error { return m.Put(ctx, "k", "v") },
		"get": func(ctx context.Context) error { return second(m.Get(ctx, "k")) },
		"transaction that reads": func(ctx context.Context) error {
			return m.space.Transact(ctx, func(tx *Tx) error { return second(m.In(tx).Get("k")) })
		},
	}
}

// forEachCall runs a test in virtual time for each kind of call.
func forEachCall(t *testing.T, test func(*testing.T, *tap, func(context.Context) error)) {
	t.Helper()
	for kind := range callsOf(nil) {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, m := newTap(t)
				test(t, p, callsOf(m)[kind])
			})
		})
	}
}

// Callers that one answer wakes send one message, and the next answer ends all their calls.
func TestGatherWoken(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // with more, the last callers run at the same time
	forEachCall(t, func(t *testing.T, p *tap, call func(context.Context) error) {
		const callers, rounds = 64, 50
		var wg sync.WaitGroup
		for range callers {
			wg.Go(func() {
				for range rounds {
					if err := call(t.Context()); err != nil {
						t.Errorf("GATHER: %v", err)
						return
					}
				}
			})
		}
		p.count() // no answer has woken the first calls
		messages := 0
		for range 2 * rounds {
			p.answer()
			messages += p.count()
		}
		wg.Wait()
		if messages > rounds*3/2 { // the runtime can preempt the last caller of a round
			t.Errorf("GATHER: %d rounds of %d callers needed %d messages", rounds, callers, messages)
		}
	})
}

// Callers that wait for the lock of the space send one message. They queue there if its holder loses the processor.
func TestGatherBehindLock(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that Gosched lets the callers run
	synctest.Test(t, func(t *testing.T) {
		p, m := newTap(t)
		const callers = 16
		p.s.mu.Lock()
		for range callers {
			go func() { _ = m.Put(t.Context(), "k", "v") }()
		}
		// synctest.Wait does not return while a goroutine waits for a mutex.
		for i := 0; i < 10_000 && p.s.gather.woken.Load() < callers; i++ {
			runtime.Gosched()
		}
		p.s.mu.Unlock()
		if n := p.count(); n != 1 {
			t.Errorf("GATHER: %d callers behind the lock needed %d messages", callers, n)
		}
		p.answer()
	})
}

// A call waits for a woken caller that has not run. It leaves as soon as that caller runs, also without a further call.
func TestGatherUntilLastCallerRuns(t *testing.T) {
	forEachCall(t, func(t *testing.T, p *tap, call func(context.Context) error) {
		p.s.gather.expect(2)
		go func() { _ = call(t.Context()) }()
		for i, want := range []int{0, 0, 1} {
			if i > 0 {
				p.s.gather.resume()
			}
			if n := p.count(); n != want {
				t.Errorf("GATHER: %d messages after %d of 2 woken callers have run, want %d", n, i, want)
			}
		}
	})
}

// A woken caller that gets no processor delays the oldest call by maxGatherTime, however many calls follow.
func TestGatherBoundsAge(t *testing.T) {
	forEachCall(t, func(t *testing.T, p *tap, call func(context.Context) error) {
		p.s.gather.expect(1)
		for range 2 { // the first gathering makes the timer, and the second one reuses it
			for range 2 {
				go func() { _ = call(t.Context()) }()
				if n := p.count(); n != 0 {
					t.Errorf("GATHER: %d messages before the bound", n)
				}
				time.Sleep(maxGatherTime / 2)
			}
			if n := p.count(); n != 1 {
				t.Errorf("DELAY: %d messages at the bound, want 1", n)
			}
			p.answer()
			synctest.Wait()
		}
	})
}

// Updates that arrive one by one share messages while many are under way. The rest leaves with the next answer, at the
// bound, or with a call that must not wait.
func TestGatherWhileBusy(t *testing.T) {
	for name, end := range map[string]func(*tap){
		"answer": (*tap).answer,
		"bound":  func(*tap) { time.Sleep(maxBusyGatherTime) },
		"lock": func(p *tap) {
			w := []update.Write{{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k"}}
			go func() { _, _ = p.s.transact(p.s.ctx, nil, w) }()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, m := newTap(t)
			put := func(n int) int {
				for range n {
					must(t, m.PutAsync(t.Context(), "k", "v"))
				}
				return p.count()
			}
			if n := put(busyCalls); n != busyCalls {
				t.Errorf("DELAY: the first %d updates needed %d messages", busyCalls, n)
			}
			if n := put(1000); n > 40 {
				t.Errorf("GATHER: 1000 further updates needed %d messages", n)
			}
			end(p)
			if n := p.count(); n == 0 {
				t.Errorf("DELAY: the %s has not sent the rest", name)
			}
			p.answer()
		})
	}
}

func TestGatherBoundsBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, m := newTap(t)
		p.s.gather.expect(1)
		const puts = 16
		value := strings.Repeat("v", maxGatherBytes/puts)
		for i := 1; i <= 2*puts; i++ {
			must(t, m.PutAsync(t.Context(), "k", value))
			if n := p.count(); (n > 0) != (i%puts == 0) {
				t.Errorf("DELAY: %d messages after put %d, want some after every %d puts", n, i, puts)
			}
		}
		p.answer()
	})
}

// endsAtSelect is a context that ends when a call begins to wait.
type endsAtSelect struct {
	context.Context
	end func()
}

func (c endsAtSelect) Done() <-chan struct{} {
	c.end()
	return c.Context.Done()
}

// A caller whose context ends before its answer, or with it, delays no later call.
func TestGatherAfterEndedContext(t *testing.T) {
	forEachCall(t, func(t *testing.T, p *tap, call func(context.Context) error) {
		for i := range 100 { // if both have happened, the caller sees one of them at random
			ctx, cancel := context.WithCancel(t.Context())
			_ = call(endsAtSelect{ctx, func() {
				if i%2 == 0 {
					p.answer()
				}
				cancel()
			}})
			if n := p.count(); n != 1 || p.s.gather.woken.Load() != 0 {
				t.Fatalf("DELAY: lone call %d sent %d messages, and left %d callers", i, n, p.s.gather.woken.Load())
			}
			p.answer()
		}
	})
}

// Requests that keep a lease do not wait for woken callers.
func TestGatherDelaysNoLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := newTap(t)
		p.s.gather.expect(1)
		defer p.s.keepSession()()
		if n := p.count(); n != 1 {
			t.Errorf("DELAY: %d messages for a keepalive", n)
		}
		p.s.renewLease()
		if n := p.count(); n != 1 {
			t.Errorf("DELAY: %d messages for the lease of reads", n)
		}
	})
}

// Retransmissions do not wait for woken callers, or for a further call.
func TestGatherDelaysNoRetransmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, m := newTap(t)
		must(t, m.PutAsync(t.Context(), "k", "v"))
		p.count()
		p.s.gather.expect(1)
		for _, retransmit := range []func(){p.s.sendAll, func() { p.s.resend(p.s.sent[0]) }} {
			p.s.mu.Lock()
			retransmit()
			p.s.mu.Unlock()
			if n := p.count(); n != 1 {
				t.Errorf("DELAY: %d messages for a retransmission", n)
			}
		}
		p.answer()
	})
}

// Gathered updates take effect once, if the connection breaks and if the space closes.
func TestGatherKeepsUpdates(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		n := s.Counter("n")
		must(t, second(n.Add(ctx, 1)))
		s.gather.expect(1)
		must(t, n.AddAsync(ctx, 10))
		c.Cut(0)
		must(t, s.Flush(ctx))
		must(t, errors.Join(n.AddAsync(ctx, 100), s.Close()))
		if got, err := c.open().Counter("n").Get(ctx); got != 111 || err != nil {
			t.Errorf("the counter is %d, want 111: %v", got, err)
		}
	})
}
