// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
)

const (
	// version is the version of etcd that the port reports. Kubernetes and Patroni choose features by it.
	version = "3.7.0"
	// statusTime is how often the port asks its daemon for the status.
	statusTime = 250 * time.Millisecond
)

// askStatus asks the daemon for its status. That also keeps the port announced.
func (s *server) askStatus(ctx context.Context) (*dataserver.Call, error) {
	c := &dataserver.Call{Do: dataserver.CallStatus, Port: data.Port{URL: s.URL}}
	return c, s.do(ctx, c)
}

// followStatus keeps server.status up to date. It returns when the daemon ends, or its data fails.
func (s *server) followStatus() error {
	for {
		ctx, cancel := context.WithTimeout(s.gone, time.Second) // a call is lost if the data fails
		c, err := s.askStatus(ctx)
		answered := ctx.Err() == nil
		cancel()
		if answered && err != nil {
			s.status.Store(&dataserver.PortStatus{Err: err})
			return err
		}
		if err == nil {
			s.status.Store(c.Status)
		}
		select {
		case <-s.gone.Done():
			return nil
		case <-time.After(statusTime):
		}
	}
}

type clusterServer struct {
	pb.UnimplementedClusterServer
	*server
}

// MemberList lists the daemons with a port.
func (s *clusterServer) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.Linearizable {
		if err := s.do(ctx, &dataserver.Call{Do: dataserver.CallRead}); err != nil {
			return nil, err
		}
	}
	c, err := s.askStatus(ctx)
	if err != nil {
		return nil, err
	}
	out := &pb.MemberListResponse{Header: s.header(c)}
	for _, p := range c.Status.Ports {
		out.Members = append(out.Members, &pb.Member{ID: idOf(p.Name), Name: p.Name, ClientURLs: []string{p.URL}})
	}
	return out, nil
}

type maintenanceServer struct {
	pb.UnimplementedMaintenanceServer
	*server
}

// Status describes this daemon.
func (s *maintenanceServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	c, err := s.askStatus(ctx)
	if err != nil {
		return nil, err
	}
	st := c.Status
	out := &pb.StatusResponse{
		Header: s.header(c), Version: version, StorageVersion: version, RaftTerm: raftTerm,
		RaftIndex: uint64(st.Index), RaftAppliedIndex: uint64(st.Index),
		DbSize: int64(st.Bytes), DbSizeInUse: int64(st.Bytes), DbSizeQuota: int64(st.Limit),
	}
	if st.Leader != "" {
		out.Leader = idOf(st.Leader)
	}
	if st.Err != nil {
		out.Errors = []string{st.Err.Error()}
	}
	return out, nil
}
