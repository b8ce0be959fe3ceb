// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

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
		c.mu.Lock()
		c.tokenTimeout = 2 * time.Second
		for _, d := range c.daemons {
			d.durable = nil
			d.snapshot = nil
			d.faults.replaced++
		}
		c.mu.Unlock()
		c.Restart("a", "b", "c")
		try(lease, 2*lease)

		c.Restart("a", "b", "c")
		try(0, lease/2)
	})
}
