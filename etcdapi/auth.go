// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/server/host"
	"evensong/internal/server/password"
	"evensong/internal/server/setup"
)

// setup.EtcdAccess decides about clients. This file finds their credentials, and gives them etcd's errors.

// errNewToken ends an open stream whose token has become invalid. With this code, clients open the stream again, and
// authenticate before that.
var errNewToken = status.Error(codes.Unavailable, rpctypes.ErrorDesc(rpctypes.ErrGRPCInvalidAuthToken))

// admit refuses a client that may not connect, whatever password it has. Every request must pass it.
func (s *server) admit(ctx context.Context) error {
	c, err := identify(ctx)
	if err == nil {
		err = s.Access().Admit(c)
	}
	return s.refusal(c, access.Open, err)
}

// admitHTTP applies admit to all requests in HTTP/1, also to the health checks.
func (s *server) admitHTTP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.admit(r.Context()); err != nil {
			writeError(w, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// authorize returns an error unless the client of a request may read the store, or change it.
func (s *server) authorize(ctx context.Context, write bool) error {
	at, a := access.Read, s.Access()
	if write {
		at = access.Change
	}
	c, err := identify(ctx)
	if err == nil {
		if a.HasPasswords() {
			c.Token = tokenOf(ctx)
		}
		err = a.Authorize(c, at)
	}
	return s.refusal(c, at, err)
}

// authorizeAgain checks an open stream if a reload has replaced the settings that admitted it.
func (s *server) authorizeAgain(ctx context.Context, by **setup.EtcdAccess) error {
	now := s.Access()
	if *by == now {
		return nil
	}
	*by = now
	err := s.authorize(ctx, false)
	if errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) || errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
		return errNewToken
	}
	return err
}

// reveals reports whether the answer to a transaction tells anything about values. Then a write needs both rights.
func reveals(t *data.Txn) bool {
	reads := func(op data.Op) bool {
		return op.Kind == data.OpRange || op.Previous || op.Kind == data.OpTxn && reveals(op.Txn)
	}
	return slices.ContainsFunc(t.If, func(c data.Compare) bool { return c.Field == data.FieldValue }) ||
		slices.ContainsFunc(t.Then, reads) || slices.ContainsFunc(t.Else, reads)
}

// identify returns the address and the certificate of the connection of a request.
func identify(ctx context.Context) (c setup.EtcdClient, err error) {
	conn := clientOf(ctx)
	c.Addr = conn.socket.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	c.Secure = conn.listener.TLS != nil
	c.Loopback = conn.listener.Loopback
	if conn.tls != nil {
		c.Cert, err = host.CertName(conn.tls.VerifiedChains)
	}
	return c, err
}

// tokenOf returns the token of a request in gRPC, or the header Authorization of one in JSON.
func tokenOf(ctx context.Context) string {
	for _, key := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if list := metadata.ValueFromIncomingContext(ctx, key); len(list) > 0 {
			return strings.TrimPrefix(list[0], "Bearer ")
		}
	}
	return ""
}

// refusal returns etcd's error for a refusal, or nil. Clients match its text, so only the log can name the rule.
func (s *server) refusal(c setup.EtcdClient, at access.Point, why error) error {
	if why == nil {
		return nil
	}
	if s.refusalLog.allows(time.Second) {
		s.log.Warn("request refused by the access rules", "request", at.String(), "session", "a client of etcd's port",
			"peer", c.Addr.String(), "reason", why.Error())
	}
	switch {
	case errors.Is(why, setup.ErrEtcdToken):
		return rpctypes.ErrGRPCInvalidAuthToken
	case errors.Is(why, setup.ErrEtcdAnonymous):
		return rpctypes.ErrGRPCUserEmpty
	}
	return rpctypes.ErrGRPCPermissionDenied
}

type authServer struct {
	pb.UnimplementedAuthServer
	*server
}

// Authenticate checks a password, and returns a token for all daemons.
func (s *authServer) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if !s.Access().HasPasswords() {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	client, _ := identify(ctx) // admit has refused a client with an error
	token, err := s.EtcdPort.Authenticate(ctx, client.Addr, r.Name, r.Password)
	if errors.Is(err, password.ErrBusy) {
		return nil, rpctypes.ErrGRPCRequestTooManyRequests
	}
	if err != nil {
		return nil, clientError(err)
	}
	if token == "" {
		if s.loginLog.allows(time.Second) {
			s.log.Warn("authentication of a client of etcd's port failed", "peer", clientOf(ctx).RemoteAddr().String(),
				"reason", "AccessPasswordFile has no such user with this password")
		}
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	c, err := s.askStatus(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AuthenticateResponse{Header: s.header(c), Token: token}, nil
}

// AuthStatus says whether the daemon has passwords.
func (s *authServer) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	c, err := s.askStatus(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AuthStatusResponse{Header: s.header(c), Enabled: s.Access().HasPasswords(), AuthRevision: 1}, nil
}
