// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// probe reads one key on a new connection.
func (d *Daemon) probe() error {
	transport := insecure.NewCredentials()
	if d.c.tls != nil {
		transport = credentials.NewTLS(d.c.tls)
	}
	conn, err := grpc.NewClient(d.Etcd, grpc.WithTransportCredentials(transport))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("ready")})
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied, codes.InvalidArgument:
		return nil
	default:
		return err
	}
}
