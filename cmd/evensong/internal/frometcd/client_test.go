// SPDX-License-Identifier: Apache-2.0

package frometcd

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"evensong/internal/backup"
	"evensong/internal/cli"
	"evensong/internal/testing/testcert"
)

// fakeEtcd has 100 keys and a lease. Its tokens last for three calls, and it refuses pages of more than 40 keys. Only
// root may list users and take a snapshot.
type fakeEtcd struct {
	mu    sync.Mutex
	user  string
	token int
	uses  int
}

func (e *fakeEtcd) admit(ctx context.Context, needsRoot bool) error {
	tokens := metadata.ValueFromIncomingContext(ctx, "token")
	e.uses++
	switch {
	case len(tokens) == 0:
		return rpctypes.ErrGRPCUserEmpty
	case tokens[0] != fmt.Sprint(e.token) || e.uses > 3:
		return rpctypes.ErrGRPCInvalidAuthToken
	case needsRoot && e.user != "root":
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

func (e *fakeEtcd) login(stream grpc.ServerStream) error {
	var q pb.AuthenticateRequest
	_ = stream.RecvMsg(&q)
	if q.Password != "secret" {
		return rpctypes.ErrGRPCAuthFailed
	}
	e.user = q.Name
	e.token++
	e.uses = 0
	return stream.SendMsg(&pb.AuthenticateResponse{Token: fmt.Sprint(e.token)})
}

func (e *fakeEtcd) serve(_ any, stream grpc.ServerStream) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	method, _ := grpc.MethodFromServerStream(stream)
	if method == pb.Auth_Authenticate_FullMethodName {
		return e.login(stream)
	}
	err := e.admit(stream.Context(), strings.Contains(method, "Auth/") || strings.Contains(method, "Maintenance/"))
	if err != nil {
		return err
	}
	switch method {
	case pb.Auth_UserList_FullMethodName, pb.Auth_RoleList_FullMethodName:
		return stream.SendMsg(&pb.AuthUserListResponse{Users: []string{"root"}})
	case pb.Lease_LeaseLeases_FullMethodName:
		return stream.SendMsg(&pb.LeaseLeasesResponse{Leases: []*pb.LeaseStatus{{ID: 7}}})
	case pb.Lease_LeaseTimeToLive_FullMethodName:
		return stream.SendMsg(&pb.LeaseTimeToLiveResponse{TTL: 29, GrantedTTL: 60})
	case pb.Maintenance_Snapshot_FullMethodName:
		for blob := range slices.Chunk(sample("snapshot-3.4"), 5000) {
			_ = stream.SendMsg(&pb.SnapshotResponse{Blob: blob})
		}
		return nil
	}
	var q pb.RangeRequest
	_ = stream.RecvMsg(&q)
	if q.Limit > 40 {
		return status.Error(codes.ResourceExhausted, "message larger than max")
	}
	a := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 7}}
	for i := range 100 {
		kv := &mvccpb.KeyValue{Key: fmt.Appendf(nil, "k%02d", i), CreateRevision: 2, ModRevision: 7, Version: 3}
		kv.Lease = 7
		a.More = len(a.Kvs) == int(q.Limit)
		if !a.More && bytes.Compare(kv.Key, q.Key) >= 0 {
			a.Kvs = append(a.Kvs, kv)
		}
	}
	return stream.SendMsg(a)
}

func export(t *testing.T, o Options, w io.Writer) (backup.Exported, error) {
	c, err := Dial(t.Context(), o)
	if err != nil {
		return backup.Exported{}, err
	}
	defer c.Close()
	return backup.ExportEtcd(t.Context(), c, backup.ExportOptions{}, w)
}

func TestExport(t *testing.T) {
	ca := testcert.New(t)
	dir := t.TempDir()
	config := &tls.Config{
		Certificates: []tls.Certificate{ca.Sign(nil).TLS}, ClientCAs: ca.Pool,
		ClientAuth: tls.RequireAndVerifyClientCert, MaxVersion: tls.VersionTLS12,
	}
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(config)), grpc.UnknownServiceHandler(new(fakeEtcd).serve))
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	good := Options{URL: "https://" + listener.Addr().String(), TLS: cli.TLS{CA: ca.File(dir)}}
	good.TLS.Cert, good.TLS.Key = ca.Named("alice").Files(t, dir, "alice")
	good.Password = "secret"

	const key = `"key":"k99","create_revision":2,"mod_revision":7,"puts":3,"lease":"0000000000000007"`
	for user, want := range map[string]string{
		"root": "100 entries with 1 lease, 2 users and 2 roles", "reader": "100 entries with 1 lease",
	} {
		good.User = user
		var file strings.Builder
		x, err := export(t, good, &file)
		hasHash := strings.Contains(file.String(), `{"user":"root","hash":"$2a$10$`)
		isRight := hasHash == (user == "root") && x.HiddenUsers != hasHash && strings.Contains(file.String(), key)
		if err != nil || x.Contents() != want || !isRight {
			t.Errorf("%s: %v, %+v\n%.600s", user, err, x, &file)
		}
	}

	for want, change := range map[string]func(*Options){
		"name a user":      func(o *Options) { o.User = "" },
		"check --user":     func(o *Options) { o.Password = "wrong" },
		"put the password": func(o *Options) { o.Password = "" },
		"set --cacert":     func(o *Options) { o.TLS.CA = "" },
		"set both":         func(o *Options) { o.TLS.Key = "" },
		"--cert and --key": func(o *Options) { o.TLS = cli.TLS{CA: o.TLS.CA} },
		"one URL":          func(o *Options) { o.URL += "," + o.URL },
		"need a URL with":  func(o *Options) { o.URL = strings.Replace(o.URL, "https", "http", 1) },
		"https:// in the ": func(o *Options) { *o = Options{URL: strings.TrimPrefix(o.URL, "https://")} },
	} {
		o := good
		change(&o)
		_, err := export(t, o, io.Discard)
		e, ok := errors.AsType[*cli.ExitError](err)
		if !ok || !strings.Contains(e.Err.Error()+e.Hint, want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
