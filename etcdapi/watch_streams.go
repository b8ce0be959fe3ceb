// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/access"
	"evensong/internal/proto/dataserver"
	"evensong/internal/server/setup"
	"evensong/internal/shared/inbox"
)

// watching has the streams of watchers of a port.
type watching struct {
	mu      sync.Mutex
	streams map[*watchStream]struct{}
	count   uint64 // numbers the streams
	spans   map[dataserver.SpanID]*span

	polledMu sync.Mutex
	polled   []*watchStream // their polls have ended, and wakeStreams has not seen them
	wake     chan struct{}  // polled is not empty

	readers chan struct{} // see spanReaders
	missLog logLimit
}

func newWatching() *watching {
	return &watching{
		streams: map[*watchStream]struct{}{},
		spans:   map[dataserver.SpanID]*span{},
		wake:    make(chan struct{}, 1),
		readers: make(chan struct{}, spanReaders),
	}
}

// A watchStream is a stream of watchers in the daemon. It has one poll, which it repeats only when the client has read
// the last notices. So a paused client keeps only these in memory.
type watchStream struct {
	*server
	ctx    context.Context
	id     uint64
	direct grpc.ServerStream // see watch_direct.go; nil: the stream is not a Watch in gRPC
	wake   chan struct{}     // next must look at the stream again
	pass   dataserver.Pass   // of the client when the stream began

	poll      dataserver.Call
	pollEnded func()
	isPolled  atomic.Bool  // poll has ended, and next has not returned it
	users     atomic.Int32 // the caller of next and each unread message use the notices
	missed    error        // becomes Call.Missed of the next poll

	mu       sync.Mutex
	admitted *setup.EtcdAccess
	err      error // not nil: the stream has ended, and the daemon takes no more calls of it
}

// openStream begins a stream for a client with the right to read. The caller must close it.
func (s *server) openStream(ctx context.Context) (*watchStream, error) {
	w := &watchStream{server: s, ctx: ctx, admitted: s.Access(), wake: make(chan struct{}, 1)}
	var err error
	w.pass, err = s.authorize(ctx, access.Read)
	refusesEachWatcher := needsLogin(err) && s.auth.Load().Enabled // as in etcd, the stream itself then opens
	if err == nil || refusesEachWatcher {
		err = s.awaitStart(ctx)
	}
	if err != nil {
		return nil, err
	}
	err = s.status.Load().Err
	if errors.Is(err, dataserver.ErrFailed) {
		return nil, clientError(err)
	}
	all := s.watching
	all.mu.Lock()
	all.count++
	w.id = all.count
	all.streams[w] = struct{}{}
	all.mu.Unlock()
	w.pollEnded = func() { all.addPolled(w) }
	w.users.Store(1)
	w.release()
	inbox.Wake(w.wake) // the daemon may have gone, or the rules may have changed, before the stream was listed
	return w, nil
}

func (w *watchStream) close() {
	w.end(context.Canceled)
	w.Host.Submit(&dataserver.Call{Do: dataserver.CallHangUp, Stream: w.id}, func() {})
	all := w.watching
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.streams, w)
}

// end lets next return an error. Any goroutine may call it.
func (w *watchStream) end(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = cmp.Or(w.err, err)
	inbox.Wake(w.wake)
}

// give passes a call to the daemon, unless the stream has ended. It reports whether it passed the call.
func (w *watchStream) give(c *dataserver.Call, ended func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.Host.Submit(c, ended)
	}
	return w.err == nil
}

// ask gives the daemon a request. The daemon takes it with the next poll, or when the stream ends, and then runs taken.
// At most dataserver.MaxWatchRequests may wait.
func (w *watchStream) ask(r *dataserver.WatchRequest, taken func()) bool {
	if r.Do == dataserver.WatchCreate {
		r.Pass, r.Refusal = w.authorize(w.ctx, access.Read)
	}
	if status.Code(r.Refusal) == codes.Unavailable { // the client tries a stream again, but no canceled watcher
		w.end(r.Refusal)
	}
	return w.give(&dataserver.Call{Do: dataserver.CallWatch, Stream: w.id, Watch: r}, taken)
}

// next waits for the next poll that has ended. Without an error, the caller must release its notices.
func (w *watchStream) next() (*dataserver.Call, error) {
	for {
		select {
		case <-w.wake:
		case <-w.ctx.Done():
			return nil, context.Cause(w.ctx)
		}
		isPolled := w.isPolled.Swap(false)
		err := w.whyEnded()
		switch {
		case err != nil:
			return nil, err
		case isPolled && dataserver.IsRefusal(w.poll.Err):
			return nil, errNewToken
		case isPolled && w.poll.Err != nil:
			return nil, w.poll.Err
		case isPolled:
			w.users.Store(1)
			return &w.poll, nil
		}
	}
}

// whyEnded returns why the stream must end, or nil if it continues.
func (w *watchStream) whyEnded() error {
	if w.gone.Err() != nil {
		return w.whyGone()
	}
	var refusal error
	now := w.Access()
	if now != w.admitted { // only this goroutine writes it. The check can wait, so it runs without the lock
		refusal = w.authorizeAgain()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.admitted = now
	w.err = cmp.Or(w.err, refusal)
	return w.err
}

// release ends one use of the notices. After the last one it polls again.
func (w *watchStream) release() {
	const fewNotices = 2
	if w.users.Add(-1) > 0 {
		return
	}
	notices := w.poll.Notices
	clear(notices)
	if cap(notices) > fewNotices {
		notices = nil
	}
	w.poll = dataserver.Call{Do: dataserver.CallPoll, Stream: w.id, Missed: w.missed, Notices: notices[:0]}
	w.missed = nil
	isOpen := w.give(&w.poll, w.pollEnded)
	if !isOpen {
		inbox.Wake(w.wake)
	}
}

// addPolled queues a stream whose poll has ended for wakeStreams. It runs in the daemon's loop.
func (all *watching) addPolled(w *watchStream) {
	all.polledMu.Lock()
	all.polled = append(all.polled, w)
	isFirst := len(all.polled) == 1
	all.polledMu.Unlock()
	if isFirst {
		inbox.Wake(all.wake)
	}
}

// wakeStreams passes polls to their streams until the daemon ends. One update can end the polls of all streams. If the
// loop woke them at once, it would wait behind all of them for Go's scheduler, and could miss the token.
//
// Only this goroutine encodes batches, so it needs no lock for that.
func (s *server) wakeStreams() {
	const burst = 64
	all := s.watching
	var list []*watchStream
	for {
		select {
		case <-all.wake:
		case <-s.running.Done():
			return
		}
		all.polledMu.Lock()
		list, all.polled = all.polled, list[:0]
		all.polledMu.Unlock()
		for i, w := range list {
			encodeBatches(w.poll.Notices)
			isSent := w.sendDirectly()
			if !isSent {
				w.isPolled.Store(true)
				inbox.Wake(w.wake)
			}
			if i%burst == burst-1 {
				runtime.Gosched()
			}
		}
		clear(list)
	}
}

// tendStreams asks for the notices of progress, and wakes all streams after a reload and when the daemon is gone. So a
// stream needs no timer, and waits for no channel that others share.
func (s *server) tendStreams() {
	settings := s.Access()
	interval := s.ProgressInterval()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.Host.Submit(&dataserver.Call{Do: dataserver.CallNotify}, func() {})
		case <-settings.Replaced:
			settings = s.Access()
			configured := s.ProgressInterval()
			if configured != interval {
				interval = configured
				ticker.Reset(interval)
			}
			s.watching.wakeAll()
		case <-s.gone.Done():
			s.watching.wakeAll()
			return
		}
	}
}

func (all *watching) wakeAll() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for w := range all.streams {
		inbox.Wake(w.wake)
	}
}
