// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
)

// openLocal opens a space that wants its local daemon. The Unix socket leads to the first daemon of the cluster in
// local, which is c at first.
func (c *cluster) openLocal(local *atomic.Pointer[cluster]) *Space {
	c.t.Helper()
	local.Store(c)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if network == "unix" {
			return local.Load().Dial(ctx, network, "a:1")
		}
		return c.Dial(ctx, network, address)
	}
	s := c.openVia("unix:/never-dialed", client.WithDialFunc(dial))
	s.hasHadPage.Store(true) // these connections pass no page
	return s
}

// secondsAway returns the time until the space is at a local daemon, but at most two minutes.
func secondsAway(s *Space) (seconds int) {
	for ; seconds < 120; seconds++ {
		synctest.Wait()
		s.mu.Lock()
		isBack := isLocal(s.route.here)
		s.mu.Unlock()
		if isBack {
			break
		}
		time.Sleep(time.Second)
	}
	return seconds
}

// The pause before a return doubles while the local daemon keeps failing. A long stay resets it.
func TestReturnBacksOff(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s := c.openLocal(new(atomic.Pointer[cluster]))
		var pauses []int
		for _, stay := range []time.Duration{5, 5, 5, 5, 5, 5, 5, 59, 61, 5} {
			time.Sleep(stay * time.Second)
			c.Cut(0)
			pauses = append(pauses, secondsAway(s))
		}
		want := []int{1, 2, 4, 8, 16, 32, 60, 60, 1, 2}
		if !slices.Equal(pauses, want) {
			t.Errorf("BACK-OFF: the space returns after %v s, want %v", pauses, want)
		}
	})
}

// A space returns neither to a daemon with other data, nor to one that answers no read. It keeps trying.
func TestReturnNeedsData(t *testing.T) {
	for name, spoil := range map[string]func(local *cluster){
		"other data": func(local *cluster) { local.Epoch += 2 },
		"no answer":  func(local *cluster) { local.Daemons[0].Alone = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			var local atomic.Pointer[cluster]
			c := newData(t, 2, began)
			s := c.openLocal(&local)
			stranger := newData(t, 1, began)
			stranger.Set(func() { spoil(stranger) })
			local.Store(stranger)
			synctest.Wait()
			c.Cut(0)
			if away := secondsAway(s); away < 120 {
				t.Fatalf("RETURN: %s: the space has returned after %d s", name, away)
			}
			local.Store(c)
			if secondsAway(s) == 120 {
				t.Errorf("RETURN: %s: the space has given up", name)
			}
		})
	}
}
