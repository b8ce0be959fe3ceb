// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/daemon"
	"evensong/internal/admin"
	"evensong/internal/proto/dataserver"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// metric returns the sum of the series that have all parts, or -1 without such a series.
func (r *rig) metric(parts ...string) float64 {
	sum := -1.0
lines:
	for line := range strings.Lines(string(must(io.ReadAll(r.request("GET", "/metrics", nil).Body)))) {
		for _, part := range parts {
			if line[0] == '#' || !strings.Contains(line, part) {
				continue lines
			}
		}
		fields := strings.Fields(line)
		sum = max(sum, 0) + must(strconv.ParseFloat(fields[len(fields)-1], 64))
	}
	return sum
}

func (r *rig) wantMetric(want float64, parts ...string) {
	r.t.Helper()
	if got := r.metric(parts...); got != want {
		r.t.Errorf("%s is %v, want %v", parts, got, want)
	}
}

// admin returns the daemon as its operators see it.
func (r *rig) admin() admin.Daemon { return r.server().Admin }

// withFile gives the daemon of a rig a configuration file with further settings.
func withFile(t *testing.T, name, settings string) func(*daemon.Config) {
	path := filepath.Join(testcluster.ShortDir(t), "conf")
	text := fmt.Sprintf("Spread_Segment unicast:%d { %s 127.0.0.1 }\nEtcdListen = 127.0.0.1:0\nRuntimeDir = %q\n%s\n",
		testport.Addr(t).Port(), name, filepath.Dir(path), settings)
	text += "DataDurability = memory\n"
	text += fmt.Sprintln("TokenTimeout =", testwait.TokenTimeout.Milliseconds())
	testtext.WriteFile(t, path, text)
	return func(c *daemon.Config) {
		logger := c.Logger
		*c = must(daemon.Load(path))
		c.Logger = logger
		c.Listen = []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")}
		c.Unix = []string{}
	}
}

func TestProbesNeedNoRule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testProbesNeedNoRule)
}

func testProbesNeedNoRule(t *testing.T) {
	r := newVirtualRig(t, func(c *daemon.Config) { c.AccessRules = "deny open" })
	wantError(t, failure(r.Put(r.ctx, &pb.PutRequest{Key: []byte("k")})), rpctypes.ErrGRPCPermissionDenied)
	wantAnswer(t, r.request("POST", "/v3/kv/range", strings.NewReader("{}")), 403, "permission denied")
	testwait.Until(t, func() bool { return r.metric("etcd_server_has_leader") == 1 }, "the store")
	for _, path := range []string{"/health", "/livez", "/readyz/linearizable_read", "/version"} {
		wantAnswer(t, r.request("GET", path, nil), 200, "")
	}
	clients := must(r.admin().Status(r.ctx)).Clients
	if clients.Etcd.Refused != 2 || clients.RefusedRequests["etcd"] != 2 {
		t.Errorf("after two refusals: %+v, %v", clients.Etcd, clients.RefusedRequests)
	}
}

func TestRefusedLockCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testRefusedLockCounts)
}

func testRefusedLockCounts(t *testing.T) {
	r := newVirtualRig(t, func(c *daemon.Config) { c.AccessRules = "deny change" })
	wantAnswer(t, r.request("POST", "/v3/lock/unlock", strings.NewReader(`{"key":"aw=="}`)), 500, "permission denied")
	refused := must(r.admin().Status(r.ctx)).Clients.Etcd.Refused
	if refused != 1 {
		t.Errorf("one refusal counts %d times", refused)
	}
}

// A check that needs no majority passes while the state is busy, and answers before a probe gives up.
func TestCheckOfBusyState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newVirtualRig(t)
		r.put("k", "v")
		began := time.Now()
		st, err := r.server().recentStatus(r.ctx, func(ctx context.Context) (*dataserver.Call, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		if err != nil || !st.HasCopy || time.Since(began) >= time.Second {
			t.Errorf("after %v, the status is %+v: %v", time.Since(began), st, err)
		}
	})
}

func TestWithoutCopy(t *testing.T) { synctest.Test(t, withoutCopy) }

func withoutCopy(t *testing.T) {
	r := newVirtualRig(t, func(c *daemon.Config) { c.Voters = []string{"a", "b", "c"} })
	for _, path := range []string{"/readyz", "/readyz?exclude=linearizable_read", "/health", "/health?serializable=true"} {
		wantAnswer(t, r.request("GET", path, nil), 503, "no copy of the keys")
	}
	wantAnswer(t, r.request("GET", "/livez", nil), 200, "ok")
	r.wantMetric(0, "etcd_server_has_leader")
	r.wantMetric(-1, "etcd_mvcc_db_total_size_in_bytes")
	for _, err := range []error{
		failure(pb.NewMaintenanceClient(r.conn).Status(r.ctx, &pb.StatusRequest{})),
		failure(pb.NewClusterClient(r.conn).MemberList(r.ctx, &pb.MemberListRequest{})),
	} {
		if status.Code(err) != codes.Unavailable {
			t.Errorf("got %v, want Unavailable", err)
		}
	}
}

func TestFullStore(t *testing.T) {
	t.Parallel()
	r := newRig(t, withFile(t, "a", "DataLimit = 2MiB"))
	maintenance := pb.NewMaintenanceClient(r.conn)
	disarm := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE}
	expect := func(isFull bool) {
		t.Helper()
		alarms := must(maintenance.Alarm(r.ctx, &pb.AlarmRequest{})).Alarms
		errs := must(maintenance.Status(r.ctx, &pb.StatusRequest{})).Errors
		if len(alarms) != int(numberOf(isFull)) || strings.Contains(fmt.Sprint(errs), "alarm:NOSPACE") != isFull {
			t.Errorf("full %v: alarms %v, errors %q", isFull, alarms, errs)
		}
		r.wantMetric(float64(numberOf(isFull)), "etcd_debugging_server_alarms", "NOSPACE")
		if got := must(r.admin().Status(r.ctx)).Data.Full; got != isFull {
			t.Errorf("full %v: the daemon's status says %v", isFull, got)
		}
		if err := failure(maintenance.Alarm(r.ctx, disarm)); (err != nil) != isFull {
			t.Errorf("full %v: disarm: %v", isFull, err)
		}
		for _, path := range []string{"/readyz", "/livez", "/health?exclude=NOSPACE", "/health?serializable=true"} {
			wantAnswer(t, r.request("GET", path, nil), 200, "")
		}
		must(maintenance.Defragment(r.ctx, &pb.DefragmentRequest{}))
	}
	large := make([]byte, 600<<10)
	for _, key := range []string{"a", "b", "c"} {
		r.put(key, string(large))
	}
	expect(false)
	wantError(t, failure(r.Put(r.ctx, &pb.PutRequest{Key: []byte("d"), Value: large})), rpctypes.ErrGRPCNoSpace)
	r.put("small", "still fits")
	expect(true)
	wantAnswer(t, r.request("GET", "/health", nil), 503, "ALARM NOSPACE")
	testwait.Until(t, func() bool { return r.logged("alarm NOSPACE") == 1 }, "the line in the log")
	must(r.DeleteRange(r.ctx, &pb.DeleteRangeRequest{Key: []byte("small")}))
	expect(true)
	must(r.DeleteRange(r.ctx, &pb.DeleteRangeRequest{Key: []byte("a")}))
	expect(false)
	wantAnswer(t, r.request("GET", "/health", nil), 200, "true")
	testwait.Until(t, func() bool { return r.logged("has room again") == 1 }, "the line in the log")
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testMetrics)
}

func testMetrics(t *testing.T) {
	dir := t.TempDir()
	r := newVirtualRig(t, func(c *daemon.Config) { c.StateDir = dir })
	r.put("k", strings.Repeat("v", 1000))
	r.request("POST", "/v3/kv/put", strings.NewReader(`{"key":"aw=="}`))
	wantError(t, failure(r.Put(r.ctx, &pb.PutRequest{})), rpctypes.ErrGRPCEmptyKey)
	ctx, cancel := context.WithCancel(r.ctx)
	r.watch(ctx, &pb.WatchCreateRequest{Key: []byte("k")})
	r.wantMetric(1, "grpc_server_started_total", `grpc_service="etcdserverpb.Watch"`, `grpc_type="bidi_stream"`)
	r.wantMetric(0, "grpc_server_handled_total", "Watch")
	cancel()
	testwait.Until(t, func() bool {
		return r.metric("handled_total", "Watch", `"Canceled"`) == 1 && r.metric("handled_total", `"Put"`) == 3
	}, "the ends of the watch and the puts")
	r.wantMetric(2, "grpc_server_handled_total", `"Put"`, `grpc_code="OK"`, `"unary"`)
	r.wantMetric(3, "grpc_server_handling_seconds_count", `"Put"`)
	st := must(pb.NewMaintenanceClient(r.conn).Status(r.ctx, &pb.StatusRequest{}))
	r.wantMetric(float64(st.DbSize), "etcd_mvcc_db_total_size_in_bytes")
	r.wantMetric(float64(st.DbSizeQuota), "etcd_server_quota_backend_bytes")
	r.wantMetric(1, "etcd_server_has_leader")
	r.wantMetric(0, "etcd_server_proposals_failed_total")
	for name, least := range map[string]float64{
		"etcd_network_client_grpc_received_bytes_total": 1000, "etcd_network_client_grpc_sent_bytes_total": 50,
		"etcd_disk_wal_fsync_duration_seconds_count": 2, "etcd_server_proposals_committed_total": 2,
	} {
		if got := r.metric(name); got < least {
			t.Errorf("%s is %v, want at least %v", name, got, least)
		}
	}
}

func TestOperatorsSeeClients(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	w := r.watch(r.ctx, &pb.WatchCreateRequest{Key: []byte("k")})
	wantAnswer(t, r.request("GET", "/health", nil), 200, "true")
	if got := must(r.admin().Status(r.ctx)).Clients.Etcd; got.Connected != 1 || got.Streams != 1 {
		t.Errorf("with a watcher and a probe: %+v", got)
	}
	wantAnswer(t, r.request("POST", "/v3/maintenance/status", strings.NewReader("{}")), 200, "")
	first := must(r.admin().Sessions(r.ctx, 0, 1))
	second := must(r.admin().Sessions(r.ctx, first.Next, 1))
	if first.Total != 2 || first.Sessions[0].Dialect != "etcd gRPC" || second.Sessions[0].Dialect != "etcd JSON" {
		t.Fatalf("pages %+v and %+v", first, second)
	}
	if err := r.admin().CloseSession(r.ctx, first.Sessions[0].ID); err != nil || failure(w.Recv()) == nil {
		t.Errorf("an operator cannot close the client: %v", err)
	}
	testwait.Until(t, func() bool { return must(r.admin().Sessions(r.ctx, 0, 1)).Total == 1 }, "the end of the client")
}

func TestMembersHaveNamesAndPeerURLs(t *testing.T) {
	t.Parallel()
	const long = "my-release-evensong-cluster-0"
	r := newRig(t, withFile(t, long, ""))
	m := must(pb.NewClusterClient(r.conn).MemberList(r.ctx, &pb.MemberListRequest{})).Members[0]
	if m.Name != long || fmt.Sprint(m.PeerURLs) != "[udp://"+r.Addr().String()+"]" {
		t.Errorf("the member is %v", m)
	}
}

// Python's client sends its whole body before it reads.
func TestLongBodyGetsItsError(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	body := strings.Repeat(" ", 16<<20)
	for _, rest := range []string{
		fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body),
		fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body),
	} {
		c := must(net.Dial("tcp", r.address()))
		_, err := io.WriteString(c, "POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n"+rest)
		answer, _ := io.ReadAll(c)
		_ = c.Close()
		if err != nil || !strings.Contains(string(answer), "request is too large") {
			t.Errorf("%.17s: %v, %q", rest, err, answer)
		}
	}
}
