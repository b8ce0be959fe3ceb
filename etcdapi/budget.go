// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"evensong/internal/server/host"
)

// One budget bounds the memory of requests, and another the memory of answers that clients have not read. A call waits
// for room. One connection can take only a share of a budget. If calls wait while a connection holds memory and makes
// no progress, the port closes that connection.
const (
	budgetBytes = 256 << 20
	shareBytes  = 32 << 20
	// A message above hugeBytes counts as that size, and only mostHuge such messages exist at a time.
	hugeBytes = shareBytes / 2
	mostHuge  = 2
	// A message up to smallBytes costs no more than its stream, so it does not count.
	smallBytes = 4 << 10
	// A connection makes progress if it completes a message, or moves leastProgress bytes, in each sweepTime.
	leastProgress = 256 << 10
	sweepTime     = 2 * time.Second
)

// A room is a semaphore that shows whether calls wait for it.
type room struct {
	*semaphore.Weighted
	waiting atomic.Int32
}

func newRoom(size int64) *room { return &room{Weighted: semaphore.NewWeighted(size)} }

func (r *room) enter(ctx context.Context, n int64) error {
	if r.TryAcquire(n) {
		return nil
	}
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	if r.Acquire(ctx, n) != nil {
		return clientError(context.Cause(ctx))
	}
	return nil
}

type budget struct{ all, huge *room }

// newBudget returns a budget that is smaller if the process has little memory.
func newBudget(m host.Memory) budget {
	return budget{newRoom(int64(max(m.Share(budgetBytes), 2*shareBytes))), newRoom(mostHuge)}
}

func (b budget) newShare() share { return share{budget: b, own: newRoom(shareBytes)} }

// A share is the part of a budget for one connection.
type share struct {
	budget
	own     *room
	owed    atomic.Int32 // holds that wait for the client
	stalled atomic.Bool  // owed was above zero at the last sweep, and has not fallen
}

// A hold is memory that a message has taken from a share. The methods accept nil, and may be called concurrently.
type hold struct {
	share          *share
	own, all, huge atomic.Int64
	owed           atomic.Bool
}

// take waits for the memory for a message.
func (s *share) take(ctx context.Context, bytes int) (*hold, error) {
	h, n := &hold{share: s}, int64(min(bytes, hugeBytes))
	enter := func(r *room, held *atomic.Int64, n int64) error {
		err := r.enter(ctx, n)
		if err == nil {
			held.Store(n)
		}
		return err
	}
	err := enter(s.own, &h.own, n)
	if err == nil && bytes > hugeBytes {
		err = enter(s.huge, &h.huge, 1)
	}
	if err == nil {
		err = enter(s.all, &h.all, n)
	}
	if err != nil {
		h.release()
		return nil, err
	}
	return h, nil
}

// owe notes that the hold waits for the client, which must send the message or read it.
func (h *hold) owe() {
	if h != nil && !h.owed.Swap(true) {
		h.share.owed.Add(1)
	}
}

// settle notes that the client has done its part. It keeps at most so many bytes of the share and of the budget.
func (h *hold) settle(own, all int) {
	if h == nil {
		return
	}
	s := h.share
	if h.owed.Swap(false) {
		s.owed.Add(-1)
		s.stalled.Store(false)
	}
	shrink(s.own, &h.own, int64(own))
	shrink(s.all, &h.all, int64(all))
	shrink(s.huge, &h.huge, 0)
}

func (h *hold) release() { h.settle(0, 0) }

func shrink(r *room, held *atomic.Int64, to int64) {
	for n := held.Load(); n > to; n = held.Load() {
		if held.CompareAndSwap(n, to) {
			r.Release(n - to)
		}
	}
}

// blocksOthers reports whether calls wait, while the client has completed nothing since the last sweep.
func (s *share) blocksOthers() bool {
	owes := s.owed.Load() > 0
	return s.stalled.Swap(owes) && owes && s.own.waiting.Load()+s.all.waiting.Load()+s.huge.waiting.Load() > 0
}

// sweep closes the connections that block others, until the daemon ends.
func (s *server) sweep() {
	for sleep(s.running, sweepTime) {
		for key := range s.clients.Range {
			c := key.(*client)
			sends, reads := c.requests.blocksOthers(), c.answers.blocksOthers()
			if c.moved.Swap(0) < leastProgress && (sends || reads) {
				s.log.Warn("client is reading too slowly, or sending too slowly; etcd's port closes its connection",
					"peer", c.RemoteAddr().String())
				_ = c.Close()
			}
		}
	}
}

// sleep reports whether the time has passed before the end of ctx.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
