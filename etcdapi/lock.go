// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
)

// A lock or an election is a line of keys NAME/LEASE, with the lease in hexadecimal. The oldest key holds the lock, or
// leads. Package concurrency of etcd's client has the same keys, so its callers share the line.

// defaultTTL is for the lease of a request that names none, in seconds.
const defaultTTL = 60

// busyPause is the time after which a waiter repeats a read that a busy daemon has refused.
const busyPause = 100 * time.Millisecond

// Clients match these texts. The errors are permanent, and have the code that etcd gives them.
var (
	errExpired   = status.Error(codes.Unknown, "mutex: session is expired")
	errNotLeader = status.Error(codes.Unknown, "election: not leader")
	errNoLeader  = status.Error(codes.Unknown, "election: no leader")
	errNoKey     = status.Error(codes.Unknown, `"leader" field must be provided`)
)

var lockServices = []string{lockpb.Lock_ServiceDesc.ServiceName, electionpb.Election_ServiceDesc.ServiceName}

// lockError gives the code Unknown to an error about rights, tokens or arguments. etcd's locks and elections pass on
// only the text of an error.
func (s *server) lockError(r *request, err error) error {
	switch refusal := status.Convert(err); refusal.Code() {
	case codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument:
		s.countRefusal(&r.client.listed, err) // countEnd needs the code
		return status.Error(codes.Unknown, refusal.Message())
	default:
		return err
	}
}

func lineOf(name []byte) data.Keys {
	return data.Keys{Key: fmt.Appendf(nil, "%s/", name), End: fmt.Appendf(nil, "%s%c", name, '/'+1)}
}

// createdAt is the condition that a key was created at a revision; zero: the key is absent.
func createdAt(key []byte, revision int64) []data.Compare {
	return []data.Compare{{
		Keys: data.Keys{Key: key}, Field: data.FieldCreate, Equal: true, With: data.KeyValue{Create: revision},
	}}
}

// step carries out a transaction for a request. Its result is not the answer, so it keeps no memory for one.
func (s *server) step(ctx context.Context, r proto.Message, t data.Txn) (*data.Result, *pb.ResponseHeader, error) {
	c, err := s.transact(ctx, r, t, true)
	if err != nil {
		return nil, nil, err
	}
	requestOf(ctx).releaseAnswer()
	return c.Result, s.header(c), nil
}

// lineUp puts a key into the line, unless its lease has one there, and waits until that key is the oldest.
func (s *server) lineUp(ctx context.Context, r *electionpb.CampaignRequest, isLock bool) (
	*electionpb.LeaderKey, *pb.ResponseHeader, error,
) {
	line := lineOf(r.Name)
	me := &electionpb.LeaderKey{Name: r.Name, Lease: r.Lease}
	if me.Lease == 0 {
		l, err := s.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: defaultTTL})
		if err != nil {
			return nil, nil, err
		}
		me.Lease = l.ID
	}
	me.Key = fmt.Appendf(nil, "%s%x", line.Key, me.Lease)
	put, err := putOp(&pb.PutRequest{Key: me.Key, Value: r.Value, Lease: me.Lease})
	if err != nil {
		return nil, nil, err
	}
	// A key that stays behind would block the line as long as its lease lives. So the client's end stops neither the
	// put nor the delete.
	lasting := context.WithoutCancel(ctx)
	get := data.Op{Kind: data.OpRange, Keys: put.Keys}
	out, header, err := s.step(lasting, r, data.Txn{
		If: createdAt(me.Key, 0), Then: []data.Op{put}, Else: []data.Op{get},
	})
	if err != nil {
		return nil, nil, err
	}
	if me.Rev = header.Revision; !out.Succeeded {
		old := &out.Results[0].KVs[0]
		if me.Rev = old.Create; !isLock && string(old.Value) != string(r.Value) {
			_, err = s.proclaim(ctx, &electionpb.ProclaimRequest{Leader: me, Value: r.Value})
		}
	}
	if err == nil {
		header, err = s.awaitTurn(ctx, line, me)
	}
	switch {
	case err == nil:
	case r.Lease == 0: // no other call knows the lease
		_, _ = s.resign(lasting, me)
	default:
		s.stopWaiting(lasting, line, me)
	}
	return me, header, err
}

// stopWaiting deletes a key of a line, unless it is the oldest. Another call with the same lease may have told the
// client that it holds the lock, for example a retry after a timeout.
func (s *server) stopWaiting(ctx context.Context, line data.Keys, me *electionpb.LeaderKey) {
	isOldest := data.Compare{
		Keys: line, Field: data.FieldCreate, Equal: true, Greater: true, With: data.KeyValue{Create: me.Rev},
	}
	remove := []data.Op{{Kind: data.OpTxn, Txn: new(deletion(me))}}
	_, _, _ = s.step(ctx, me, data.Txn{If: []data.Compare{isOldest}, Else: remove}) // or the key ends with its lease
}

// awaitTurn waits until no key of the line is older. It watches only the next older key and its own, so the end of a
// key wakes one waiter.
func (s *server) awaitTurn(ctx context.Context, line data.Keys, me *electionpb.LeaderKey) (*pb.ResponseHeader, error) {
	for {
		out, header, err := s.step(ctx, me, data.Txn{If: createdAt(me.Key, me.Rev), Then: []data.Op{{
			Kind: data.OpRange, Keys: line,
			Query: data.Query{
				SortBy: data.FieldCreate, Descending: true, MaxCreate: me.Rev - 1, Limit: 1, KeysOnly: true,
			},
		}}})
		switch {
		case errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) && ctx.Err() == nil: // the waiter keeps its place
			s.counts.repeatedReads.Add(1)
			requestOf(ctx).releaseAnswer()
			time.Sleep(busyPause)
			continue
		case err != nil:
			return nil, err
		case !out.Succeeded:
			return nil, errExpired
		case len(out.Results[0].KVs) == 0:
			return header, nil
		}
		older := data.Keys{Key: out.Results[0].KVs[0].Key}
		_, err = s.awaitEvent(ctx, header.Revision+1, true, older, data.Keys{Key: me.Key})
		if err != nil {
			return nil, err
		}
	}
}

// awaitEvent returns the revision of the next event of keys, or of their next delete; zero: the history lacks it.
func (s *server) awaitEvent(ctx context.Context, from int64, deletes bool, keys ...data.Keys) (int64, error) {
	w, err := s.openStream(ctx)
	if err != nil {
		return 0, err
	}
	defer w.close()
	for mayAsk := true; ; w.release() {
		if mayAsk && len(keys) > 0 {
			watch := data.Watch{Keys: keys[0], NoPut: deletes}
			w.ask(&dataserver.WatchRequest{Do: dataserver.WatchCreate, Watch: watch, Start: from}, func() {})
			keys = keys[1:]
		}
		c, err := w.next()
		if err != nil {
			return 0, clientError(err)
		}
		mayAsk = slices.ContainsFunc(c.Notices, func(n dataserver.Notice) bool { return n.Created })
		for i := range c.Notices {
			at, err := w.firstRevision(&c.Notices[i])
			if errors.Is(err, data.ErrCompacted) {
				return 0, nil
			}
			if at != 0 || err != nil {
				return at, clientError(err)
			}
		}
	}
}

// firstRevision returns the revision of the first event of a notice, or zero if the notice has no events.
func (w *watchStream) firstRevision(n *dataserver.Notice) (at int64, err error) {
	switch {
	case n.Compacted != 0:
		err = data.ErrCompacted
	case n.Refusal != nil:
		err = n.Refusal
	case n.Canceled:
		err = status.Error(codes.ResourceExhausted, n.Reason)
	case len(n.Batches) > 0:
		at = n.Batches[0].Events[0].Mod
	case n.Span != nil:
		err = w.readSpan(n.Span, func(events []data.Event) bool {
			if len(events) > 0 {
				at = events[0].Mod
			}
			return at == 0
		})
	}
	return at, err
}

// deletion deletes a key of a line, unless a newer one has taken its place.
func deletion(me *electionpb.LeaderKey) data.Txn {
	op := data.Op{Kind: data.OpDelete, Keys: data.Keys{Key: me.Key}}
	return data.Txn{If: createdAt(me.Key, me.Rev), Then: []data.Op{op}}
}

// resign deletes a key of a line, also the oldest.
func (s *server) resign(ctx context.Context, me *electionpb.LeaderKey) (*pb.ResponseHeader, error) {
	if len(me.GetKey()) == 0 {
		return nil, errNoKey
	}
	_, header, err := s.step(ctx, me, deletion(me))
	return header, err
}

// proclaim changes the value of a key in a line.
func (s *server) proclaim(ctx context.Context, r *electionpb.ProclaimRequest) (*pb.ResponseHeader, error) {
	me := r.Leader
	if me == nil {
		return nil, errNoKey
	}
	put, err := putOp(&pb.PutRequest{Key: me.Key, Value: r.Value, Lease: me.Lease})
	if err != nil {
		return nil, err
	}
	if me.Rev == 0 { // the condition would hold for an absent key
		return nil, errNotLeader
	}
	out, header, err := s.step(ctx, r, data.Txn{If: createdAt(me.Key, me.Rev), Then: []data.Op{put}})
	if err == nil && !out.Succeeded {
		return nil, errNotLeader
	}
	return header, err
}

// Lock waits for a lock.
func (s *server) Lock(ctx context.Context, r *lockpb.LockRequest) (*lockpb.LockResponse, error) {
	me, header, err := s.lineUp(ctx, &electionpb.CampaignRequest{Name: r.Name, Lease: r.Lease}, true)
	return &lockpb.LockResponse{Header: header, Key: me.GetKey()}, err
}

// Unlock deletes the key of a lock.
func (s *server) Unlock(ctx context.Context, r *lockpb.UnlockRequest) (*lockpb.UnlockResponse, error) {
	op, err := deleteOp(&pb.DeleteRangeRequest{Key: r.Key})
	if err != nil {
		return nil, err
	}
	_, header, err := s.step(ctx, r, data.Txn{Then: []data.Op{op}})
	return &lockpb.UnlockResponse{Header: header}, err
}

// Campaign waits until the caller leads.
func (s *server) Campaign(ctx context.Context, r *electionpb.CampaignRequest) (
	*electionpb.CampaignResponse, error,
) {
	me, header, err := s.lineUp(ctx, r, false)
	return &electionpb.CampaignResponse{Header: header, Leader: me}, err
}

// Proclaim changes the value of the leader.
func (s *server) Proclaim(ctx context.Context, r *electionpb.ProclaimRequest) (
	*electionpb.ProclaimResponse, error,
) {
	header, err := s.proclaim(ctx, r)
	return &electionpb.ProclaimResponse{Header: header}, err
}

// Resign lets the next candidate lead.
func (s *server) Resign(ctx context.Context, r *electionpb.ResignRequest) (*electionpb.ResignResponse, error) {
	header, err := s.resign(ctx, r.Leader)
	return &electionpb.ResignResponse{Header: header}, err
}

// leader returns the oldest key of a line as it was at a revision; zero: now. An empty line gives only a header.
func (s *server) leader(ctx context.Context, r *electionpb.LeaderRequest, at int64) (
	*electionpb.LeaderResponse, error,
) {
	out, header, err := s.step(ctx, r, data.Txn{Then: []data.Op{{
		Kind: data.OpRange, Keys: lineOf(r.Name), Query: data.Query{Revision: at, SortBy: data.FieldCreate, Limit: 1},
	}}})
	answer := &electionpb.LeaderResponse{Header: header}
	if err == nil && len(out.Results[0].KVs) > 0 {
		kv := &out.Results[0].KVs[0]
		answer.Kv = &mvccpb.KeyValue{
			Key: kv.Key, Value: kv.Value, Lease: kv.Lease,
			CreateRevision: kv.Create, ModRevision: kv.Mod, Version: kv.Version,
		}
	}
	return answer, err
}

// Leader returns the key of the leader.
func (s *server) Leader(ctx context.Context, r *electionpb.LeaderRequest) (*electionpb.LeaderResponse, error) {
	out, err := s.leader(ctx, r, 0)
	if err == nil && out.Kv == nil {
		return nil, errNoLeader
	}
	return out, err
}

// Observe sends the key of the leader, and again after each change of it.
func (s *server) Observe(r *electionpb.LeaderRequest, stream electionpb.Election_ObserveServer) error {
	ctx := stream.Context()
	var sent *mvccpb.KeyValue
	for at := int64(0); ; {
		out, err := s.leader(ctx, r, at)
		if at != 0 && status.Code(err) == codes.OutOfRange { // the history lacks that revision
			at = 0
			continue
		}
		if err != nil {
			return err
		}
		keys := lineOf(r.Name)
		if at != 0 {
			out.Header.Revision = at
		}
		if out.Kv != nil {
			keys = data.Keys{Key: out.Kv.Key}
		}
		if out.Kv != nil && !proto.Equal(out.Kv, sent) {
			if err := stream.Send(out); err != nil {
				return err
			}
		}
		sent = out.Kv
		if at, err = s.awaitEvent(ctx, out.Header.Revision+1, false, keys); err != nil {
			return err
		}
	}
}
