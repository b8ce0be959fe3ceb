// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"

	"evensong/internal/proto/frame"
)

// latest waits until the program's copy of an object is as new as this call.
func (s *Space) latest(ctx context.Context, o *object) error {
	if s.isLatest(o, "") {
		return nil
	}
	return s.askDaemon(ctx, o)
}

// askDaemon sends a READ, and waits until the copy of o is as new as this call. If o is nil, that holds for the next
// copy that the daemon sends.
func (s *Space) askDaemon(ctx context.Context, o *object) error {
	s.mu.Lock()
	if err := s.checkOpen(o); err != nil {
		s.mu.Unlock()
		return err
	}
	r := s.joinRead(o)
	s.mu.Unlock()
	if !r.await(ctx) {
		if err := s.leaveRead(ctx, r); err != nil {
			return err
		}
	}
	s.gather.resume()
	return r.err
}

// leaveRead takes a caller whose context has ended off a shared read, and returns its error. It returns nil if the read
// has finished meanwhile.
func (s *Space) leaveRead(ctx context.Context, r *call) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.finished {
		return nil
	}
	err := s.contextError(ctx)
	r.callers--
	if r.callers == 0 {
		s.finish(r, err)
	}
	return err
}

// joinRead adds a caller to the call that all reads of an object share until the next READ. A READ that was sent may
// lack updates that have ended meanwhile. A call of an earlier tick would time out too soon. The caller holds the lock.
func (s *Space) joinRead(o *object) *call {
	r := s.sharedReads[o]
	if r == nil || r.finished || r.since != s.tick {
		r = &call{object: o, manyCallers: true, done: make(chan struct{})}
		s.sharedReads[o] = r
		s.startRead(r)
	} else {
		s.flushOrGather()
	}
	r.callers++
	return r
}

// read waits until the copies that a call touches are as new as the call.
func (s *Space) read(ctx context.Context, c *call) error {
	s.mu.Lock()
	if err := s.checkOpen(c.object); err != nil {
		s.mu.Unlock()
		return err
	}
	if s.beginsTimedOut(c) {
		s.mu.Unlock()
		return s.errNoMajority()
	}
	c.done = make(chan struct{}, 1)
	s.startRead(c)
	s.mu.Unlock()
	return s.wait(ctx, c, func(err error) { s.finish(c, err) })
}

// startRead lets a call wait for the next answer to a READ. The caller holds the lock.
func (s *Space) startRead(c *call) {
	c.reads, c.since = true, cmp.Or(c.since, s.tick)
	s.toRead = append(s.toRead, c)
	if c.done == nil { // it renews a lease
		s.flush()
	} else {
		s.flushOrGather()
	}
	s.startTicking()
}

// isReadDue reports whether reads wait, and no READ is under way. The caller holds the lock.
func (s *Space) isReadDue() bool { return len(s.reading) == 0 && len(s.toRead) > 0 }

// sendRead asks once for all reads that wait, or repeats the question. Reads that begin meanwhile need another one. The
// caller holds the lock.
func (s *Space) sendRead() {
	if len(s.reading) == 0 {
		s.reading, s.toRead = s.toRead, nil
		clear(s.sharedReads)
		s.request++
		s.askedAt = clock()
	}
	if len(s.reading) > 0 && s.commits {
		s.push(func(b []byte, _ func() uint16) []byte {
			if s.leased {
				return frame.AppendNativeLatest(b, s.request, s.wantsPage)
			}
			return frame.AppendNativeRead(b, s.request)
		})
	}
}

func (s *Space) handleReady(r frame.NativeReadyInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.position = max(s.position, r.Position)
	if r.Request == s.request {
		s.compareClocks(r.Clock)
		s.endReads(nil)
	}
}

// endReads ends the reads that a READ was sent for. The caller holds the lock.
func (s *Space) endReads(err error) {
	s.progress = s.tick
	for _, c := range s.reading {
		s.finishWhenVisible(c, err)
	}
	s.reading = nil
	s.flushOrGather()
}
