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
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/shared/datalink"
)

// WithLease shortens the program's lease, so that its locks, leads and ephemeral entries pass on sooner if it crashes,
// hangs or is cut off. They then end after about 1.1 leases. Other programs keep their leases.
//
// d must be at least 1 s, and counts in steps of 100 ms. The daemon gives at least twice the longest expected pause of
// its ring, which is 1 s with default timers, and at most the lease of all programs. [Status] has the lease in force.
//
// The price is six writes to the replicated data in each lease, while the program holds or waits for a lock. Also, a
// pause of the program or its daemon can end the lock if it lasts for three quarters of the lease. Slow commits
// have the same effect, because each renewal waits for one: if the voters' disks need 400 ms for a sync, a lease of 1 s
// is lost again and again. Keep the default lease with such disks.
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

// needsLocal is the reason why WithReleaseOnExit has no effect at another daemon.
const needsLocal = "the release on exit needs the Unix socket of a daemon on this machine"

// terms has the options that end the session sooner, and the answer of the daemon. The lock of the space guards it.
type terms struct {
	lease  time.Duration
	onExit bool

	grant     frame.NativeGrantInfo // of the present daemon
	isGranted bool                  // that daemon has answered
	renewal   *time.Timer           // sends the next KEEP of a short lease
	returns   backoff               // of the returns to the local daemon
}

// newTerms checks the options.
func newTerms(o *options, addresses []string) (terms, error) {
	t := terms{onExit: o.onExit}
	if o.lease != nil {
		t.lease = min(*o.lease, update.MaxLease)
		if t.lease < update.MinShortLease {
			return t, fmt.Errorf("WithLease(%v): use at least %v", t.lease, update.MinShortLease)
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

// isAsked reports whether the program has chosen one of the options.
func (t *terms) isAsked() bool { return t.lease != 0 || t.onExit }

// awaitGrant waits for the daemon's answer to the options, and returns an error if it refuses one. A daemon with a
// majority answers when it has caught up with the others.
func (s *Space) awaitGrant(ctx context.Context) error {
	for s.terms.isAsked() {
		s.mu.Lock()
		why := s.terms.grant.Sentence
		closedBy := s.closedBy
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

// sendTerms tells a daemon the options. It must come before the first KEEP. A space without options asks too, because
// the lease in the answer shows how slow the ring is. The caller holds the lock.
func (s *Space) sendTerms() {
	t := &s.terms
	asked := frame.NativeTermsInfo{LeaseMillis: uint32(t.lease.Milliseconds())}
	asked.OnExit = t.onExit && isLocal(s.route.here)
	s.push(func(b []byte, _ func() uint16) []byte { return frame.AppendNativeTerms(b, asked) })
}

// handleGrant takes the daemon's answer to the options.
func (s *Space) handleGrant(g frame.NativeGrantInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isRefused := g.Sentence != "" && s.conn != nil && isLocal(s.route.here)
	if isRefused && s.conn.ProcessError() != nil { // the daemon sees only that the handle is missing
		g.Sentence = fmt.Sprintf("the release on exit cannot work: %v; ask for a short lease instead",
			s.conn.ProcessError())
	}
	s.terms.grant = g
	s.terms.isGranted = true
	s.finishOpening()
}

// forgetGrant notes the end of the connection.
func (t *terms) forgetGrant() {
	t.grant = frame.NativeGrantInfo{}
	t.isGranted = false
}

// describe adds the terms in force to a status.
func (t *terms) describe(status *Status) {
	status.Lease = t.grantedLease()
	if !t.isAsked() {
		return
	}
	status.ReleasesOnExit = t.grant.OnExit
	status.Fallback = t.grant.Sentence
	isAway := t.isGranted && t.onExit && !t.grant.OnExit
	if isAway && status.Fallback == "" {
		status.Fallback = needsLocal + "; the program returns to it when it works"
	}
}

// grantedLease returns the lease in force, or zero before the daemon has answered.
func (t *terms) grantedLease() time.Duration {
	return time.Duration(t.grant.LeaseMillis) * time.Millisecond
}

// stallTime returns how long a request may wait before the space searches for a better daemon. The lease follows the
// timers of the ring, and a quarter of it is longer than a commit.
func (t *terms) stallTime() time.Duration { return max(t.grantedLease()/4, stallTicks*tickTime) }

// scheduleRenewal sends the next KEEP of a short lease, for which the ticks are too coarse. The daemon has answered the
// KEEP that was sent at asked. The caller holds the lock.
func (s *Space) scheduleRenewal(asked time.Time) {
	t := &s.terms
	interval := t.grantedLease() / leaseRenewals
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
