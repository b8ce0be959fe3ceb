// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/dataserver"
	"evensong/internal/server/host"
)

// A request only adds to counters. The metrics and the daemon's status read them on demand.

// handlingBounds are the upper bounds of the buckets for the durations of calls, as in etcd.
var handlingBounds = [...]time.Duration{
	5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond,
	250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 5 * time.Second,
	10 * time.Second,
}

// methodCounts counts the requests of one method.
type methodCounts struct {
	started atomic.Uint64
	handled [codes.Unauthenticated + 1]atomic.Uint64
	buckets [len(handlingBounds) + 1]atomic.Uint64 // the last one has no upper bound
	took    atomic.Int64                           // sum of the durations
}

// portCounts counts for the whole port.
type portCounts struct {
	received, sent atomic.Uint64 // bytes of messages
	failedUpdates  atomic.Uint64 // that did not commit in time
	unsentUpdates  atomic.Uint64 // that ended in the gate
	leaderChanges  atomic.Uint64
	repeatedReads  atomic.Uint64 // of waiters for a lock, after a refusal; only tests read it
}

// countStart counts a request.
func (s *server) countStart(r *request) {
	r.method.counts.started.Add(1)
	listed := s.list(r.client, r.pipe != nil)
	listed.Calls.Add(1)
	if r.method.lasts {
		listed.Streams.Add(1)
	}
}

// countEnd counts the outcome of a request. start is its time since server.began.
func (s *server) countEnd(r *request, start time.Duration, err error) {
	counts := &r.method.counts
	if r.method.lasts {
		r.client.listed.Streams.Add(-1)
	} else {
		took := time.Since(s.began) - start
		i, _ := slices.BinarySearch(handlingBounds[:], took)
		counts.buckets[i].Add(1)
		counts.took.Add(int64(took))
	}
	if err == nil {
		counts.handled[codes.OK].Add(1)
		return
	}
	s.countRefusal(&r.client.listed, err)
	code := status.Code(err)
	isAbandoned := errors.Is(r.ServerStream.Context().Err(), context.Canceled)
	if isAbandoned { // alerts must not take the ordinary end of a watch for a failure
		code = codes.Canceled
	}
	counts.handled[code].Add(1)
}

// countRefusal counts an error if it refuses a client for its rights or its password.
func (s *server) countRefusal(c *host.EtcdClient, err error) {
	switch {
	case errors.Is(err, rpctypes.ErrGRPCAuthFailed):
		s.Host.EtcdClients().FailedLogins.Add(1)
	case errors.Is(err, rpctypes.ErrGRPCUserEmpty), status.Code(err) == codes.PermissionDenied:
		s.Host.EtcdClients().Refused.Add(1)
		c.Refused.Add(1)
	}
}

// countFailedUpdate counts the error of an update if that did not commit in time.
func (s *server) countFailedUpdate(err error) {
	isLate := errors.Is(err, dataserver.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
	if isLate || errors.Is(err, dataserver.ErrNoMajority) {
		s.counts.failedUpdates.Add(1)
	}
}

// list shows a connection to operators, from its first call on. So probes do not count as clients.
func (s *server) list(c *client, isJSON bool) *host.EtcdClient {
	c.listOnce.Do(func() {
		l := &c.listed
		l.Peer = c.socket.RemoteAddr().String()
		l.Protocol = "etcd gRPC"
		if isJSON {
			l.Protocol = "etcd JSON"
		}
		if c.tls != nil {
			l.TLS = true
			name, _ := host.CertName(c.tls.VerifiedChains)
			l.Certificate = name.Text
		}
		l.Close = func() { _ = c.Close() }
		context.AfterFunc(c.open, s.Host.EtcdClients().Add(l))
	})
	return &c.listed
}

// countSent counts the bytes of a message to the client.
func (r *request) countSent(m *outgoing) {
	bytes := 0
	for _, parts := range [...][][]byte{m.own, m.shared} {
		for _, b := range parts {
			bytes += len(b)
		}
	}
	r.counts.sent.Add(uint64(bytes))
	r.client.listed.Written.Add(uint64(bytes))
}
