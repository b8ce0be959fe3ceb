// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/admin/api"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
)

const (
	// version is the version of etcd that the port reports. Kubernetes and Patroni choose features by it.
	version = "3.7.0"
	// statusTime is how often the port asks its daemon for the status.
	statusTime = 250 * time.Millisecond
	// startTime is how long calls wait for the store of a new port.
	startTime = 5 * time.Second
	// An ordinary change of the ring is shorter than cutOffTime. After that time without a majority, the port refuses
	// calls with the metadata "hasleader". After endTime it ends such streams. The network's delay adds to both.
	cutOffTime, endTime = time.Second, 3 * time.Second
)

// portStatus is the status of the daemon, and the effects of a long time without a majority.
type portStatus struct {
	*dataserver.PortStatus
	isCutOff  bool
	connected context.Context // ends after endTime without a majority
}

// askStatus asks the daemon for its status. That also keeps the port announced.
func (s *server) askStatus(ctx context.Context) (*dataserver.Call, error) {
	c := &dataserver.Call{Do: dataserver.CallStatus, Port: update.Port{URL: s.URL, Guarded: s.Access().Guarded}}
	err := s.submit(ctx, c, place{})
	if err == nil {
		err = c.Finish()
	}
	if err == nil {
		s.auth.Store(c.Auth)
	}
	return c, clientError(err)
}

// askCopy is askStatus for answers that need a copy of the store. Its error says why the daemon has none.
func (s *server) askCopy(ctx context.Context) (*dataserver.Call, error) {
	c, err := s.askStatus(ctx)
	if err == nil {
		err = whyNoCopy(c.Status)
	}
	return c, err
}

func whyNoCopy(st *dataserver.PortStatus) error {
	if st.HasCopy {
		return nil
	}
	return status.Errorf(codes.Unavailable, "this daemon has no copy of the keys: %v", st.Err)
}

// awaitStart waits while the port is new and its store has not begun.
func (s *server) awaitStart(ctx context.Context) error {
	select {
	case <-s.started: // the usual case needs no lock
		return nil
	default:
	}
	select {
	case <-s.started:
		return nil
	case <-ctx.Done():
		return clientError(context.Cause(ctx))
	}
}

// majority follows whether the daemon can serve.
type majority struct {
	*server
	start       func()    // lets calls begin
	hasStarted  bool      // the wait for the store is over
	since       time.Time // of the first status without a majority
	disconnect  func()    // ends portStatus.connected
	logged      string
	leader      string // the last known leader
	loggedFull  bool   // the log says that the store is full
	spaceLog    logLimit
	loggedGuard bool // the log says that another port demands credentials
}

func (s *server) newMajority() *majority {
	connected, disconnect := context.WithCancel(context.Background())
	s.status.Store(&portStatus{PortStatus: &dataserver.PortStatus{Err: dataserver.ErrNoMajority}, connected: connected})
	start := sync.OnceFunc(func() { close(s.started) })
	return &majority{server: s, start: start, since: time.Now(), disconnect: disconnect}
}

// note publishes a status, and logs a change.
func (m *majority) note(st *dataserver.PortStatus) {
	next := &portStatus{PortStatus: st, connected: m.status.Load().connected}
	if m.status.Load().Err == nil {
		m.since = time.Now()
	} else if st.Err == nil {
		m.gate.reset()
	}
	away, failed := time.Since(m.since), errors.Is(st.Err, dataserver.ErrFailed)
	m.hasStarted = m.hasStarted || st.Err == nil || failed || away >= startTime
	switch {
	case st.Err == nil:
		if next.connected.Err() != nil {
			next.connected, m.disconnect = context.WithCancel(context.Background())
		}
		if m.logged != "ready" {
			m.logged = "ready"
			m.log.Info("the port for etcd's clients is ready", "url", m.URL)
		}
	case m.hasStarted && away >= cutOffTime+st.Delay:
		// The calls of a daemon that has failed get its reason instead.
		next.isCutOff = !failed
		if away >= endTime+st.Delay {
			m.disconnect()
		}
		if away >= endTime && m.logged != st.Err.Error() {
			m.logged = st.Err.Error()
			m.log.Warn("the port for etcd's clients cannot serve", "reason", m.logged)
		}
	}
	m.status.Store(next)
	m.gate.setCutOff(next.isCutOff)
	if m.hasStarted {
		m.start()
	}
	m.noteRoom(st)
	m.noteGuard(st)
	if st.Leader != "" && st.Leader != m.leader {
		m.leader = st.Leader
		m.counts.leaderChanges.Add(1)
	}
}

// noteRoom logs that the store is full, at most once a minute, and that it has room again.
func (m *majority) noteRoom(st *dataserver.PortStatus) {
	switch {
	case st.Full != "" && !m.loggedFull && m.spaceLog.allows(time.Minute):
		m.loggedFull = true
		m.log.Error("the store of etcd's clients is full; writes that add data fail (alarm NOSPACE)", "reason", st.Full)
	case st.Full == "" && m.loggedFull && st.HasCopy:
		m.loggedFull = false
		m.log.Info("the store of etcd's clients has room again")
	}
}

// followStatus keeps server.status up to date. It returns when the daemon ends, or its data fails.
func (s *server) followStatus(m *majority) error {
	defer m.start()
	for pause := time.Millisecond; ; pause = min(2*pause, statusTime) {
		ctx, cancel := context.WithTimeout(s.gone, time.Second) // a call is lost if the data fails
		c, err := s.askStatus(ctx)
		answered := ctx.Err() == nil && s.gone.Err() == nil // the end of gone reaches ctx a moment later
		cancel()
		if answered && err != nil {
			s.log.Error("the port for etcd's clients cannot serve", "reason", c.Err.Error())
			return err
		}
		if err == nil {
			m.note(c.Status)
			s.maybeTrim(c)
		}
		if !m.hasStarted {
			pause = min(pause, statusTime/10)
		}
		if !jitter.Sleep(s.gone, pause) {
			return nil
		}
	}
}

// MemberList lists the daemons with a port.
func (s *server) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.Linearizable {
		if err := s.carryOut(ctx, &dataserver.Call{Do: dataserver.CallRead}, 0); err != nil {
			return nil, err
		}
	}
	c, err := s.awaitCopy(ctx)
	if err != nil {
		return nil, err
	}
	if len(c.Status.Ports) == 0 { // clients would forget all their endpoints
		return nil, status.Error(codes.Unavailable, "no daemon has announced its port yet")
	}
	daemons, err := s.Admin.Members(ctx)
	if err != nil {
		return nil, clientError(err)
	}
	known := slices.Concat(daemons.Members, daemons.Missing)
	out := &pb.MemberListResponse{Header: s.header(c)}
	for _, p := range c.Status.Ports {
		m := memberOf(p, known)
		m.IsLearner = slices.Contains(c.Status.Learners, p.Name)
		out.Members = append(out.Members, m)
	}
	return out, nil
}

// memberOf describes the daemon of a port. Its peer URL has the address for datagrams from other daemons.
func memberOf(p update.Port, known []api.Member) *pb.Member {
	m := &pb.Member{ID: idOf(p.Name), Name: p.Name, ClientURLs: []string{p.URL}}
	i := slices.IndexFunc(known, func(d api.Member) bool { return d.Name == p.Name })
	if i < 0 {
		return m
	}
	m.Name = cmp.Or(known[i].LongName, p.Name)
	if known[i].Address != "" {
		m.PeerURLs = []string{"udp://" + known[i].Address}
	}
	return m
}

// awaitCopy is askCopy after the wait for the store of a new port.
func (s *server) awaitCopy(ctx context.Context) (*dataserver.Call, error) {
	err := s.awaitStart(ctx)
	if err != nil {
		return nil, err
	}
	return s.askCopy(ctx)
}

// Status describes this daemon.
func (s *server) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	c, err := s.awaitCopy(ctx)
	if err != nil {
		return nil, err
	}
	st := c.Status
	out := &pb.StatusResponse{
		Header: s.header(c), Version: version, StorageVersion: version, RaftTerm: c.Term,
		RaftIndex: uint64(st.Index), RaftAppliedIndex: uint64(st.Index),
		DbSize: int64(st.Bytes), DbSizeInUse: int64(st.Bytes), DbSizeQuota: st.Limit,
		IsLearner: slices.Contains(st.Learners, s.Host.Config().Name),
	}
	if st.Leader != "" {
		out.Leader = idOf(st.Leader)
	}
	if st.Err != nil {
		out.Errors = []string{st.Err.Error()}
	}
	for _, a := range s.alarms(st) {
		out.Errors = append(out.Errors, fmt.Sprintf("memberID:%d alarm:%v", a.MemberID, a.Alarm))
	}
	return out, nil
}

// alarms returns NOSPACE while the store is full.
func (s *server) alarms(st *dataserver.PortStatus) []*pb.AlarmMember {
	if st.Full == "" {
		return nil
	}
	return []*pb.AlarmMember{{MemberID: s.memberID, Alarm: pb.AlarmType_NOSPACE}}
}

// Alarm lists the alarms. No client raises or disarms one: NOSPACE lasts as long as the store is full.
func (s *server) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, unserved(pb.Maintenance_Alarm_FullMethodName)
	}
	c, err := s.awaitCopy(ctx)
	if err != nil {
		return nil, err
	}
	out := &pb.AlarmResponse{Header: s.header(c)}
	switch {
	case r.Action == pb.AlarmRequest_GET && r.Alarm != pb.AlarmType_CORRUPT:
		out.Alarms = s.alarms(c.Status)
	case r.Alarm == pb.AlarmType_NOSPACE && c.Status.Full != "":
		return nil, status.Errorf(codes.FailedPrecondition, "the store is still full: %s. The alarm then ends by itself",
			c.Status.Full)
	}
	return out, nil
}

// Defragment waits until the compacted history is gone. The store has no file with holes.
func (s *server) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	c, err := s.awaitCopy(ctx)
	if err != nil {
		return nil, err
	}
	if c.Status.Err == nil { // another daemon may have answered the compaction
		err = s.carryOut(ctx, &dataserver.Call{Do: dataserver.CallRead}, 0)
	}
	if err == nil {
		err = s.awaitTrim(ctx)
	}
	return &pb.DefragmentResponse{Header: s.header(c)}, err
}
