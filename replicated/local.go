// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"slices"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
)

// Only the daemon on the program's machine can watch its process, or share its page. A space that needs one of these
// returns to that daemon after a move.

// maxReturnPause bounds the pause before a return. After a longer stay, the local daemon counts as steady.
const maxReturnPause = time.Minute

// backoff spaces out the returns to the local daemon. The lock of the space guards it.
type backoff struct {
	last  time.Time     // of the last return
	pause time.Duration // before that return
}

// localPlan is for a space that wants to return to the daemon on its machine.
var localPlan = plan{headStart: 50 * time.Millisecond, maxPause: time.Second}

// seekLocal tries to return to the local daemon until stop is called. here is the address of the present daemon.
func (s *Space) seekLocal(here string) (stop func()) {
	addresses := slices.DeleteFunc(slices.Clone(s.route.given), func(a string) bool { return !isLocal(a) })
	wantsLocal := s.terms.onExit || s.hasHadPage.Load()
	if !wantsLocal || isLocal(here) || len(addresses) == 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(s.ctx)
	pause := s.nextReturnPause()
	s.work.Go(func() {
		for ; jitter.Sleep(ctx, pause); pause = localPlan.maxPause {
			c := s.search(ctx, addresses, localPlan, func([]error) {})
			if c == nil {
				return
			}
			hasReturned := c.hasCaughtUp(ctx) && s.returnTo(ctx, c)
			if hasReturned {
				return
			}
			c.conn.Abort()
		}
	})
	return cancel
}

// nextReturnPause returns the pause before the first attempt to return. It doubles while the space soon leaves the
// local daemon again, because each move copies all maps, and each stall can end a short lease.
func (s *Space) nextReturnPause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &s.terms.returns
	if time.Since(r.last) > maxReturnPause {
		r.pause = 0
	}
	r.pause = min(max(2*r.pause, localPlan.maxPause), maxReturnPause)
	return r.pause
}

// hasCaughtUp reports whether a daemon answers a READ. One that still loads the data would let the lease run out.
func (c *candidate) hasCaughtUp(ctx context.Context) bool {
	c.dataConn.Push(func(b []byte, _ func() uint16) []byte { return frame.AppendNativeRead(b, 0) })
	select {
	case <-c.ready:
		return true
	case <-time.After(connectTimeout):
	case <-ctx.Done():
	}
	return false
}

// returnTo moves the space to a candidate, unless another move has begun. It refuses a daemon with other data, which
// may have begun alone. A move there would let two programs hold one lock.
func (s *Space) returnTo(search context.Context, c *candidate) bool {
	epoch := update.Epoch(c.data().Epoch)
	s.mu.Lock()
	defer s.mu.Unlock()
	isMoving := search.Err() != nil || s.spare != nil || s.conn == nil
	if isMoving || epoch != s.epoch {
		return false
	}
	s.terms.returns.last = time.Now()
	s.stopSeeking()
	s.spare = c
	s.left = true
	s.conn.Break()
	return true
}
