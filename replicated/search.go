// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/proto/frame"
	"evensong/internal/shared/datalink"
	"evensong/internal/shared/inbox"
	"evensong/internal/shared/jitter"
)

// A search dials the daemons one shortly after the other, and takes the first that answers. So daemons that are silent
// cost little time. While the space has a session, the search takes only a daemon with a majority, and the space keeps
// its session until then.

// plan says how to search.
type plan struct {
	headStart time.Duration // of each address before the next one
	maxPause  time.Duration // between two attempts at one address; zero: there is only one attempt
	majority  bool          // the daemon must have one
	polled    *sync.Map     // for each daemon that was no better, the address at which the search polls it
}

var (
	// firstPlan is for Open. The first address gets time, because the program prefers it.
	firstPlan = plan{headStart: 500 * time.Millisecond}
	// lostPlan is for a space without a session.
	lostPlan = plan{headStart: 50 * time.Millisecond, maxPause: 2 * time.Second}
	// betterPlan is for a space whose daemon is silent, or has no majority.
	betterPlan = plan{headStart: 50 * time.Millisecond, maxPause: 4 * time.Second, majority: true}
)

// firstPause is the time before the second attempt at an address. Each further pause is a quarter longer.
const firstPause = 100 * time.Millisecond

// The retries of a search take turns, so that many clients do not flood daemons that are slow. The first attempt at an
// address needs no turn.
const (
	// retryTurn is the longest time for which a retry delays the next one, because its daemon may never answer.
	retryTurn = 500 * time.Millisecond
	// An address is silent if its last attempt has taken silentAttempt. Such addresses have a queue of their own, so
	// that they do not delay daemons that answer.
	silentAttempt = 2 * time.Second
)

// retryQueues has an element for each retry that has the turn.
type retryQueues struct{ answering, silent chan struct{} }

// await waits for a turn. last is the duration of the failed attempt. It returns nil if ctx ends.
func (q retryQueues) await(ctx context.Context, last time.Duration) (endTurn func()) {
	queue := q.answering
	if last >= silentAttempt {
		queue = q.silent
	}
	select {
	case queue <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	limit := time.AfterFunc(retryTurn, func() { <-queue })
	return func() {
		if limit.Stop() {
			<-queue
		}
	}
}

var (
	errNoBetter     = errors.New("the daemon is no better than the present one")
	errRedundant    = errors.New("the space already reaches this daemon in another way")
	errOtherCluster = errors.New("the learned address belongs to another cluster")
)

// A candidate is a session that the space does not use yet. It passes frames on once the space has adopted it.
type candidate struct {
	address string
	conn    *client.Conn
	told    chan struct{} // it has sent a DATA, or has ended
	ready   chan struct{} // it has answered a READ
	handler atomic.Pointer[handler]

	mu       sync.Mutex // guards what follows, and the adoption
	dataConn datalink.Conn
	report   []byte // the last DATA
	ended    bool
}

// Frame implements [datalink.Handler].
func (c *candidate) Frame(t frame.NativeType, body []byte) frame.NativeFault {
	if h := c.handler.Load(); h != nil {
		return h.Frame(t, body)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.handler.Load(); h != nil {
		return h.Frame(t, body)
	}
	if t == frame.NativeReady {
		inbox.Wake(c.ready)
	}
	if t != frame.NativeData {
		return frame.NativeFine // no other request was sent
	}
	_, fault := frame.ParseNativeData(body)
	if fault == frame.NativeFine {
		c.report = bytes.Clone(body)
		inbox.Wake(c.told)
	}
	return fault
}

// End implements [datalink.Handler].
func (c *candidate) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	inbox.Wake(c.told)
	if h := c.handler.Load(); h != nil {
		h.End()
	}
}

// data returns the daemon's last report. It is zero before the first one.
func (c *candidate) data() *frame.NativeDataInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	d, _ := frame.ParseNativeData(c.report)
	return &d
}

// awaitData is data after the first report, or after a timeout. Call it only once.
func (c *candidate) awaitData(ctx context.Context) *frame.NativeDataInfo {
	select {
	case <-c.told:
	case <-time.After(connectTimeout):
	case <-ctx.Done():
	}
	return c.data()
}

// adopt makes a candidate the session of the space. The last session has ended.
func (s *Space) adopt(c *candidate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := s.start(c)
	if c.report != nil {
		h.Frame(frame.NativeData, c.report)
	}
	if c.ended {
		h.End()
	}
	c.handler.Store(h)
}

// dial opens a session that suits a plan.
func (s *Space) dial(ctx context.Context, address string, p plan) (*candidate, error) {
	c := &candidate{address: address, told: make(chan struct{}, 1), ready: make(chan struct{}, 1)}
	start := datalink.Option[client.Option](func(dataConn datalink.Conn) datalink.Handler {
		c.dataConn = dataConn
		return c
	})
	var err error
	c.conn, err = client.Dial(ctx, address, append(slices.Clip(s.dialOptions), start)...)
	switch {
	case p.majority && errors.Is(err, client.ErrNotUnique) && s.isAnsweringAt(address):
		return nil, errRedundant // the present session has the name
	case err != nil:
		return nil, err
	}
	isExpected := s.isExpected(c)
	if isExpected && !p.majority {
		return c, nil
	}
	d := c.awaitData(ctx)
	if !isExpected && !s.recognizes(d) {
		c.conn.Abort()
		return nil, errOtherCluster
	}
	if !p.majority || s.isBetter(c, d) {
		return c, nil
	}
	c.conn.Abort()
	first, _ := p.polled.LoadOrStore(c.daemon(), address)
	if first != address {
		return nil, errRedundant
	}
	return nil, errNoBetter
}

// isAnsweringAt reports whether the present session has an address, and gets answers.
func (s *Space) isAnsweringAt(address string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return address == s.route.here && !s.isUnresponsive()
}

// isExpected reports whether a candidate has a given address, or the name of the cluster that has announced its
// address.
func (s *Space) isExpected(c *candidate) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	session, _ := c.conn.Session()
	return session.Cluster == s.route.cluster || slices.Contains(s.route.given, c.address)
}

// attempt is the result of dialing the address with an index.
type attempt struct {
	i   int
	c   *candidate
	err error
}

// search returns the first session that suits a plan. It calls failed with the last error of each address, whenever all
// have one. It returns nil if ctx ends, or if the plan permits no further attempt.
func (s *Space) search(ctx context.Context, addresses []string, p plan, failed func([]error)) (found *candidate) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	attempts := make(chan attempt)
	queues := retryQueues{make(chan struct{}, 1), make(chan struct{}, 1)}
	errs := make([]error, len(addresses))
	for next, running := 0, 0; running > 0 || next < len(addresses) && found == nil; {
		var turn <-chan time.Time
		if next < len(addresses) && found == nil {
			go s.redial(ctx, addresses[next], next, p, queues, attempts)
			next, running, turn = next+1, running+1, time.After(p.headStart)
		}
		select {
		case <-turn:
		case a := <-attempts:
			switch {
			case a.err != nil:
				errs[a.i] = a.err
				if found == nil && !slices.Contains(errs, nil) {
					failed(errs)
				}
				continue
			case a.c == nil:
			case found == nil:
				found = a.c
				cancel()
			default:
				a.c.conn.Abort()
			}
			running--
		}
	}
	return found
}

// redial dials one address of a search. It reports each error, and in the end an attempt without one.
func (s *Space) redial(ctx context.Context, address string, i int, p plan, queues retryQueues, attempts chan<- attempt) {
	endTurn := func() {}
	for pause := firstPause; endTurn != nil; pause = min(pause+pause/4, p.maxPause) {
		began := time.Now()
		c, err := s.dial(ctx, address, p)
		if err == nil {
			attempts <- attempt{i: i, c: c} // it keeps the turn, because the search ends
			return
		}
		endTurn()
		took := time.Since(began)
		attempts <- attempt{i: i, err: err}
		if errors.Is(err, errRedundant) {
			pause = p.maxPause
		}
		if p.maxPause == 0 || !jitter.Sleep(ctx, jitter.Shorten(pause)) {
			break
		}
		endTurn = queues.await(ctx, took)
	}
	attempts <- attempt{i: i}
}
