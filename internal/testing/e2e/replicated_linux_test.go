// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// TestReplicatedKills kills one daemon after the other while programs update replicated data. The next one is killed
// once its predecessor has the data again. No acknowledged update is lost, and none counts twice.
func TestReplicatedKills(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{"disk", "memory"} {
		t.Run(durability, func(t *testing.T) { killInTurn(t, durability) })
	}
}

func killInTurn(t *testing.T, durability string) {
	c := newCluster(t, 3)
	var sockets string
	for _, d := range c.daemons {
		d.env = []string{"EVENSONG_DATA_VOTERS=d1,d2,d3", "EVENSONG_DATA_DURABILITY=" + durability}
		d.start()
		sockets += ",unix:" + d.socket()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	open := func(addresses string, opts ...replicated.Option) *replicated.Space {
		t.Helper()
		for last := error(nil); ; time.Sleep(10 * time.Millisecond) {
			s, err := replicated.Open(ctx, addresses, "kills", opts...)
			if err == nil {
				return s
			}
			if ctx.Err() != nil {
				c.logTails()
				t.Fatalf("%v; before: %v", err, last)
			}
			last = err
		}
	}
	const programs = 4
	var acked, unknown, async atomic.Int64
	var seen sync.Map // values of the counter
	var slowest atomic.Int64
	var work sync.WaitGroup
	stop := make(chan struct{})
	for i := range programs {
		s := open(sockets[1:])
		defer s.Close()
		m, err := replicated.OpenMap[int](ctx, s, "m")
		if err != nil {
			t.Fatal(err)
		}
		work.Go(func() {
			key := fmt.Sprint(i)
			for n := 1; ; n++ {
				select {
				case <-stop:
					if err := s.Flush(ctx); err != nil {
						t.Error(err)
					}
					return
				default:
				}
				start := time.Now()
				v, err := s.Counter("n").Add(ctx, 1)
				switch {
				case err == nil:
					acked.Add(1)
					if _, twice := seen.LoadOrStore(v, true); twice {
						t.Errorf("two updates made the counter %d", v)
					}
				case errors.Is(err, replicated.ErrUnknown):
					unknown.Add(1)
				default:
					t.Error(err)
				}
				slowest.Store(max(slowest.Load(), int64(time.Since(start))))
				for range 10 {
					if err := s.Counter("async").AddAsync(ctx, 1); err != nil {
						t.Error(err)
					}
					async.Add(1)
				}
				if err := m.Put(ctx, key, n); err != nil {
					t.Error(err)
				} else if v, err := m.Peek(key); v != n || err != nil {
					t.Errorf("the copy has %d (%v) after put %d", v, err, n)
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	cycles := number(t, "EVENSONG_E2E_CYCLES", 10)
	for i := range cycles {
		time.Sleep(200 * time.Millisecond)
		d := c.daemons[i%len(c.daemons)]
		if i%4 == 3 {
			d.signal(syscall.SIGTERM)
			d.await()
		} else {
			d.kill()
		}
		d.start()
		// Two reads at this daemon: after the first it has all updates, after the second it has informed the others. A
		// space would leave a daemon that is not ready, so there is no other one to dial.
		s := open("unix:"+d.socket(), replicated.WithClient(client.WithDialFunc(func(ctx context.Context, _, _ string) (net.Conn, error) {
			var dialer net.Dialer
			return dialer.DialContext(ctx, "unix", d.socket())
		})))
		for reads := 0; reads < 2; {
			if _, err := s.Counter("n").Get(ctx); err == nil {
				reads++
			} else if ctx.Err() != nil {
				t.Fatal(err)
			}
		}
		s.Close()
	}
	close(stop)
	work.Wait()
	s := open(sockets[1:])
	defer s.Close()
	n, err := s.Counter("n").Get(ctx)
	if n < acked.Load() || n > acked.Load()+unknown.Load() || err != nil {
		t.Errorf("the counter is %d (%v); %d updates are acknowledged, %d unknown", n, err, acked.Load(), unknown.Load())
	}
	if n, err := s.Counter("async").Get(ctx); n != async.Load() || err != nil {
		t.Errorf("the other counter is %d (%v), want %d", n, err, async.Load())
	}
	t.Logf("%d kills, %d updates, %d unknown; the slowest took %v", cycles, acked.Load()+async.Load(), unknown.Load(), time.Duration(slowest.Load()))
	if t.Failed() {
		c.logTails()
	}
}
