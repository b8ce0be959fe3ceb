// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
)

// A renewal is an update, because a lease must outlive its daemon. So the renewals of all streams share updates: one is
// under way for each user, and the requests that arrive meanwhile wait for the next round.

const (
	// batchRenewals bounds the renewals that share an update.
	batchRenewals = 1024
	// streamRenewals bounds the renewals of a stream that wait for an update. Its further requests wait unread.
	streamRenewals = 256
	// renewalPause follows an update that streams have shared, so that more of them share the next one. Each update
	// costs all daemons a write to disk, and no lease is shorter than a thousand of these pauses.
	renewalPause = time.Millisecond
)

// renewals has the streams that wait for an update. Its lock also guards the first fields of each keepAlive.
type renewals struct {
	mu      sync.Mutex
	waiting []*keepAlive // in the order of their arrival
	running bool         // renewAll runs
}

// A keepAlive is a stream of renewals. It waits, is part of an update, sends its answers, and only then waits again.
// So a client that does not read delays only its own leases.
type keepAlive struct {
	ids    []int64         // the leases whose renewals wait for an update
	pass   dataserver.Pass // of the last request
	isBusy bool            // it waits, is part of an update, or sends answers
	isDone bool            // the client has sent its last request

	room    chan struct{} // an update has taken some ids
	renewed chan renewed  // the result of that update; closed after the last one
}

// renewed is one stream's part of the result of an update.
type renewed struct {
	header *pb.ResponseHeader
	leases []data.LeaseInfo // those before an error
	err    error
}

// LeaseKeepAlive renews leases.
func (s *server) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx, fail := context.WithCancelCause(stream.Context())
	defer fail(nil)
	k := &keepAlive{room: make(chan struct{}, 1), renewed: make(chan renewed, 1)}
	go func() {
		err := s.receiveRenewals(ctx, stream, k)
		if err != nil {
			fail(err)
		}
	}()
	for {
		select {
		case r, open := <-k.renewed:
			if !open {
				return nil
			}
			for _, l := range r.leases {
				err := stream.Send(&pb.LeaseKeepAliveResponse{Header: r.header, ID: l.ID, TTL: seconds(l.TTL)})
				if err != nil {
					return err
				}
			}
			if r.err != nil {
				return r.err
			}
			s.changeStream(k, func() { k.isBusy = false })
		case <-ctx.Done():
			return clientError(context.Cause(ctx))
		}
	}
}

// receiveRenewals reads the requests of a stream until the client has sent all.
func (s *server) receiveRenewals(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, k *keepAlive) error {
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			s.changeStream(k, func() { k.isDone = true })
			return nil
		}
		var pass dataserver.Pass
		if err == nil {
			pass, err = s.authorize(ctx, access.Change)
		}
		if err != nil {
			return err
		}
		isFull := false
		s.changeStream(k, func() {
			k.pass = pass
			k.ids = append(k.ids, r.ID)
			isFull = len(k.ids) == streamRenewals
		})
		if !isFull {
			continue
		}
		select {
		case <-k.room:
		case <-ctx.Done():
			return nil
		}
	}
}

// changeStream changes a stream under the lock. If the stream is not busy then, it begins to wait, or ends.
func (s *server) changeStream(k *keepAlive, change func()) {
	q := &s.renewals
	q.mu.Lock()
	defer q.mu.Unlock()
	change()
	switch {
	case k.isBusy:
	case len(k.ids) > 0:
		k.isBusy = true
		q.waiting = append(q.waiting, k)
		if !q.running {
			q.running = true
			go s.renewAll()
		}
	case k.isDone:
		close(k.renewed)
	}
}

// renewAll makes updates while streams wait. The updates belong to no stream, so the end of a stream cancels none.
func (s *server) renewAll() {
	for {
		batches := s.renewals.take()
		if len(batches) == 0 {
			return
		}
		var others sync.WaitGroup
		for _, b := range batches[1:] {
			others.Go(func() { s.renew(b) })
		}
		s.renew(batches[0])
		others.Wait()
		if len(batches) > 1 || len(batches[0].parts) > 1 {
			time.Sleep(renewalPause)
		}
	}
}

// renew makes the update of a batch, and gives each stream its part of the result.
func (s *server) renew(b *renewalBatch) {
	c := &dataserver.Call{Do: dataserver.CallUpdate, Update: data.StoreUpdate{Do: data.StoreRenew, Leases: b.ids}}
	c.Pass = b.pass
	err := s.carryOut(s.running, c, 0)
	if err != nil {
		for _, p := range b.parts {
			p.stream.renewed <- renewed{err: err}
		}
		return
	}
	header := s.header(c)
	isDenied := func(l data.LeaseInfo) bool { return slices.Contains(c.Result.Denied, l.ID) }
	for _, p := range b.parts {
		r := renewed{header: header}
		r.leases = slices.Clone(c.Leases[p.first:p.end]) // a slow stream must not keep the whole list alive
		denied := slices.IndexFunc(r.leases, isDenied)
		if denied >= 0 {
			r.leases = r.leases[:denied]
			r.err = rpctypes.ErrGRPCPermissionDenied
		}
		p.stream.renewed <- r
	}
}

// A renewalBatch has the renewals of an update. Its streams have the same pass.
type renewalBatch struct {
	pass  dataserver.Pass
	parts []renewalPart
	ids   []int64
}

// A renewalPart is the place of a stream's renewals in an update.
type renewalPart struct {
	stream     *keepAlive
	first, end int
}

// take returns the renewals of the next updates. Streams get equal shares, so a flood cannot push other leases far
// back. If take returns no renewal, renewAll must end.
func (q *renewals) take() (batches []*renewalBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	streams := min(len(q.waiting), batchRenewals)
	byPass := map[dataserver.Pass]*renewalBatch{}
	for _, k := range q.waiting[:streams] {
		if len(k.ids) == streamRenewals {
			k.room <- struct{}{}
		}
		b := byPass[k.pass]
		if b == nil {
			b = &renewalBatch{pass: k.pass}
			byPass[k.pass] = b
			batches = append(batches, b)
		}
		n := min(len(k.ids), batchRenewals/streams)
		b.parts = append(b.parts, renewalPart{k, len(b.ids), len(b.ids) + n})
		b.ids = append(b.ids, k.ids[:n]...)
		k.ids = slices.Delete(k.ids, 0, n)
	}
	q.waiting = slices.Delete(q.waiting, 0, streams)
	q.running = streams > 0
	return batches
}
