// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"sync"
	"time"

	"evensong/internal/proto/frame"
)

// The daemons keep the session of a program for a lease after its last KEEP, also if its connection is lost. Entries
// that are tied to the session end with it.

// keepTicks is the time between two KEEPs. Of the shortest lease, over 2 s are always left for a failure.
const keepTicks = 2

// keeping is the state of a space's session. The lock of the space guards it.
type keeping struct {
	users   int           // parts of the program that need the session
	request uint32        // number of the last KEEP
	asked   time.Time     // when the last KEEP was sent; zero: it is answered
	tick    int           // tick at which it was last sent
	until   time.Time     // the session holds at least so long; zero: perhaps there is none
	lease   time.Duration // that the last KEPT gave
	changed chan struct{} // closed when until or the registration changes; nil: no caller waits
}

// keepSession keeps the program's session until stop is called.
func (s *Space) keepSession() (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keep.users++; s.keep.users == 1 {
		s.sendKeep()
		s.wake()
	}
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keep.users--
	})
}

// sessionHolds returns the registration that tied entries belong to, and until when they hold at least. A zero time
// means that they may have ended. The channel closes when one of the two changes.
func (s *Space) sessionHolds() (client uint64, until time.Time, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keep.changed == nil {
		s.keep.changed = make(chan struct{})
	}
	return s.client, s.keep.until, s.keep.changed
}

// sendKeep sends a KEEP, or repeats it. The answer says how long the session holds. The caller holds the lock.
func (s *Space) sendKeep() {
	k := &s.keep
	if !s.needsSession() || !s.commits {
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
	s.push(func(b []byte, _ func() uint16) []byte { return frame.AppendNativeKeep(b, k.request, s.client) })
}

func (s *Space) handleKept(r frame.NativeKeptInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := &s.keep
	if r.Request != k.request || k.asked.IsZero() {
		return
	}
	asked := k.asked
	k.asked = time.Time{}
	if r.Time == 0 {
		s.registerAgain()
		return
	}
	// If the answer has come too late, tied entries may have ended. Old copies still have them.
	gap := !time.Now().Before(k.until)
	if gap && s.isBehind() {
		k.tick = s.tick - keepTicks // ask again soon
		return
	}
	s.checkTies(gap)
	if time.Since(asked) >= keepTicks*tickTime { // much of this lease has passed
		k.tick = s.tick - keepTicks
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

// endSession notes that the registration has ended, and tied entries with it. The caller holds the lock.
func (s *Space) endSession() {
	s.keep.asked, s.keep.until = time.Time{}, time.Time{}
	s.tellSession()
}

func (s *Space) tellSession() {
	if s.keep.changed != nil {
		close(s.keep.changed)
		s.keep.changed = nil
	}
}

// advanceKeep sends a KEEP when it is time. It reports whether the program needs the session. The caller holds the
// lock.
func (s *Space) advanceKeep() bool {
	if !s.needsSession() {
		return false
	}
	if s.tick-s.keep.tick >= keepTicks {
		s.sendKeep()
	}
	return true
}

// isKeepLate reports whether a KEEP has waited for a quarter of the lease. With slow timers, shorter pauses are usual.
// The caller holds the lock.
func (s *Space) isKeepLate() bool {
	k := &s.keep
	return s.needsSession() && !k.asked.IsZero() && time.Since(k.asked) >= max(k.lease/4, stallTicks*tickTime)
}

func (s *Space) needsSession() bool { return s.keep.users > 0 || len(s.ties) > 0 }
