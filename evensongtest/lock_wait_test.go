// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/sim/virtual"
	"evensong/replicated"
)

// The first data of a cluster gives locks at once. After all disks are lost, TryLock waits for a lease that is longer
// than its patience without a majority. A later restart brings no second wait.
func TestTryLockInNewData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lease = 11 * time.Second
		c := Start(t, "a", "b", "c")
		try := func(least, most time.Duration) {
			t.Helper()
			s := c.Open("a", "demo")
			began := time.Now()
			waits := make(chan bool, 1)
			look := time.AfterFunc(most/3, func() { waits <- s.Status().LocksWait })
			err := s.TryLock(t.Context(), "l", func(context.Context, replicated.Token) error { return nil })
			saidWait := !look.Stop() && <-waits
			if saidWait != (least > 0) || s.Status().LocksWait {
				t.Errorf("LocksWait is %v during the call, and %v after it", saidWait, s.Status().LocksWait)
			}
			took := time.Since(began)
			if err != nil || took < least || took > most {
				t.Errorf("TryLock returns %v after %v, want %v to %v", err, took, least, most)
			}
		}
		try(0, 100*time.Millisecond)

		c.Crash("a", "b", "c")
		c.net.Lock()
		c.tokenTimeout = 2 * time.Second
		for _, d := range c.daemons {
			d.durable = nil
			d.snapshot = nil
			d.faults.replaced++
		}
		c.net.Unlock()
		c.Restart("a", "b", "c")
		try(lease, 2*lease)

		c.Restart("a", "b", "c")
		try(0, lease/2)
	})
}

// After a bootstrap, all members wait for the leases of a peer that only one of them misses.
func TestBootstrapWaitsForAbsentPeer(t *testing.T) {
	addAddress := func(cfg *node.Config) { cfg.Peers = append(cfg.Peers, virtual.Address(9)) }
	addHost := func(daemon string) func(*node.Config) {
		return func(cfg *node.Config) {
			cfg.Unresolved = []string{"host"}
			cfg.DaemonAt = map[string]string{"host": daemon}
		}
	}
	rows := []struct {
		name    string
		daemons int
		add     func(*node.Config)
		waits   bool
	}{
		{"all have answered", 3, func(*node.Config) {}, false},
		{"unresolved host of a member", 3, addHost("d01"), false},
		{"unresolved host", 3, addHost(""), true},
		{"address", 3, addAddress, true},
		{"address at one of two", 2, addAddress, true},
		{"address at a lone voter", 1, addAddress, true},
	}
	for _, row := range rows {
		onStage(t, Config{}, row.daemons, func(s *stage) {
			began := time.Now()
			s.bootstrapWithoutFile(row.add)
			space := s.Open("d00", "demo")
			_, err := space.Counter("n").Add(s.t.Context(), 1)
			took := time.Since(began)
			if err != nil || (took > data.MaxReadLease) != row.waits {
				t.Errorf("DATA-10: %s: the first write returns %v after %v", row.name, err, took)
			}
			err = space.TryLock(s.t.Context(), "l", func(context.Context, replicated.Token) error { return nil })
			took = time.Since(began)
			isInTime := took < 4*time.Second
			if row.waits {
				isInTime = took > dataserver.MaxEstimatedLease
			}
			if err != nil || !isInTime {
				t.Errorf("DATA-8: %s: the first lock returns %v after %v", row.name, err, took)
			}
		})
	}
}

// bootstrapWithoutFile restarts all daemons with empty disks, and with peers by address. add configures the last one.
// It returns when the first daemon accepts updates.
func (s *stage) bootstrapWithoutFile(add func(*node.Config)) {
	s.locked(func() {
		for _, d := range s.daemons {
			d.crash()
			d.durable = nil
			d.snapshot = nil
			d.faults.replaced++
			d.faults.configure = func(cfg *node.Config) {
				cfg.Named = cfg.Listed
				cfg.Listed = nil
				cfg.Peers = slices.Delete(cfg.Peers, d.Index, d.Index+1)
				if d.Index == len(s.daemons)-1 {
					add(cfg)
				}
			}
			d.start()
		}
	})
	for commits := false; !commits; time.Sleep(10 * ms) {
		s.locked(func() { commits = s.daemons[0].node.DataStatus().Commits })
	}
}
