// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/membership"
	"evensong/replicated"
)

// restartNow restarts a daemon, and returns at once.
func (c *Cluster) restartNow(name string) {
	d := c.find("restart", name)
	c.net.Lock()
	defer c.net.Unlock()
	d.crash()
	d.start()
}

// joinTime returns the time until a new client of a daemon has its first view.
func joinTime(t *testing.T, c *Cluster, daemon string) time.Duration {
	t.Helper()
	began := time.Now()
	conn := c.Dial(daemon)
	if took := time.Since(began); took > 10*time.Millisecond {
		t.Errorf("the connection took %v", took)
	}
	err := conn.Join(t.Context(), "g")
	for isView := false; err == nil && !isView; {
		var ev client.Event
		ev, err = conn.Next(t.Context())
		_, isView = ev.(*client.View)
	}
	if err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

// START: only a peer that may still merge delays the groups of a starting daemon, and only up to the bound.
func TestStartWaitsForPeers(t *testing.T) {
	const hold, bound = 250 * time.Millisecond, membership.ReachingTime
	for _, row := range []struct {
		name, transport string
		fault           func(*Cluster)
		wait            time.Duration
	}{
		{"running", "udp", func(*Cluster) {}, 0},
		{"running", "tcp", func(*Cluster) {}, 0},
		{"silent", "udp", func(c *Cluster) { c.Crash("b", "c") }, hold},
		{"refusing", "tcp", func(c *Cluster) { c.Crash("b", "c") }, hold},
		{"one refusing", "tcp", func(c *Cluster) { c.Crash("c") }, 0},
		{"black hole", "tcp", func(c *Cluster) { c.Partition("a") }, bound},
		{"one paused", "tcp", func(c *Cluster) { c.Pause("c") }, bound},
	} {
		t.Run(row.transport+" "+row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := Config{Transport: row.transport}.Start(t, "a", "b", "c")
				row.fault(c)
				c.restartNow("a")
				if took := joinTime(t, c, "a"); took < row.wait || took > row.wait+2*hold {
					t.Errorf("START: the first view came after %v, want %v", took, row.wait)
				}
			})
		})
	}
}

// START: updates commit while the groups wait.
func TestDataDoesNotWaitForPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Transport: "tcp"}.Start(t, "a", "b", "c")
		c.Pause("c")
		c.restartNow("a")
		began := time.Now()
		err := c.Dial("a").Join(t.Context(), "g")
		if err != nil {
			t.Fatal(err)
		}
		m, err := replicated.OpenMap[int](t.Context(), c.Open("a", "space"), "map")
		if err == nil {
			err = m.Put(t.Context(), "key", 1)
		}
		if took := time.Since(began); err != nil || took > membership.ReachingTime/2 {
			t.Errorf("START: the first update took %v: %v", took, err)
		}
	})
}
