// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/shared/datalink"
)

// WithLease shortens the program's lease, so that its locks, leads and ephemeral entries pass on sooner if it crashes,
// hangs or is cut off. They then end after about 1.1 leases. Other programs keep their leases.
//
// d must be at least 1 s, and counts in steps of 100 ms. The daemon gives at least twice the longest expected pause of
// its ring, which is 1 s with default timers, and at most the lease of all programs. [Status] has the lease in force.
//
// The price is a write to the replicated data six times in each lease, while the program holds or waits for a lock. And
// a pause of the program or its daemon can end the lock if it lasts for three quarters of the lease.
//
// The option needs data with rules 4. Otherwise [Open] returns an error that matches [errors.ErrUnsupported].
func WithLease(d time.Duration) Option { return func(o *options) { o.lease = &d } }

// WithReleaseOnExit lets the daemon end the program's locks, leads and ephemeral entries as soon as the kernel reports
// that its process has ended, for example after kill -9. Without the option, they last for the rest of the lease.
//
// Use it only if the work ends with the process. A child process, or a request on its way to a database, can outlive
// it, and then works beside the next holder. A fencing token guards against both: see [Token].
//
// The option needs Linux, and the Unix socket of a daemon in another process, as the empty address has. Otherwise
// [Open] returns an error that matches [errors.ErrUnsupported]. For an embedded daemon, use [WithLease]. While the
// local daemon is down, the space uses another one, and only the lease counts. It returns to the local one by itself.
func WithReleaseOnExit() Option {
	return func(o *options) {
		o.onExit = true
		o.client = append(o.client, datalink.ProcessOption[client.Option]())
	}
}

// leaseRenewals is how many KEEPs a program sends during a short lease.
const leaseRenewals = 6

// Reasons why an option has no effect.
const (
	needsNewDaemon = "the daemon's release has no short leases and no release on exit; upgrade it"
	needsLocal     = "the release on exit needs the Unix socket of a daemon on this machine"
)

// terms has the options that end the session sooner, and the answer of the daemon. The lock of the space guards it.
type terms struct {
	returned    time.Time     // when the space last returned to the local daemon
	returnPause time.Duration // before that return

	lease  time.Duration
	onExit bool

	grant     frame.NativeGrantInfo // of the present daemon
	isGranted bool                  // that daemon has answered
	renewal   *time.Timer           // sends the next KEEP of a short lease
}

// newTerms checks the options.
func newTerms(o *options, addresses []string) (terms, error) {
	t := terms{onExit: o.onExit}
	if o.lease != nil {
		t.lease = min(*o.lease, data.MaxLease)
		if t.lease < data.MinShortLease {
			return t, fmt.Errorf("WithLease(%v): use at least %v", t.lease, data.MinShortLease)
		}
	}
	if t.onExit && o.daemon != nil {
		return t, fmt.Errorf("WithReleaseOnExit: an embedded daemon ends with its program; use WithLease (%w)",
			errors.ErrUnsupported)
	}
	if t.onExit && !slices.ContainsFunc(addresses, isLocal) {
		return t, fmt.Errorf("%s; open its address, or use WithLease (%w)", needsLocal, errors.ErrUnsupported)
	}
	return t, nil
}

// isLocal reports whether an address is that of a Unix socket: a path, a port alone, or nothing.
func isLocal(address string) bool {
	where, isPlain := strings.CutPrefix(address, "evensong://")
	return isPlain && (strings.HasPrefix(where, "unix:") || strings.Trim(where, "0123456789") == "")
}

func (t *terms) isAsked() bool { return t.lease != 0 || t.onExit }

// awaitGrant waits for the daemon's answer to the options, and returns an error if it refuses one. A daemon with a
// majority answers when it has caught up with the others.
func (s *Space) awaitGrant(ctx context.Context) error {
	for s.terms.isAsked() {
		s.mu.Lock()
		why, closedBy := s.terms.grant.Sentence, s.closedBy
		isOver := s.terms.isGranted || s.closed
		c := &call{since: s.tick, done: make(chan struct{}, 1)}
		if !isOver {
			s.opening = append(s.opening, c)
			s.startTicking()
		}
		s.mu.Unlock()
		if why != "" {
			return fmt.Errorf("%s (%w)", why, errors.ErrUnsupported)
		}
		if isOver {
			return closedBy
		}
		err := s.wait(ctx, c, func(err error) { s.finish(c, err) })
		isCatchingUp := errors.Is(err, ErrNoMajority) && s.Status().Majority
		if err != nil && !isCatchingUp {
			return err
		}
	}
	return nil
}

// finishOpening wakes Open. The caller holds the lock.
func (s *Space) finishOpening() {
	for _, c := range s.opening {
		s.finish(c, nil)
	}
	s.opening = nil
}

// sendTerms tells a daemon the options. It must come before the first KEEP. The caller holds the lock.
func (s *Space) sendTerms(daemon frame.NativeDataFlags) {
	t := &s.terms
	if !t.isAsked() {
		return
	}
	if daemon&frame.NativeDataTerms == 0 {
		t.grant = frame.NativeGrantInfo{Sentence: needsNewDaemon}
		t.isGranted = true
		return
	}
	asked := frame.NativeTermsInfo{LeaseMillis: uint32(t.lease.Milliseconds())}
	asked.OnExit = t.onExit && isLocal(s.route.here)
	s.push(func(b []byte, _ func() uint16) []byte { return frame.AppendNativeTerms(b, asked) })
}

func (s *Space) handleGrant(g frame.NativeGrantInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.terms.grant, s.terms.isGranted = g, true
	s.finishOpening()
}

// forgetGrant notes the end of the connection.
func (t *terms) forgetGrant() { t.grant, t.isGranted = frame.NativeGrantInfo{}, false }

// describe adds the terms in force to a status.
func (t *terms) describe(status *Status) {
	status.Lease = t.granted()
	status.ReleasesOnExit = t.grant.OnExit
	status.Fallback = t.grant.Sentence
	isAway := t.isGranted && t.onExit && !t.grant.OnExit
	if isAway && status.Fallback == "" {
		status.Fallback = needsLocal + "; the program returns to it when it works"
	}
}

func (t *terms) granted() time.Duration { return time.Duration(t.grant.LeaseMillis) * time.Millisecond }

// scheduleRenewal sends the next KEEP of a short lease, for which the ticks are too coarse. The daemon has answered the
// KEEP that was sent at asked. The caller holds the lock.
func (s *Space) scheduleRenewal(asked time.Time) {
	t := &s.terms
	interval := t.granted() / leaseRenewals
	if t.lease == 0 || interval == 0 {
		return
	}
	if t.renewal != nil {
		t.renewal.Stop()
	}
	t.renewal = time.AfterFunc(time.Until(asked.Add(interval)), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.closed && s.keepalive.asked.IsZero() {
			s.sendKeepalive()
		}
	})
}

// localPlan is for a space that wants to return to the daemon on its machine.
var localPlan = plan{headStart: 50 * time.Millisecond, maxPause: time.Second}

// seekLocal returns to the local daemon, which alone can watch the process, or share its page. It tries that until stop
// is called.
func (s *Space) seekLocal(here string) (stop func()) {
	addresses := slices.DeleteFunc(slices.Clone(s.route.given), func(a string) bool { return !isLocal(a) })
	needsLocal := s.terms.onExit || s.hasHadPage.Load()
	if !needsLocal || isLocal(here) || len(addresses) == 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(s.ctx)
	pause := s.returnPause()
	s.work.Go(func() {
		for ; sleep(ctx, pause); pause = localPlan.maxPause {
			c := s.search(ctx, addresses, localPlan, func([]error) {})
			if c == nil || (c.hasCaughtUp(ctx) && s.returnTo(ctx, c)) {
				return
			}
			c.conn.Abort()
		}
	})
	return cancel
}

// maxReturnPause bounds the pause before a return, and is the stay that makes a local daemon count as steady.
const maxReturnPause = time.Minute

// returnPause returns the pause before the first attempt to return. It doubles while the space soon leaves the local
// daemon again, because each move copies all maps, and each stall can end a short lease.
func (s *Space) returnPause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.terms
	if time.Since(t.returned) > maxReturnPause {
		t.returnPause = 0
	}
	t.returnPause = min(max(2*t.returnPause, localPlan.maxPause), maxReturnPause)
	return t.returnPause
}

// epoch returns the epoch of the daemon's data; zero: it has none.
func (c *candidate) epoch() data.Epoch {
	c.mu.Lock()
	defer c.mu.Unlock()
	d, _ := frame.ParseNativeData(c.report)
	return data.Epoch(d.Epoch)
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

// returnTo gives up the session for that of a search, unless it has ended meanwhile. A daemon with other data may have
// begun alone. A move there would let two programs hold one lock.
func (s *Space) returnTo(search context.Context, c *candidate) bool {
	epoch := c.epoch()
	s.mu.Lock()
	defer s.mu.Unlock()
	if search.Err() != nil || s.spare != nil || s.conn == nil || epoch != s.epoch {
		return false
	}
	s.terms.returned = time.Now()
	s.stopSeeking()
	s.spare, s.left = c, true
	s.conn.Break()
	return true
}
