// SPDX-License-Identifier: Apache-2.0

// Package frometcd reads the data of an etcd for "evensong data". It is in the module of the program, so that the
// libraries require neither gRPC nor bbolt.
//
//	client.go    asks a running etcd          input.go  finds a snapshot in the input of an import, and opens it
//	pages.go     checks a file for bbolt      buckets.go, auth.go  read the content of a snapshot
package frometcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"evensong/internal/backup"
	"evensong/internal/cli"
	store "evensong/internal/proto/data"
	"evensong/internal/shared/scratch"
	"evensong/internal/shared/termsafe"
)

const (
	// callTime bounds a call, and the wait for each part of a snapshot.
	callTime = 2 * time.Minute
	// answerBytes bounds the memory for a page of keys. The largest value fits, and so do the IDs of 3 million leases.
	answerBytes = 32 << 20
)

// Options say how to reach an etcd.
type Options struct {
	URL            string
	TLS            cli.TLS
	User, Password string
	Timeout        time.Duration // of connecting
	Progress       *backup.Progress
}

// advice has the next steps after errors, by a part of their texts. The first match counts.
var advice = [][2]string{
	{"user name is empty", "name a user with --user, and put the password into EVENSONG_PASSWORD"},
	{"authentication is not enabled", "omit --user"},
	{"authentication failed", "check --user, and the password in EVENSONG_PASSWORD"},
	{"permission denied", "use an account that may read all keys, such as root"},
	{"has been compacted", "etcd has compacted the revision of this export; repeat the command"},
	{"unknown service", "name a URL for the clients of etcd 3.4 or later"},
	{"unknown authority", "set --cacert to the authority that has signed etcd's certificate"},
	{"remote error: tls", "set --cert and --key to a certificate that etcd accepts"},
	{"not look like a TLS handshake", "use http:// in the URL"},
	{"connection refused", "name a URL from etcd's --advertise-client-urls"},
	{"connection error", "use https:// in the URL if etcd uses TLS, and otherwise http://; check --cert and --key"},
}

// A Client is a connection to an etcd. It implements backup.Etcd.
type Client struct {
	Options
	conn  *grpc.ClientConn
	token string
}

func usage(text string) error { return cli.Exit(cli.ExitUsage, errors.New(text)) }

// address checks the options, and completes the URL. It returns the host with its port.
func (o *Options) address() (address string, isSecure bool, err error) {
	hasTLS := o.TLS.Use || o.TLS.CA+o.TLS.Cert+o.TLS.Key != ""
	switch {
	case strings.Contains(o.URL, "://"):
	case hasTLS:
		o.URL = "https://" + o.URL
	default:
		o.URL = "http://" + o.URL
	}
	o.URL = strings.TrimSuffix(o.URL, "/")
	ports := map[string]string{"http": "80", "https": "443"}
	u, err := url.Parse(o.URL)
	isServerURL := err == nil && ports[u.Scheme] != "" && u.Host != "" && u.Path == ""
	isList := strings.Contains(o.URL, ",")
	switch {
	case !isServerURL || isList:
		return "", false, usage("--etcd takes one URL without a path, such as https://10.0.0.1:2379")
	case u.User != nil || o.User != "" && o.Password == "":
		return "", false, usage("name the user with --user, and put the password into EVENSONG_PASSWORD")
	case u.Scheme == "http" && hasTLS:
		return "", false, usage("--cacert, --cert and --key need a URL with https://")
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme])), u.Scheme == "https", nil
}

// Dial checks the options, and logs in.
func Dial(ctx context.Context, o Options) (*Client, error) {
	address, isSecure, err := o.address()
	if err != nil {
		return nil, err
	}
	config, err := o.TLS.Config()
	if err != nil {
		return nil, err
	}
	security := insecure.NewCredentials()
	if isSecure {
		security = credentials.NewTLS(config)
	}
	c := &Client{Options: o}
	timing := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: cmp.Or(o.Timeout, callTime)}
	c.conn, err = grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(security), grpc.WithNoProxy(),
		grpc.WithConnectParams(timing), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(answerBytes)))
	if err != nil {
		return nil, c.explain(err)
	}
	err = c.login(ctx)
	if err != nil {
		c.Close()
		return nil, c.explain(err)
	}
	return c, nil
}

// Close closes the connection.
func (c *Client) Close() { _ = c.conn.Close() }

func (c *Client) String() string { return c.URL }

func (c *Client) login(ctx context.Context) error {
	if c.User == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	a, err := pb.NewAuthClient(c.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: c.User, Password: c.Password})
	c.token = a.GetToken()
	return err
}

// withToken makes a call with the token of the login. It renews a token that has lapsed, and repeats the call.
func (c *Client) withToken(ctx context.Context, call func(context.Context) error) error {
	if c.User == "" {
		return call(ctx)
	}
	err := call(metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, c.token))
	hasLapsed := status.Code(err) == codes.Unauthenticated || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision)
	if !hasLapsed {
		return err
	}
	err = c.login(ctx)
	if err != nil {
		return err
	}
	return call(metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, c.token))
}

func (c *Client) call(ctx context.Context, method string, request, answer any) error {
	return c.withToken(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		return c.conn.Invoke(ctx, method, request, answer)
	})
}

// explain gives an error its exit code, and advice.
func (c *Client) explain(err error) error {
	if err == nil {
		return nil
	}
	text := status.Convert(err).Message()
	e := &cli.ExitError{Code: cli.ExitFailure, Err: fmt.Errorf("read %s: %.300s", c, termsafe.Escape(text))}
	for _, a := range advice {
		if strings.Contains(text, a[0]) {
			e.Hint = cmp.Or(e.Hint, a[1])
		}
	}
	return e
}

// Leases implements backup.Etcd.
func (c *Client) Leases(ctx context.Context) (ids []int64, err error) {
	var a pb.LeaseLeasesResponse
	err = c.call(ctx, pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, &a)
	for _, l := range a.Leases {
		ids = append(ids, l.ID)
	}
	return ids, c.explain(err)
}

// Lease implements backup.Etcd.
func (c *Client) Lease(ctx context.Context, id int64) (granted, left int64, err error) {
	var a pb.LeaseTimeToLiveResponse
	err = c.call(ctx, pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: id}, &a)
	return a.GrantedTTL, a.TTL, c.explain(err)
}

// Range implements backup.Etcd.
func (c *Client) Range(ctx context.Context, from []byte, limit int, revision int64) (backup.EtcdPage, error) {
	var a pb.RangeResponse
	q := &pb.RangeRequest{Key: from, RangeEnd: []byte{0}, Limit: int64(limit), Revision: revision}
	err := c.call(ctx, pb.KV_Range_FullMethodName, q, &a)
	if status.Code(err) == codes.ResourceExhausted && limit > 1 {
		return backup.EtcdPage{}, backup.ErrLargeAnswer
	}
	page := backup.EtcdPage{Revision: a.GetHeader().GetRevision(), More: a.More}
	for _, kv := range a.Kvs {
		page.Keys = append(page.Keys, store.KeyValue{
			Key: kv.Key, Value: kv.Value, Lease: kv.Lease,
			Create: kv.CreateRevision, Mod: kv.ModRevision, Version: kv.Version,
		})
	}
	return page, c.explain(err)
}

// Auth implements backup.Etcd. Only a snapshot has the hashes of the passwords, so it takes one if there are any
// users or roles. Lists and snapshots both need the role root.
func (c *Client) Auth(ctx context.Context) (*store.Auth, error) {
	var users pb.AuthUserListResponse
	var roles pb.AuthRoleListResponse
	err := c.call(ctx, pb.Auth_UserList_FullMethodName, &pb.AuthUserListRequest{}, &users)
	if err == nil {
		err = c.call(ctx, pb.Auth_RoleList_FullMethodName, &pb.AuthRoleListRequest{}, &roles)
	}
	switch code := status.Code(err); {
	case code == codes.PermissionDenied:
		return nil, nil
	case err != nil && code != codes.Unimplemented: // a proxy has no users
		return nil, c.explain(err)
	case len(users.Users)+len(roles.Roles) == 0:
		return &store.Auth{}, nil
	}
	auth, err := c.authOfSnapshot(ctx)
	if err == nil || status.Code(err) == codes.PermissionDenied {
		return auth, nil
	}
	return nil, &cli.ExitError{
		Code: cli.ExitFailure, Err: fmt.Errorf("take a snapshot for the users and roles: %w", c.explain(err)),
		Hint: "set TMPDIR to a directory with room for etcd's database, or add --without-users",
	}
}

func (c *Client) authOfSnapshot(ctx context.Context) (auth *store.Auth, err error) {
	f, err := scratch.CreateLarge()
	if err != nil {
		return nil, err
	}
	defer f.Close()
	err = c.withToken(ctx, func(ctx context.Context) error { return c.download(ctx, f) })
	if err != nil {
		return nil, err
	}
	err = readDatabase(ctx, f, false, c.Progress, func(d *database) (err error) {
		auth, err = d.auth()
		return err
	})
	return auth, err
}

// download writes a snapshot of the etcd to w.
func (c *Client) download(ctx context.Context, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.Progress.Begin("taking a snapshot for the users and roles", 0)
	stalled := time.AfterFunc(callTime, cancel)
	defer stalled.Stop()
	stream, err := pb.NewMaintenanceClient(c.conn).Snapshot(ctx, &pb.SnapshotRequest{})
	for err == nil {
		var part *pb.SnapshotResponse
		part, err = stream.Recv()
		if err == nil {
			stalled.Reset(callTime)
			c.Progress.Add(len(part.Blob))
			_, err = w.Write(part.Blob)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
