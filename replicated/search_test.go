// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/frame"
	"evensong/internal/shared/jitter"
)

// A daemon with another cluster name must have the space's data. At a learned address, other data is a mere outage.
func TestStaysInCluster(t *testing.T) {
	for _, x := range []struct {
		given   string
		isOther bool
		want    error
	}{{"a:1", false, nil}, {"a:1,b:1", false, nil}, {"a:1", true, ErrNoMajority}, {"a:1,b:1", true, ErrOtherData}} {
		synctest.Test(t, func(t *testing.T) {
			c := newData(t, 2, began)
			c.Set(func() {
				c.Filter = editWelcome(func(w *frame.NativeWelcomeInfo) {
					if w.Daemon == "b" {
						w.Cluster = "staging"
					}
				})
			})
			s := c.openVia(x.given, client.WithDialFunc(c.Dial))
			c.Set(func() {
				c.Daemons[0].Down = true
				if x.isOther {
					c.Epoch += 2
				}
			})
			s.mu.Lock()
			s.conn.Break()
			s.mu.Unlock()
			_, err := s.Counter("n").Add(t.Context(), 1)
			if !errors.Is(err, x.want) {
				t.Errorf("%+v: an update gives %v", x, err)
			}
		})
	}
}

// failingSearch searches for 30 s. Each attempt at an address fails after the delay with its index. It returns the
// start times of the attempts at each address, and the most concurrent retries.
func failingSearch(t *testing.T, delays ...time.Duration) (starts [][]time.Duration, most int) {
	var mu sync.Mutex
	var addresses []string
	for i := range delays {
		addresses = append(addresses, fmt.Sprint("evensong://h:", i+1))
	}
	starts = make([][]time.Duration, len(delays))
	began, retries := time.Now(), 0
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		var port int
		_, _ = fmt.Sscanf(address, "h:%d", &port)
		mu.Lock()
		weight := min(len(starts[port-1]), 1)
		starts[port-1] = append(starts[port-1], time.Since(began))
		retries += weight
		most = max(most, retries)
		mu.Unlock()
		jitter.Sleep(ctx, delays[port-1])
		mu.Lock()
		defer mu.Unlock()
		retries -= weight
		return nil, errors.New("refused")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	s := &Space{dialOptions: []client.Option{client.WithDialFunc(dial)}}
	s.search(ctx, addresses, lostPlan, func([]error) {})
	return starts, most
}

func TestRetriesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 400 * time.Millisecond
		starts, most := failingSearch(t, slow, slow, slow, slow, slow)
		if most != 1 {
			t.Errorf("%d retries ran at once", most)
		}
		for i, times := range starts {
			if times[0] != time.Duration(i)*lostPlan.headStart || len(times) < 5 {
				t.Errorf("the attempts at address %d: %v", i, times)
			}
		}
		others, _ := failingSearch(t, slow, slow, slow, slow, slow)
		if fmt.Sprint(starts) == fmt.Sprint(others) {
			t.Error("two clients retry at the same times")
		}
	})
}

func TestSilentAddressesDelayNoRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delays := []time.Duration{0}
		for range 30 {
			delays = append(delays, 3*time.Second)
		}
		starts, _ := failingSearch(t, delays...)
		for i, at := range starts[0][1:] {
			if at-starts[0][i] > lostPlan.maxPause {
				t.Fatalf("the attempts at the address that answers: %v", starts[0])
			}
		}
	})
}

// Without a quorum, a space polls each other daemon at one address, and its own daemon only rarely.
func TestPollsEachDaemonOnce(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.Set(func() { c.Outage = true })
		var dials atomic.Int32
		dial := client.WithDialFunc(func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			return c.Dial(ctx, network, address)
		})
		s := c.openVia("a:1,b:1,b:2", dial)
		_, err := s.Counter("n").Add(t.Context(), 1)
		if !errors.Is(err, ErrNoMajority) || dials.Load() > 20 {
			t.Errorf("%d connections, %v", dials.Load(), err)
		}
	})
}
