// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"evensong/daemon"
	"evensong/internal/server/budget"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// TestMain fails if a goroutine outlives the daemons.
func TestMain(m *testing.M) {
	setup.ServeEtcd = func(ctx context.Context, p *setup.EtcdPort) {
		b := p.Host.Budget()
		if p.Host.Config().Name == "small" {
			b = budget.New(smallMemory)
		}
		s := newServer(ctx, p, b)
		_, isVirtual := p.Listeners[0].Listener.(*memoryListener)
		if isVirtual { // otherwise the load of the machine would advance the virtual clock
			s.runnable = func() uint64 { return 0 }
		}
		servers.Store(p.URL, s)
		defer servers.CompareAndDelete(p.URL, s)
		s.serve()
	}
	// After an unread body, net/http sleeps 500 ms before it closes the connection. goleak does not wait as long.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

const smallMemory = 192 << 20

// The default limits of a port.
const (
	maxOps       = 128
	maxAllOps    = 8192
	receiveBytes = 2 << 20
	bodyBytes    = 3 << 20
)

// testTime bounds all calls of a test together. Some tests move 100 MB, which takes minutes with the race detector on a
// busy machine.
const testTime = 5 * time.Minute

// servers has the server of each port by its URL.
var servers sync.Map

// withSmallMemory gives the port of a rig the budget of a daemon with smallMemory.
func withSmallMemory(c *daemon.Config) {
	c.Name = "small"
	c.Voters = []string{c.Name}
}

// A rig is a daemon with a port, and one connection to it.
type rig struct {
	*daemon.Daemon
	pb.KVClient
	pb.LeaseClient
	t    testing.TB
	ctx  context.Context
	conn *grpc.ClientConn
	web  *http.Client
	log  testtext.Buffer

	// connect opens a connection to the port.
	connect func(ctx context.Context, network, address string) (net.Conn, error)
}

// newRig starts the daemon "a" on real sockets. Without a change of its configuration, it is the only voter.
func newRig(t testing.TB, changes ...func(*daemon.Config)) *rig {
	t.Helper()
	r := &rig{t: t, connect: new(net.Dialer).DialContext}
	r.start(testdaemon.OnSockets(t), changes)
	return r
}

// newVirtualRig is newRig for a test in synctest.Test. A test that needs a timer in the middle of a computation, or
// the buffers of the kernel, must use newRig.
func newVirtualRig(t testing.TB, changes ...func(*daemon.Config)) *rig {
	t.Helper()
	return newVirtualRigWith(t, func(*setup.Config) {}, changes...)
}

// newVirtualRigWith also lets edit change the settings that daemon.Config does not have.
func newVirtualRigWith(t testing.TB, edit func(*setup.Config), changes ...func(*daemon.Config)) *rig {
	t.Helper()
	l := newMemoryListener()
	r := &rig{t: t, connect: l.dial}
	fixture := testdaemon.New(t)
	fixture.TokenTimeout = 3 * time.Second // fewer timers fire while a test sleeps
	r.start(fixture, changes, l.attach, edit)
	return r
}

func (r *rig) start(fixture *testdaemon.Fixture, changes []func(*daemon.Config), edits ...testrig.Edit) {
	t := r.t
	t.Helper()
	var cancel func()
	r.ctx, cancel = context.WithTimeout(t.Context(), testTime)
	t.Cleanup(cancel)
	r.web = &http.Client{Transport: &http.Transport{DialContext: r.connect}}
	cfg := daemon.Config{
		Name: "a", Voters: []string{"a"}, EtcdListen: "127.0.0.1:0", Logger: slog.New(slog.NewTextHandler(&r.log, nil)),
	}
	for _, change := range changes {
		change(&cfg)
	}
	start := fixture.Start
	if cfg.EtcdListen == "" { // see withFile
		start = fixture.StartLoaded
	}
	r.Daemon = start(cfg, edits...)
	b := r.budget() // a test may stop the daemon, which removes its server
	t.Cleanup(func() {
		r.web.CloseIdleConnections()
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		testwait.Until(t, func() bool { return b.Used() == 0 }, "the return of all memory")
	})
	r.conn = r.dial()
	r.KVClient, r.LeaseClient = pb.NewKVClient(r.conn), pb.NewLeaseClient(r.conn)
}

// logged counts a text in the daemon's log.
func (r *rig) logged(text string) int { return strings.Count(r.log.String(), text) }

func (r *rig) server() (s *server) {
	testwait.Until(r.t, func() bool {
		found, _ := servers.Load(r.EtcdURL())
		s, _ = found.(*server)
		return s != nil
	}, "the port")
	return s
}

func (r *rig) budget() *budget.Budget { return r.server().budget }

func (r *rig) address() string {
	_, address, _ := strings.Cut(r.EtcdURL(), "://")
	return address
}

func (r *rig) dial(options ...grpc.DialOption) *grpc.ClientConn {
	connect := func(ctx context.Context, address string) (net.Conn, error) { return r.connect(ctx, "tcp", address) }
	options = append(options, grpc.WithContextDialer(connect))
	conn := must(grpc.NewClient(r.address(), append(options, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))...))
	r.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (r *rig) put(key, value string) int64 {
	return must(r.Put(r.ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})).Header.Revision
}

// fill puts at least n keys with a prefix, and returns their number.
func (r *rig) fill(prefix string, n, valueBytes int) (count int) {
	for count < n {
		t := &pb.TxnRequest{}
		for range min(maxOps, 1<<20/valueBytes) {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "%s%06d", prefix, count), Value: make([]byte, valueBytes)}
			t.Success = append(t.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
			count++
		}
		must(r.Txn(r.ctx, t))
	}
	return count
}

// everything is the range of all keys.
func everything() *pb.RangeRequest { return &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}} }

func (r *rig) count() int64 {
	q := everything()
	q.CountOnly = true
	return must(r.Range(r.ctx, q)).Count
}

func (r *rig) lease() int64 { return must(r.LeaseGrant(r.ctx, &pb.LeaseGrantRequest{TTL: 600})).ID }

// watch opens a stream with one watcher, and waits until that exists.
func (r *rig) watch(ctx context.Context, create *pb.WatchCreateRequest) pb.Watch_WatchClient {
	return watchOn(ctx, r.conn, create)
}

// request sends a request in HTTP. header has names and values in turn.
func (r *rig) request(method, path string, body io.Reader, header ...string) *http.Response {
	q := must(http.NewRequestWithContext(r.ctx, method, r.EtcdURL()+path, body))
	for i := 0; i < len(header); i += 2 {
		q.Header.Set(header[i], header[i+1])
	}
	answer := must(r.web.Do(q))
	r.t.Cleanup(func() { _ = answer.Body.Close() })
	return answer
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func failure[T any](_ T, err error) error { return err }

// wantError compares code and text, as clients do.
func wantError(t *testing.T, got, want error) {
	t.Helper()
	if g, w := status.Convert(got), status.Convert(want); g.Code() != w.Code() || g.Message() != w.Message() {
		t.Errorf("got the error %v, want %v", got, want)
	}
}
