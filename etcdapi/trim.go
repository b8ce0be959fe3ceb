// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"sync"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/shared/jitter"
)

// Each update removes a little of the compacted history. So that an idle store frees its memory too, the port sends
// empty updates while compacted history is left.

const (
	// mostTrims bounds the empty updates under way.
	mostTrims = 64
	// trimPause is the time between two checks whether the compacted history is gone.
	trimPause = 10 * time.Millisecond
)

// needsTrim reports whether empty updates would remove compacted history up to a revision.
func needsTrim(st *dataserver.PortStatus, revision int64) bool {
	return st.Err == nil && st.Untrimmed != 0 && st.Untrimmed <= revision
}

// maybeTrim takes the answer to a CallStatus, and begins to remove compacted history unless that is under way.
func (s *server) maybeTrim(c *dataserver.Call) {
	mustStart := needsTrim(c.Status, c.Status.Compacted) && s.isTrimming.CompareAndSwap(false, true)
	if mustStart {
		go s.trim(c.Status.Compacted)
	}
}

// trim removes the compacted history up to a revision. It begins with one update, which is enough in a busy store.
func (s *server) trim(revision int64) {
	defer s.isTrimming.Store(false)
	for n := 1; ; n = min(2*n, mostTrims) {
		var updates sync.WaitGroup
		for range n {
			updates.Go(func() {
				empty := &dataserver.Call{Do: dataserver.CallUpdate, Update: data.StoreUpdate{Do: data.StoreRenew}}
				empty.Pass = dataserver.RootPass
				err := s.carryOut(s.gone, empty, 0)
				if err != nil {
					jitter.Sleep(s.gone, statusTime)
				}
			})
		}
		updates.Wait()
		c, err := s.askStatus(s.gone)
		if err != nil || !needsTrim(c.Status, revision) {
			return
		}
	}
}

// awaitTrim waits until the already compacted history has left this daemon's memory, or the majority is lost.
func (s *server) awaitTrim(ctx context.Context) error {
	c, err := s.askStatus(ctx)
	if err != nil {
		return err
	}
	for revision := c.Status.Compacted; err == nil && needsTrim(c.Status, revision); {
		s.maybeTrim(c)
		jitter.Sleep(ctx, trimPause)
		c, err = s.askStatus(ctx)
	}
	return err
}
