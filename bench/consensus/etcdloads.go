// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// A scene is a load of etcd's clients that needs keys, streams or leases of its own. Opening and closing it is not
// measured.
type scene struct {
	*etcd
	ctx     context.Context // ends the streams
	end     context.CancelFunc
	callers []caller
	leases  []int64
	extra   []*grpc.ClientConn
}

// scenes has the functions that make one caller of a scene.
var scenes = map[string]func(s *scene, index int) (caller, error){
	"write": (*scene).writer,
	"watch": (*scene).watchers,
	"page":  (*scene).lister,
	"renew": (*scene).renewer,
}

const (
	watchStreams     = 1000
	watchConnections = 10
	pageKeys         = 500
	pages            = 4
	leaseSeconds     = 600
)

func (e *etcd) openScene(ctx context.Context, kind string, callers int) (*scene, error) {
	s := &scene{etcd: e}
	s.ctx, s.end = context.WithCancel(ctx)
	for i := range callers {
		c, err := scenes[kind](s, i)
		if err != nil {
			return nil, err // the program ends
		}
		s.callers = append(s.callers, c)
	}
	return s, nil
}

func (s *scene) close() error {
	defer s.end()
	for _, conn := range s.extra {
		_ = conn.Close() // it fails only the second time
	}
	for _, id := range s.leases {
		_, err := pb.NewLeaseClient(s.conns[0]).LeaseRevoke(s.ctx, &pb.LeaseRevokeRequest{ID: id})
		if err != nil {
			return err
		}
	}
	return nil
}

// writer updates a key as Kubernetes does: it puts the value if the key is unchanged, and reads the key otherwise.
func (s *scene) writer(index int) (caller, error) {
	put := &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/pods/%d", index), Value: []byte(value)}
	first, err := s.kv().Put(s.ctx, put)
	if err != nil {
		return nil, err
	}
	known := &pb.Compare_ModRevision{ModRevision: first.Header.Revision}
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: put.Key, Target: pb.Compare_MOD, TargetUnion: known}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: put.Key}}}},
	}
	return func() (int, error) {
		answer, err := s.kv().Txn(s.ctx, txn)
		if err != nil {
			return 0, err
		}
		if !answer.Succeeded || len(answer.Responses) != 1 || answer.Header.Revision <= known.ModRevision {
			return 0, fmt.Errorf("write of %s at revision %d: %v", put.Key, known.ModRevision, answer)
		}
		known.ModRevision = answer.Header.Revision
		return 1, nil
	}, nil
}

// watchers opens the streams, each with one watcher of the same key. A step puts the key, and receives all events.
func (s *scene) watchers(index int) (caller, error) {
	put := &pb.PutRequest{Key: fmt.Appendf(nil, "/watched/%d", index), Value: []byte(value)}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: put.Key}}
	var streams []pb.Watch_WatchClient
	for range watchConnections {
		conn, err := dial(s.conns[0].Target())
		if err != nil {
			return nil, err
		}
		s.extra = append(s.extra, conn)
		for range watchStreams / watchConnections {
			stream, err := pb.NewWatchClient(conn).Watch(s.ctx)
			if err != nil {
				return nil, err
			}
			_ = stream.Send(&pb.WatchRequest{RequestUnion: create}) // Recv returns the error
			streams = append(streams, stream)
		}
	}
	for _, stream := range streams {
		answer, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		if !answer.Created || answer.Canceled {
			return nil, fmt.Errorf("watch of %s: %v", put.Key, answer)
		}
	}
	return func() (int, error) {
		written, err := s.kv().Put(s.ctx, put)
		if err != nil {
			return 0, err
		}
		for _, stream := range streams {
			answer, err := stream.Recv()
			if err != nil {
				return 0, err
			}
			events := answer.Events
			isWritten := len(events) == 1 && events[0].Kv.ModRevision == written.Header.Revision
			if !isWritten || !isEntry(events[0].Kv, string(put.Key)) {
				return 0, fmt.Errorf("event of revision %d: %v", written.Header.Revision, answer)
			}
		}
		return len(streams), nil
	}, nil
}

// lister reads the pages of a list in turn. The first lister puts the keys.
func (s *scene) lister(index int) (caller, error) {
	keys := make([]string, pages*pageKeys)
	for i := range keys {
		keys[i] = fmt.Sprintf("/page/%06d", i)
	}
	if index == 0 {
		err := putAll(s.ctx, s.etcd, keys)
		if err != nil {
			return nil, err
		}
	}
	return func() (int, error) {
		index++
		rest := keys[index%pages*pageKeys:]
		request := &pb.RangeRequest{Key: []byte(rest[0]), RangeEnd: []byte("/page0"), Limit: pageKeys}
		page, err := s.kv().Range(s.ctx, request)
		if err != nil {
			return 0, err
		}
		if len(page.Kvs) != pageKeys || page.Count != int64(len(rest)) || page.More != (len(rest) > pageKeys) {
			return 0, fmt.Errorf("page from %s: %d of %d keys, more: %v", rest[0], len(page.Kvs), page.Count, page.More)
		}
		for i, kv := range page.Kvs {
			if !isEntry(kv, rest[i]) {
				return 0, fmt.Errorf("page has %v, want the key %s", kv, rest[i])
			}
		}
		return 1, nil
	}, nil
}

// renewer has a lease and a stream. A step renews the lease, and waits for the answer.
func (s *scene) renewer(index int) (caller, error) {
	client := pb.NewLeaseClient(s.conns[index%len(s.conns)])
	lease, err := client.LeaseGrant(s.ctx, &pb.LeaseGrantRequest{TTL: leaseSeconds})
	if err != nil {
		return nil, err
	}
	s.leases = append(s.leases, lease.ID)
	stream, err := client.LeaseKeepAlive(s.ctx)
	if err != nil {
		return nil, err
	}
	return func() (int, error) {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}) // Recv returns the error
		answer, err := stream.Recv()
		if err != nil {
			return 0, err
		}
		if answer.ID != lease.ID || answer.TTL != leaseSeconds {
			return 0, fmt.Errorf("renewal of lease %d: %v", lease.ID, answer)
		}
		return 1, nil
	}, nil
}
