// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
)

const leastTTL = 2 // seconds

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// LeaseGrant makes a lease.
func (s *server) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.TTL > seconds(update.MaxTTL) {
		return nil, cmp.Or(s.require(ctx, dataserver.NeedLogin), rpctypes.ErrGRPCLeaseTTLTooLarge)
	}
	// As in etcd, the shortest lease grows with the timers: it must outlast its renewals.
	ttl := max(r.TTL, leastTTL+seconds(s.status.Load().Delay))
	c, err := s.update(ctx, data.StoreUpdate{Do: data.StoreGrant, Lease: r.ID, TTL: time.Duration(ttl) * time.Second})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: s.header(c), ID: c.Result.Lease, TTL: ttl}, nil
}

// LeaseRevoke ends a lease with its keys.
func (s *server) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	c, err := s.update(ctx, data.StoreUpdate{Do: data.StoreRevoke, Lease: r.ID})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: s.header(c)}, nil
}

// LeaseTimeToLive describes a lease.
func (s *server) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (
	*pb.LeaseTimeToLiveResponse, error,
) {
	c := &dataserver.Call{Do: dataserver.CallLease, Update: data.StoreUpdate{Lease: r.ID}, WithKeys: r.Keys}
	if err := s.do(ctx, c); err != nil {
		return nil, err
	}
	out := &pb.LeaseTimeToLiveResponse{Header: s.header(c), ID: r.ID, TTL: -1}
	if l := c.Leases[0]; l.TTL != 0 {
		out.TTL, out.GrantedTTL, out.Keys = seconds(l.Left), seconds(l.TTL), c.Keys
	}
	return out, nil
}

// LeaseLeases lists the leases.
func (s *server) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	c := &dataserver.Call{Do: dataserver.CallLeases}
	if err := s.do(ctx, c); err != nil {
		return nil, err
	}
	out := &pb.LeaseLeasesResponse{Header: s.header(c)}
	for _, id := range c.IDs {
		out.Leases = append(out.Leases, &pb.LeaseStatus{ID: id})
	}
	return out, nil
}
