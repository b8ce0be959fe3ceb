// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/server/budget"
)

// The daemon's table of waiting requests also serves native requests in JSON, and refuses all when it is full. So the
// port lets its further calls wait outside.
const (
	mostReads      = 1024
	mostUpdates    = 1024
	allUpdateBytes = 16 << 20
	// mostScans bounds the long reads that are being measured. Each one needs a processor, and keeps old data alive.
	mostScans = 2
)

// A call reserves the memory for its result before it goes to the daemon. A result that may be larger comes as a view,
// which the call measures before it reserves more.
const (
	keysBytes  = 2 << 10 // for a few single keys. Large values stay in the store until they are encoded.
	rangeBytes = 3 << 19 // for the ranges that the daemon reads itself: see data.ShortWork
	// structBytes is the memory of a data.KeyValue, or of a lease in an answer.
	structBytes = 80
)

// do carries out a call for a client that has the right to it, and returns its error for the client. Afterwards the
// request has the memory for an answer with the result.
func (s *server) do(ctx context.Context, c *dataserver.Call) error {
	isUpdate := c.Do == dataserver.CallUpdate
	at := access.Read
	if isUpdate {
		at = access.Change
	}
	var err error
	c.Pass, err = s.authorize(ctx, at)
	if err == nil && isUpdate && reveals(&c.Update.Txn) {
		_, err = s.authorize(ctx, access.Read)
	}
	mustWait := !c.Stale && s.status.Load().Err != nil
	if err == nil && mustWait && firstBytes(c) > keysBytes { // wait for a majority without that memory
		err = s.carryOut(ctx, &dataserver.Call{Do: dataserver.CallRead}, 0)
	}
	if err != nil {
		return err
	}
	r := requestOf(ctx)
	if isUpdate {
		return s.doUpdate(ctx, r, c)
	}
	return s.doRead(ctx, r, c)
}

// firstBytes returns the memory that a call reserves before its result is known.
func firstBytes(c *dataserver.Call) int {
	if c.IsShort() || (c.Do == dataserver.CallUpdate && !reveals(&c.Update.Txn)) {
		return keysBytes
	}
	return rangeBytes
}

// doUpdate cannot repeat its call, so it must keep its result while it waits for memory. It takes that memory as an
// event, which slow clients cannot delay.
func (s *server) doUpdate(ctx context.Context, r *request, c *dataserver.Call) error {
	first := firstBytes(c)
	if first > keysBytes { // while a long result of the connection waits with its view, no further ones arise
		err := acquire(ctx, r.client.longResult, 1)
		if err != nil {
			return err
		}
		r.client.longResult.Release(1)
	}
	err := r.reserve(ctx, budget.Answer, first)
	if err == nil {
		err = s.carryOut(ctx, c, r.bytes)
	}
	if err != nil {
		return err
	}
	err = s.finishUpdate(ctx, r, c)
	code := status.Code(err)
	hasClientLeft := code == codes.Canceled || code == codes.DeadlineExceeded
	if err != nil && !hasClientLeft && c.HasWritten() { // else the client would repeat the writes
		return status.Error(code, "the writes have taken effect, but "+status.Convert(err).Message())
	}
	return err
}

// finishUpdate completes the answer to an update that the daemons have applied, and reserves its memory.
func (s *server) finishUpdate(ctx context.Context, r *request, c *dataserver.Call) error {
	if c.IsLong() {
		err := acquire(ctx, r.client.longResult, 1)
		if err != nil {
			return err
		}
		defer r.client.longResult.Release(1)
		err = s.scan(ctx, r.client, c, c)
		if err != nil {
			return err
		}
	}
	return r.reserve(ctx, budget.Event, r.resultCost(c))
}

// doRead never waits with a result, which would keep old data alive. It drops the result, and reads again.
func (s *server) doRead(ctx context.Context, r *request, c *dataserver.Call) error {
	asked := *c
	isLong := c.Do != dataserver.CallRead && !c.IsShort() // the daemon collects all leases, or all keys of one
	bytes := firstBytes(c)
	for {
		err := r.reserve(ctx, budget.Answer, bytes)
		if err == nil && !isLong {
			err = s.carryOut(ctx, c, 0)
			isLong = err == nil && c.IsLong()
		}
		if err == nil && isLong {
			if bytes <= rangeBytes { // small calls need this memory while scans wait
				r.answer.Shrink(0)
			}
			err = s.scan(ctx, r.client, c, &asked)
		}
		if err != nil {
			return err
		}
		bytes = r.resultCost(c)
		if r.answer.TryResize(bytes) {
			return nil
		}
		*c = asked
		if r.client.account.Check(budget.Answer, bytes+bytes/16) == nil { // the keys can grow meanwhile
			bytes += bytes / 16
		}
	}
}

// scan finishes a long call in its turn, and carries it out first unless c has a view. Before a wait, it resets c to
// asked, which drops the view of a read. An update must keep its view, and passes itself as asked.
func (s *server) scan(ctx context.Context, by *client, c, asked *dataserver.Call) error {
	for _, turns := range [...]*semaphore.Weighted{by.scans, s.scans} {
		if !turns.TryAcquire(1) {
			*c = *asked
			err := acquire(ctx, turns, 1)
			if err != nil {
				return err
			}
		}
		defer turns.Release(1)
	}
	if !c.IsLong() {
		err := s.carryOut(ctx, c, 0)
		if err != nil {
			return err
		}
	}
	return clientError(c.Finish())
}

// resultCost returns the memory for the answer to a call that has ended.
func (r *request) resultCost(c *dataserver.Call) int {
	if c.Result != nil {
		size := c.Result.Size()
		return r.cost(encodedBytes(c.Result, size), size.Keys) + size.Sorted*structBytes
	}
	items := len(c.IDs) + len(c.Keys)
	length := resultBytes + 16*items
	for _, key := range c.Keys {
		length += len(key)
	}
	return r.cost(length, items) + length + items*structBytes
}

// carryOut lets the daemon carry out a call of so many bytes when it has room. A long call still needs its Finish.
func (s *server) carryOut(ctx context.Context, c *dataserver.Call, bytes int) error {
	err := s.awaitStart(ctx)
	if err != nil {
		return err
	}
	if s.Leased && s.Host.ReadLatest(c) {
		return clientError(c.Finish())
	}
	room, n := s.reads, int64(1)
	isUpdate := c.Do == dataserver.CallUpdate
	if isUpdate {
		room, n = s.updates, int64(max(bytes, allUpdateBytes/mostUpdates))
	}
	if bytes > data.MaxStoreValue { // small writes and renewals must not wait behind a queue of large ones
		room = s.largeUpdates
	}
	gated := newGatedCall(ctx, c, bytes)
	if gated != nil {
		err = s.enterGate(ctx, gated)
		if err != nil {
			return err
		}
	}
	if c.Stale || c.IsRenewal() { // a stale read does not wait in the daemon, and renewAll bounds the renewals
		room = nil
	} else {
		err = s.enter(ctx, room, n)
	}
	if err != nil {
		if gated != nil {
			s.gate.drop(gated)
		}
		return err
	}
	c.Leased = s.Leased
	err = s.submit(ctx, c, place{room, n, gated})
	if err == nil && !c.IsLong() {
		err = c.Finish()
	}
	if err != nil && isUpdate {
		s.countFailedUpdate(err)
	}
	return s.callError(ctx, c, err)
}

// enter waits for room in the daemon. A daemon that is gone never ends its calls, so their room does not come back.
func (s *server) enter(ctx context.Context, r *semaphore.Weighted, n int64) error {
	if r.TryAcquire(n) {
		return nil
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	defer context.AfterFunc(s.gone, func() { end(s.whyGone()) })()
	return acquire(ctx, r, n)
}

// A place has the resources that a call holds until the daemon has ended it.
type place struct {
	room  *semaphore.Weighted // nil: it has taken none
	taken int64
	gated *gatedCall // nil: it has not passed the gate
}

// A waiter waits for the end of a call.
type waiter struct {
	place
	gate  *updateGate
	call  *dataserver.Call
	done  chan struct{}
	ended func() // the daemon's loop runs it
}

func newWaiter() any {
	w := &waiter{done: make(chan struct{}, 1)}
	w.ended = func() {
		if w.room != nil {
			w.room.Release(w.taken)
		}
		if w.gated != nil {
			w.gate.end(w.gated, w.call)
		}
		w.done <- struct{}{}
	}
	return w
}

// submit lets the daemon carry out a call, and returns the room that the call has taken when it ends. After an error of
// ctx, the call and its waiter still belong to the daemon.
func (s *server) submit(ctx context.Context, c *dataserver.Call, p place) error {
	w := s.waiters.Get().(*waiter)
	w.place, w.gate, w.call = p, &s.gate, c
	s.Host.Submit(c, w.ended)
	select {
	case <-w.done:
		w.call = nil
		s.waiters.Put(w)
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-s.gone.Done():
		return s.whyGone()
	}
}

func (s *server) whyGone() error {
	err := context.Cause(s.gone)
	if errors.Is(err, context.Canceled) {
		return rpctypes.ErrGRPCStopped
	}
	return err
}

// acquire waits for a semaphore.
func acquire(ctx context.Context, s *semaphore.Weighted, n int64) error {
	if s.TryAcquire(n) || s.Acquire(ctx, n) == nil {
		return nil
	}
	return clientError(context.Cause(ctx))
}
