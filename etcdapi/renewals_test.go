// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Each stream gets its own answers in order, also after its last request, while other streams end or never read.
func TestRenewalsShareUpdates(t *testing.T) {
	t.Parallel()
	const streams, requests = 8, 3 * streamRenewals
	r := newRig(t)
	ctx, end := context.WithCancel(r.ctx)
	var others, readers sync.WaitGroup
	defer others.Wait()
	defer end()
	others.Go(func() {
		deaf, err := pb.NewLeaseClient(r.dial()).LeaseKeepAlive(ctx)
		for i := 0; err == nil && i < 100*streamRenewals; i++ {
			err = deaf.Send(&pb.LeaseKeepAliveRequest{ID: 1})
		}
	})
	others.Go(func() {
		for ctx.Err() == nil {
			short, cancel := context.WithCancel(r.ctx)
			stream := must(r.LeaseKeepAlive(short))
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1})
			r.put("k", "") // meanwhile the renewal gets under way
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1})
			cancel()
		}
	})
	for i := range int64(streams) {
		lease := must(r.LeaseGrant(r.ctx, &pb.LeaseGrantRequest{TTL: 600 + i}))
		want := []*pb.LeaseKeepAliveResponse{{ID: lease.ID, TTL: lease.TTL}, {ID: -1 - i}}
		stream := must(r.LeaseKeepAlive(r.ctx))
		readers.Go(func() {
			for n := range requests {
				_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: want[n%2].ID})
			}
			_ = stream.CloseSend()
			for n := range requests {
				got, err := stream.Recv()
				isWanted := err == nil && got.ID == want[n%2].ID && got.TTL == want[n%2].TTL
				if !isWanted || got.Header.Revision == 0 {
					t.Errorf("answer %d of stream %d is %v, %v; want %v", n, i, got, err, want[n%2])
					return
				}
			}
			got, err := stream.Recv()
			if !errors.Is(err, io.EOF) {
				t.Errorf("after the last answer, stream %d gets %v, %v", i, got, err)
			}
		})
	}
	readers.Wait()
}

// Floods fill no more than one update, and leave room in it for the stream behind them.
func TestRenewalsHaveEqualShares(t *testing.T) {
	var q renewals
	for range 10 {
		q.waiting = append(q.waiting, &keepAlive{ids: make([]int64, streamRenewals), room: make(chan struct{}, 1)})
	}
	flood := q.waiting[0]
	q.waiting = append(q.waiting, &keepAlive{ids: []int64{7}})
	batch := q.take()[0]
	parts, ids := batch.parts, batch.ids
	if len(parts) != 11 || len(ids) > batchRenewals || ids[parts[10].first] != 7 {
		t.Errorf("the update has %d streams and %d renewals", len(parts), len(ids))
	}
	if len(flood.ids)+parts[0].end != streamRenewals || len(flood.room) != 1 {
		t.Errorf("a flood has %d renewals in the update, and %d left", parts[0].end, len(flood.ids))
	}
	for range batchRenewals + 1 {
		q.waiting = append(q.waiting, &keepAlive{ids: []int64{1, 2}})
	}
	for _, want := range []int{batchRenewals, 2, 0} {
		ids = nil
		for _, b := range q.take() {
			ids = append(ids, b.ids...)
		}
		if len(ids) != want || q.running != (want > 0) {
			t.Errorf("the update has %d renewals, want %d; running: %v", len(ids), want, q.running)
		}
	}
}
