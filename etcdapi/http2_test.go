// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"evensong/daemon"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// newRigWithBoth returns a rig with TLS and little memory, whose clients offer both h2 and http/1.1. start is newRig or
// newVirtualRig.
func newRigWithBoth(t testing.TB, start func(testing.TB, ...func(*daemon.Config)) *rig) *rig {
	ca := testcert.New(t)
	r := start(t, withSmallMemory, func(c *daemon.Config) {
		c.EtcdListen = "https://127.0.0.1:0"
		c.TLS = &tls.Config{Certificates: []tls.Certificate{ca.Sign(nil).TLS}}
	})
	r.web.Transport = &http.Transport{
		DialContext: r.connect, TLSClientConfig: &tls.Config{RootCAs: ca.Pool}, ForceAttemptHTTP2: true,
	}
	plain := r.connect
	r.connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := plain(ctx, network, address)
		if err != nil {
			return nil, err
		}
		both := &tls.Config{RootCAs: ca.Pool, ServerName: "127.0.0.1", NextProtos: []string{"http/1.1", "h2"}}
		secure := tls.Client(conn, both)
		return secure, secure.HandshakeContext(ctx)
	}
	r.conn = r.dial(grpc.WithStaticStreamWindowSize(64 << 10))
	r.KVClient = pb.NewKVClient(r.conn)
	r.LeaseClient = pb.NewLeaseClient(r.conn)
	return r
}

func TestGRPCWithBothProtocols(t *testing.T) {
	t.Parallel()
	r := newRigWithBoth(t, newRig)
	w := r.watch(r.ctx, &pb.WatchCreateRequest{Key: []byte("k")})
	for _, length := range []int{1, 1 << 20, 1} {
		value := bytes.Repeat([]byte("v"), length)
		must(r.Put(r.ctx, &pb.PutRequest{Key: []byte("k"), Value: value}, grpc.UseCompressor(gzip.Name)))
		must(r.Put(r.ctx, &pb.PutRequest{Key: []byte("other"), Value: value}))
		read, event := must(r.Range(r.ctx, everything())).Kvs[1], must(w.Recv()).Events[0].Kv
		if !bytes.Equal(read.Value, value) || !bytes.Equal(event.Value, value) {
			t.Errorf("of %d bytes, the read has %d, and the event %d", length, len(read.Value), len(event.Value))
		}
	}
	renewals := must(r.LeaseKeepAlive(r.ctx))
	_ = renewals.Send(&pb.LeaseKeepAliveRequest{ID: r.lease()})
	_ = renewals.CloseSend()
	ttl := must(renewals.Recv()).TTL
	if err := failure(renewals.Recv()); ttl != 600 || err != io.EOF { //nolint:errorlint // gRPC returns just this
		t.Errorf("the renewal gives %d s, and its stream ends with %v", ttl, err)
	}
	wantError(t, failure(r.Put(r.ctx, &pb.PutRequest{})), rpctypes.ErrGRPCEmptyKey)
	wantError(t, r.conn.Invoke(r.ctx, "/a.B/C", everything(), everything()), unserved("/a.B/C"))
	ctx := metadata.AppendToOutgoingContext(r.ctx, "hasleader", "true")
	must(r.Range(ctx, everything()))
}

func TestJSONAndGRPCOnOneConnection(t *testing.T) {
	t.Parallel()
	r := newRigWithBoth(t, newRig)
	connections := map[net.Conn]bool{}
	r.ctx = httptrace.WithClientTrace(r.ctx, &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) { connections[c.Conn] = true },
	})
	requests, sender := io.Pipe()
	defer sender.Close()
	go func() { _, _ = io.WriteString(sender, `{"create_request":{"key":"aw=="}}`) }()
	watch := r.request(http.MethodPost, "/v3/watch", requests)
	events := bufio.NewReader(watch.Body)
	must(events.ReadString('\n'))

	put := must(proto.Marshal(&pb.PutRequest{Key: []byte("k"), Value: []byte("v")}))
	framed := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(put))), put...)
	answer := r.request(http.MethodPost, pb.KV_Put_FullMethodName, bytes.NewReader(framed),
		"Content-Type", "application/grpc")
	must(io.ReadAll(answer.Body))
	event := must(events.ReadString('\n'))
	read := string(must(io.ReadAll(r.request(http.MethodPost, "/v3/kv/range", strings.NewReader(rangeOfK)).Body)))
	if answer.Trailer.Get("Grpc-Status") != "0" || !strings.Contains(event, `"dg=="`) || !strings.Contains(read, `"dg=="`) {
		t.Errorf("got the trailer %v, the event %s, and the read %s", answer.Trailer, event, read)
	}
	if watch.ProtoMajor != 2 || len(connections) != 1 {
		t.Errorf("the client has used %s, and %d connections", watch.Proto, len(connections))
	}
}

// In HTTP/2, a client that does not read blocks only its stream. The budget must still see its debt.
func TestStalledClientWithBothProtocolsGivesWay(t *testing.T) {
	testlong.Test(t, "80 MiB of data")
	for name, stall := range map[string]func(r *rig){
		"gRPC": func(r *rig) {
			_ = must(r.conn.NewStream(r.ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)).SendMsg(everything())
		},
		"JSON": func(r *rig) {
			r.request(http.MethodPost, "/v3/kv/range", strings.NewReader(`{"key":"aw==","range_end":"AA==","limit":6}`))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { stalledClientGivesWay(t, stall) })
		})
	}
}

func stalledClientGivesWay(t *testing.T, stall func(*rig)) {
	r := newRigWithBoth(t, newVirtualRig)
	r.fill("k", 40, 1<<20)
	stall(r)
	testwait.Until(t, func() bool { return r.budget().Used() >= 40<<20 }, "the unread answer")
	other := &http.Client{Transport: r.web.Transport.(*http.Transport).Clone()}
	defer other.CloseIdleConnections()
	answer := must(other.Post(r.EtcdURL()+"/v3/kv/range", "", strings.NewReader(
		`{"key":"aw==","range_end":"AA==","limit":6}`)))
	defer answer.Body.Close()
	length := must(io.Copy(io.Discard, answer.Body))
	if length < 6<<20 || r.logged(closesClient) != 1 {
		t.Errorf("got %d bytes, and the log %s", length, &r.log)
	}
}

// A small answer waits in a buffer of net/http. The budget must count it while its client grants no window.
func TestUnreadSmallAnswersCount(t *testing.T) { synctest.Test(t, unreadSmallAnswersCount) }

func unreadSmallAnswersCount(t *testing.T) {
	r := newRigWithBoth(t, newVirtualRig)
	conn := must(r.connect(r.ctx, "tcp", r.address()))
	defer conn.Close()
	frame := func(kind, flags byte, stream uint32, body ...byte) {
		head := binary.BigEndian.AppendUint32([]byte{0, 0, byte(len(body)), kind, flags}, stream)
		must(conn.Write(append(head, body...)))
	}
	must(io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
	frame(4, 0, 0, 0, 4, 0, 0, 0, 0) // SETTINGS: streams begin without a window
	before := r.budget().Used()
	const streams = 100
	for i := range uint32(streams) {
		frame(1, 5, 2*i+1, append([]byte{0x82, 0x87, 0x01, 1, 'a', 0x04, 8}, "/version"...)...) // HEADERS of a whole GET
	}
	testwait.Until(t, func() bool { return r.budget().Used() >= before+streams*callBytes }, "the unread answers")
}

func TestParseTimeout(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"2H": 2 * time.Hour, "3M": 3 * time.Minute, "4S": 4 * time.Second, "5m": 5 * time.Millisecond,
		"6u": 6 * time.Microsecond, "7n": 7, "": 0, "8": 0, "99999999H": 0,
	} {
		got, ok := parseTimeout(text)
		if got != want || ok != (want != 0) {
			t.Errorf("%q is %v, %v", text, got, ok)
		}
	}
}
