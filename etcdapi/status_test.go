// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"evensong/daemon"
	"evensong/internal/proto/dataserver"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

func TestCutOffDaemon(t *testing.T) {
	t.Parallel()
	peers := []netip.AddrPort{testport.Addr(t), testport.Addr(t)}
	start := func(i int) *rig {
		return newRig(t, func(c *daemon.Config) {
			c.Voters, c.Peers = []string{"first", "second"}, peers
			c.Name, c.Bind = c.Voters[i], peers[i]
		})
	}
	b, a := start(0), start(1) // of two daemons, only the first one votes
	get, strict := &pb.RangeRequest{Key: []byte("k"), Serializable: true}, metadata.AppendToOutgoingContext(a.ctx,
		rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	testwait.Until(t, func() bool { return failure(a.Put(strict, &pb.PutRequest{Key: get.Key})) == nil }, "a majority")
	create := &pb.WatchCreateRequest{Key: get.Key}
	ends, stays, moves := a.watch(strict, create), a.watch(a.ctx, create), b.watch(b.ctx, create)

	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := moves.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream of a daemon that stops ends with %v", err)
	}
	wantError(t, failure(ends.Recv()), rpctypes.ErrGRPCNoLeader)
	wantError(t, failure(a.Range(strict, get)), rpctypes.ErrGRPCNoLeader)
	must(a.Range(a.ctx, get))
	if rows := a.savedRows(); len(rows) != 1 { // its copy may be the last one
		t.Errorf("the snapshot has the rows %q", rows)
	}
	_ = stays.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	must(stays.Recv())
	if st := must(pb.NewMaintenanceClient(a.conn).Status(a.ctx, &pb.StatusRequest{})); st.Leader != 0 {
		t.Errorf("the status is %v", st)
	}
	wantAnswer(t, a.request("GET", "/health", nil), 503, `"health":"false"`)
	wantAnswer(t, a.request("GET", "/readyz", nil), 503, "waiting")
	wantAnswer(t, a.request("GET", "/readyz?exclude=linearizable_read", nil), 200, "ok")
	a.wantMetric(0, "etcd_server_has_leader")
	wantAnswer(t, a.request("GET", "/livez", nil), 200, "ok")
	wantAnswer(t, a.request("POST", "/v3/kv/range", nil, "Grpc-Metadata-Hasleader", "true"), 503, "no leader")
	testwait.Until(t, func() bool { return a.logged("the port for etcd's clients cannot serve") > 0 },
		"the log line that the port cannot serve")
}

func TestStatusOverTime(t *testing.T) { synctest.Test(t, statusOverTime) }

func statusOverTime(t *testing.T) {
	var log testtext.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	s := &server{EtcdPort: &setup.EtcdPort{}, log: logger, started: make(chan struct{})}
	m, failed := s.newMajority(), errors.Join(dataserver.ErrFailed)
	for i, c := range []struct {
		err                       error
		away                      time.Duration
		started, isCutOff, isOver bool
		lines                     int
	}{
		{dataserver.ErrNoMajority, endTime, false, false, false, 0},
		{nil, 0, true, false, false, 1},
		{dataserver.ErrNoMajority, 0, true, false, false, 1}, // an ordinary change of the ring
		{dataserver.ErrNoMajority, cutOffTime, true, true, false, 1},
		{dataserver.ErrNoMajority, endTime, true, true, true, 2},
		{dataserver.ErrNoMajority, 2 * endTime, true, true, true, 2},
		{failed, endTime, true, false, true, 3},
		{nil, 0, true, false, false, 4},
		{nil, 0, true, false, false, 4},
	} {
		m.since = time.Now().Add(-c.away)
		m.note(&dataserver.PortStatus{Err: c.err})
		st, lines := s.status.Load(), strings.Count(log.String(), "\n")
		over := st.connected.Err() != nil
		if m.hasStarted != c.started || st.isCutOff != c.isCutOff || over != c.isOver || lines != c.lines {
			t.Errorf("step %d: got %v, %v, %v, %d; want %+v", i, m.hasStarted, st.isCutOff, over, lines, c)
		}
	}
	distant := &dataserver.PortStatus{Err: dataserver.ErrNoMajority, Delay: endTime}
	m.note(distant)
	time.Sleep(endTime)
	m.note(distant)
	if s.status.Load().isCutOff {
		t.Error("an ordinary change of a distant ring cuts the port off")
	}
}

// Patroni takes a member with a lower term for stale. Each kind of answer must have the same one.
func TestTermInAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testTermInAnswers)
}

func testTermInAnswers(t *testing.T) {
	began := uint64(time.Now().UnixMicro())
	r := newVirtualRig(t)
	key := []byte("k")
	term := must(r.Put(r.ctx, &pb.PutRequest{Key: key})).Header.RaftTerm
	if term < began-uint64(time.Second.Microseconds()) {
		t.Errorf("a daemon that starts at %d has the term %d", began, term)
	}
	watch := r.watch(r.ctx, &pb.WatchCreateRequest{Key: key})
	must(r.Put(r.ctx, &pb.PutRequest{Key: key}))
	for name, got := range map[string]uint64{
		"a read":              must(r.Range(r.ctx, &pb.RangeRequest{Key: key})).Header.RaftTerm,
		"a serializable read": must(r.Range(r.ctx, &pb.RangeRequest{Key: key, Serializable: true})).Header.RaftTerm,
		"an event":            must(watch.Recv()).Header.RaftTerm,
		"the status":          must(pb.NewMaintenanceClient(r.conn).Status(r.ctx, &pb.StatusRequest{})).RaftTerm,
	} {
		if got != term {
			t.Errorf("%s has the term %d, and a put %d", name, got, term)
		}
	}
}

// Of two daemons, only one votes.
func TestLearner(t *testing.T) {
	const settings = "EtcdListen = 127.0.0.1:0; DataVoters = { d1 }"
	s := newSite(t, nil, settings, settings)
	conn := s.dial(0, nil)
	s.want(nil, putting(s.ctx, conn, false))
	var members []*pb.Member
	testwait.Until(t, func() bool {
		out, _ := pb.NewClusterClient(conn).MemberList(s.ctx, &pb.MemberListRequest{})
		members = out.GetMembers()
		return len(members) == 2
	}, "both ports")
	st := must(pb.NewMaintenanceClient(conn).Status(s.ctx, &pb.StatusRequest{}))
	if !members[0].IsLearner || members[1].IsLearner {
		t.Errorf("the members are %v", members)
	}
	if !st.IsLearner || st.Leader != members[1].ID {
		t.Errorf("the status is %v", st)
	}
	ready := must(http.Get(s.daemons[0].EtcdPort().URL + "/readyz/non_learner"))
	defer ready.Body.Close()
	wantAnswer(t, ready, 200, "ok")
}

func TestAddressForProbes(t *testing.T) {
	t.Parallel()
	address := testport.Addr(t).String()
	r := newRig(t, withFile(t, "a", "EtcdMetricsListen = "+address))
	r.put("k", "v")
	want := func(method, path string, code int, text string) {
		q := must(http.NewRequestWithContext(r.ctx, method, "http://"+address+path, strings.NewReader(rangeOfK)))
		answer := must(r.web.Do(q))
		defer answer.Body.Close()
		wantAnswer(t, answer, code, text)
	}
	want("GET", "/health", 200, `"health":"true"`)
	want("GET", "/livez", 200, "ok")
	want("GET", "/metrics", 200, "etcd_server_has_leader")
	want("POST", "/v3/kv/range", 404, "an address of EtcdListen")
	want("POST", "/v3beta/kv/range", 404, "an address of EtcdListen")
	err := getting(r.ctx, dialUntil(r.ctx, address, nil))()
	if status.Code(err) != codes.NotFound {
		t.Errorf("PROBES-ONLY: a call in gRPC ends with %v", err)
	}
}
