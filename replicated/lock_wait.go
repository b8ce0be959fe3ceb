// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"

	"evensong/internal/shared/jitter"
)

// In new or recovered data, the first entry of a roster holds nothing until the daemons give leases. A program without
// a session cannot tell that from its keepalives, so it asks its daemon. The wait comes only at the start of an epoch.

// locksWait reports whether the daemons still withhold locks.
func (r *roster) locksWait(ctx context.Context) (bool, error) {
	s := r.space
	s.mu.Lock()
	haveBegun := s.locksHaveBegun
	s.mu.Unlock()
	if haveBegun {
		return false, nil
	}
	catchUp := func() error { return s.read(ctx, &call{object: r.object}) }
	for {
		err := catchUp() // the daemon answers a status from its present state, which may lag
		if err != nil {
			return false, err
		}
		answer, err := s.ask(ctx, "the wait of locks", map[string]any{"do": "status"}, catchUp)
		if err != nil {
			return false, err
		}
		if answer.Status.Commits {
			s.mu.Lock()
			defer s.mu.Unlock()
			if !answer.LockWait && r.object.err == nil { // the roster ends with its epoch
				s.locksHaveBegun = true
			}
			return answer.LockWait, r.object.err
		}
		jitter.Sleep(ctx, askPause)
	}
}

// awaitLocks waits until the daemons give locks, or keepsWaiting returns false.
func (r *roster) awaitLocks(ctx context.Context, keepsWaiting func() bool) error {
	for {
		waits, err := r.locksWait(ctx)
		if err != nil || !waits || !keepsWaiting() {
			return err
		}
		if !jitter.Sleep(ctx, askPause) {
			return r.space.why(ctx)
		}
	}
}
