// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"sync"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// The daemons keep the session of a program for a lease after its last KEEP, also if its connection is lost. Ephemeral
// entries end with the session.

// keepaliveTicks is the time between two KEEPs. Of the usual lease, over 2 s are always left for a failure.
const keepaliveTicks = 2

// expiredLeaseMillis is the lease in a KEPT while the daemons give no lock in new data.
const expiredLeaseMillis = 1

// keepalive is the state of a space's session. The lock of the space guards it.
type keepalive struct {
	users   int           // parts of the program that need the session
	request uint32        // number of the last KEEP
	asked   time.Time     // when the last KEEP was sent; zero: it is answered
	tick    int           // tick at which it was last sent
	until   time.Time     // the session holds at least so long; zero: perhaps there is none
	lease   time.Duration // that the last KEPT gave
	gapEnd  uint64        // position of the last KEPT that came too late; older ephemeral entries may have ended
	changed chan struct{} // closed when until or the registration changes; nil: no caller waits

	withheld bool // the last KEPT gave an expired lease, and the program still needs the session
}

// keepSession keeps the program's session until stop is called.
func (s *Space) keepSession() (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keepalive.users++
	if s.keepalive.users == 1 {
		s.sendKeepalive()
		s.startTicking()
	}
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keepalive.users--
	})
}

// sessionHolds returns the registration that ephemeral entries belong to, and until when they hold at least. A zero
// time means that they may have ended. The channel closes when one of the two changes.
func (s *Space) sessionHolds() (client update.Registration, until time.Time, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keepalive.changed == nil {
		s.keepalive.changed = make(chan struct{})
	}
	return s.client, s.keepalive.until, s.keepalive.changed
}

// leaseLength returns the lease that the daemon has granted, or the default one.
func (s *Space) leaseLength() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.terms.grantedLease(), update.MinLease)
}

// leaseWith ignores renewals of a lease while the copy of a lock is out of date. An operator may have broken the lock,
// and the next holder waits only for leases that began before the break.
func (s *Space) leaseWith(o *object, until time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o.state != following && o.leaseSeen.Before(until) {
		return o.leaseSeen
	}
	return until
}

// sendKeepalive sends a KEEP, or repeats it. The answer says how long the session holds. The caller holds the lock.
func (s *Space) sendKeepalive() {
	k := &s.keepalive
	if !s.needsSession() || !s.commits || s.retries.barred {
		return
	}
	k.tick = s.tick
	if s.client == 0 {
		s.register()
		return
	}
	if k.asked.IsZero() {
		k.request++
		k.asked = time.Now()
	}
	if s.conn != nil {
		s.conn.Overtake(func(b []byte) []byte { return frame.AppendNativeKeep(b, k.request, uint64(s.client)) })
	}
}

func (s *Space) handleKept(r frame.NativeKeptInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := &s.keepalive
	if r.Request != k.request || k.asked.IsZero() || s.closed {
		return
	}
	s.position = max(s.position, r.Position) // a later copy shows a lock that was broken before this lease
	asked := k.asked
	k.asked = time.Time{}
	k.withheld = r.Time == expiredLeaseMillis
	s.scheduleRenewal(asked)
	if r.Time == 0 {
		s.registerAgain()
		return
	}
	// If the answer has come too late, ephemeral entries may have ended. Old copies still have them.
	gap := !time.Now().Before(k.until)
	if gap && s.isBehind() {
		k.tick = s.tick - keepaliveTicks // ask again soon
		return
	}
	if gap {
		k.gapEnd = r.Position
	}
	s.checkEphemerals(gap)
	if time.Since(asked) >= keepaliveTicks*tickTime { // much of this lease has passed
		k.tick = s.tick - keepaliveTicks
	}
	k.lease = time.Duration(r.Time) * time.Millisecond
	if until := asked.Add(k.lease); until.After(k.until) {
		k.until = until
		s.tellSession()
	}
}

// isBehind reports whether the program sees an old copy. The caller holds the lock.
func (s *Space) isBehind() bool {
	for _, o := range s.objects {
		if o.shown && o.state != following {
			return true
		}
	}
	return false
}

// endSession notes that the registration has ended, and ephemeral entries with it. The caller holds the lock.
func (s *Space) endSession() {
	s.window, s.scout = window{}, scout{}
	s.client, s.id, s.last, s.confirmed = 0, 0, 0, 0
	s.keepalive.asked, s.keepalive.until = time.Time{}, time.Time{}
	s.keepalive.gapEnd = 0
	s.tellSession()
}

func (s *Space) tellSession() {
	if s.keepalive.changed != nil {
		close(s.keepalive.changed)
		s.keepalive.changed = nil
	}
}

// advanceKeepalive sends a KEEP when it is time. It reports whether the program needs the session. The caller holds the
// lock.
func (s *Space) advanceKeepalive() bool {
	if !s.needsSession() {
		s.keepalive.withheld = false
		s.dropOwnCopies(nil)
		s.untrackPuts()
		return false
	}
	if s.tick-s.keepalive.tick >= keepaliveTicks {
		s.sendKeepalive()
	}
	return true
}

// isKeepaliveLate reports whether a KEEP has waited for a quarter of the lease. With slow timers, shorter pauses are
// usual. The caller holds the lock.
func (s *Space) isKeepaliveLate() bool {
	k := &s.keepalive
	return s.needsSession() && !k.asked.IsZero() && time.Since(k.asked) >= max(k.lease/4, s.terms.stallTime())
}

func (s *Space) needsSession() bool { return s.keepalive.users > 0 || len(s.ephemerals) > 0 }
