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

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
)

// A renewal is an update, because a lease must outlive its daemon. So the renewals of all streams share updates: one is
// under way, and the requests that arrive meanwhile wait for the next one.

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
	ids    []int64 // the leases whose renewals wait for an update
	isBusy bool    // it waits, is part of an update, or sends answers
	isDone bool    // the client has sent its last request

	room    chan struct{} // an update has taken some ids
	renewed chan renewed  // the result of that update; closed after the last one
}

// renewed is one stream's part of the result of an update.
type renewed struct {
	header *pb.ResponseHeader
	leases []data.LeaseInfo
	err    error
}

// LeaseKeepAlive renews leases.
func (s *leaseServer) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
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
			if !open || r.err != nil {
				return r.err
			}
			for _, l := range r.leases {
				err := stream.Send(&pb.LeaseKeepAliveResponse{Header: r.header, ID: l.ID, TTL: seconds(l.TTL)})
				if err != nil {
					return err
				}
			}
			s.changeStream(k, func() { k.isBusy = false })
		case <-ctx.Done():
			return clientError(context.Cause(ctx))
		}
	}
}

// receiveRenewals reads the requests of a stream until the client has sent all.
func (s *leaseServer) receiveRenewals(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, k *keepAlive) error {
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			s.changeStream(k, func() { k.isDone = true })
			return nil
		}
		if err == nil {
			err = s.authorize(ctx, true)
		}
		if err != nil {
			return err
		}
		isFull := false
		s.changeStream(k, func() {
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
func (s *leaseServer) changeStream(k *keepAlive, change func()) {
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
func (s *leaseServer) renewAll() {
	for {
		parts, ids := s.renewals.take()
		if len(parts) == 0 {
			return
		}
		c := &dataserver.Call{Do: dataserver.CallUpdate, Update: data.StoreUpdate{Do: data.StoreRenew, Leases: ids}}
		r := renewed{err: s.carryOut(s.running, c, 0)}
		if r.err == nil {
			r.header = s.header(c)
		}
		for _, p := range parts {
			if r.err == nil {
				r.leases = slices.Clone(c.Leases[p.first:p.end]) // a slow stream must not keep the whole list alive
			}
			p.stream.renewed <- r
		}
		if len(parts) > 1 {
			time.Sleep(renewalPause)
		}
	}
}

// A renewalPart is the place of a stream's renewals in an update.
type renewalPart struct {
	stream     *keepAlive
	first, end int
}

// take returns the renewals of the next update. Streams get equal shares, so a flood cannot push other leases far
// back. If take returns no renewal, renewAll must end.
func (q *renewals) take() (parts []renewalPart, ids []int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	streams := min(len(q.waiting), batchRenewals)
	parts = make([]renewalPart, 0, streams)
	ids = make([]int64, 0, streams)
	for _, k := range q.waiting[:streams] {
		if len(k.ids) == streamRenewals {
			k.room <- struct{}{}
		}
		n := min(len(k.ids), batchRenewals/streams)
		parts = append(parts, renewalPart{k, len(ids), len(ids) + n})
		ids = append(ids, k.ids[:n]...)
		k.ids = slices.Delete(k.ids, 0, n)
	}
	q.waiting = slices.Delete(q.waiting, 0, streams)
	q.running = streams > 0
	return parts, ids
}
