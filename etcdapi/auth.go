// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
)

// This file finds the credentials of a client, and lets setup.EtcdAccess apply the daemon's settings to them. The
// result is a pass, with which the data applies the guard and the roles. auth_tokens.go has the tokens, and
// auth_service.go the service that changes users and roles.

// errNewToken ends an open stream whose token has become invalid. With this code, clients open the stream again, and
// authenticate before that.
var errNewToken = status.Error(codes.Unavailable, rpctypes.ErrorDesc(rpctypes.ErrGRPCInvalidAuthToken))

// errOnlyProbes answers each call at an address of EtcdMetricsListen.
var errOnlyProbes = status.Error(codes.NotFound, "this address serves only GET /health, /livez, /readyz, /metrics "+
	"and /version; send calls to an address of EtcdListen")

// needs has the right that a method requires if it reports on the store, but names no keys.
var needs = map[string]dataserver.Need{
	"/etcdserverpb.Cluster/MemberList":     dataserver.NeedLogin,
	"/etcdserverpb.Maintenance/Status":     dataserver.NeedLogin,
	"/etcdserverpb.Maintenance/Alarm":      dataserver.NeedLogin,
	"/etcdserverpb.Maintenance/Defragment": dataserver.NeedAdmin,
	"/etcdserverpb.Maintenance/Snapshot":   dataserver.NeedAdmin,
	"/etcdserverpb.Maintenance/Hash":       dataserver.NeedAdmin,
	"/etcdserverpb.Maintenance/HashKV":     dataserver.NeedAdmin,
}

// admit refuses a client that may not connect, whatever password it has. Every request must pass it.
func (s *server) admit(ctx context.Context) error {
	if clientOf(ctx).listener.OnlyProbes {
		return errOnlyProbes
	}
	c, err := s.identify(ctx)
	if err == nil {
		err = s.Access().Admit(c)
	}
	return s.refusal(c, access.Open, err)
}

// admitHTTP applies admit to the requests in HTTP/1 that are no probes.
func (s *server) admitHTTP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.admit(r.Context()); err != nil {
			s.countRefusal(s.list(clientOf(r.Context()), true), err)
			writeError(w, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// authorize returns the pass of a request's client, if the settings let it read the store, or change it.
func (s *server) authorize(ctx context.Context, at access.Point) (dataserver.Pass, error) {
	pass, c, err := s.passOf(ctx, at)
	return pass, s.refusal(c, at, err)
}

// passOf is authorize without the log.
func (s *server) passOf(ctx context.Context, at access.Point) (dataserver.Pass, setup.EtcdClient, error) {
	a := s.Access()
	c, err := s.identify(ctx)
	if err != nil {
		return dataserver.Pass{}, c, err
	}
	l, err := s.loginOf(ctx, a)
	if err != nil {
		return dataserver.Pass{}, c, err
	}
	caller := update.Caller{User: c.Cert.User()}
	if l != nil {
		caller = l.caller
		c.Name = l.name
		c.IsInFile = l.isInFile()
	}
	isAdmitted, err := a.Authorize(c, at)
	return dataserver.Pass{Caller: caller, Reads: isAdmitted, Changes: isAdmitted}, c, err
}

// require refuses a client that lacks a right. It uses this daemon's copy of the roles, so it needs no majority.
func (s *server) require(ctx context.Context, need dataserver.Need) error {
	pass, _, err := s.passOf(ctx, access.Change)
	if err != nil { // one of the two rights is enough
		pass, err = s.authorize(ctx, access.Read)
	}
	if err != nil {
		return err
	}
	c := &dataserver.Call{Do: dataserver.CallRights, Pass: pass, Need: need}
	err = s.submit(ctx, c, place{})
	return s.callError(ctx, c, cmp.Or(err, c.Err))
}

// authorizeAgain checks an open stream after a reload.
func (w *watchStream) authorizeAgain() error {
	pass, err := w.authorize(w.ctx, access.Read)
	hasOtherPass := err == nil && pass.Reads != w.pass.Reads
	if needsLogin(err) || hasOtherPass {
		return errNewToken
	}
	return err
}

// needsLogin reports whether an error for a client means that it must log in.
func needsLogin(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) || errors.Is(err, rpctypes.ErrGRPCUserEmpty)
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
func (s *server) identify(ctx context.Context) (c setup.EtcdClient, err error) {
	conn := clientOf(ctx)
	c.Addr = conn.socket.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	c.Secure = conn.listener.TLS != nil
	c.Loopback = conn.listener.Loopback
	mayBeStale := s.status.Load().Err != nil // a stale state can lack the users
	c.HasUsers = mayBeStale || s.auth.Load().Enabled
	if conn.tls != nil {
		c.Cert, err = host.CertName(conn.tls.VerifiedChains)
	}
	return c, err
}

// refusal returns etcd's error for a refusal, or nil. Clients match its text, so only the log can name the rule.
func (s *server) refusal(c setup.EtcdClient, at access.Point, why error) error {
	if _, isStatus := status.FromError(why); isStatus { // or nil
		return why
	}
	if s.refusalLog.allows(time.Second) {
		s.log.Warn("request refused by the access rules", "request", at.String(), "session", "a client of etcd's port",
			"peer", c.Addr.String(), "reason", why.Error())
	}
	switch {
	case errors.Is(why, data.ErrLapsed):
		return rpctypes.ErrGRPCInvalidAuthToken
	case errors.Is(why, setup.ErrEtcdAnonymous), errors.Is(why, data.ErrNoUser):
		return rpctypes.ErrGRPCUserEmpty
	}
	return rpctypes.ErrGRPCPermissionDenied
}

// callError returns the error of a call for its client, and logs a refusal by the guard or the roles.
func (s *server) callError(ctx context.Context, c *dataserver.Call, err error) error {
	if !dataserver.IsRefusal(err) || ctx.Value(requestKey{}) == nil {
		return clientError(err)
	}
	at := access.Read
	if c.Do == dataserver.CallUpdate {
		at = access.Change
	}
	client, _ := s.identify(ctx)
	return s.refusal(client, at, err)
}

// noteGuard warns when the port of another daemon begins to demand credentials, and this one demands none.
func (m *majority) noteGuard(st *dataserver.PortStatus) {
	others := slices.DeleteFunc(slices.Clone(st.Guards), func(name string) bool { return idOf(name) == m.memberID })
	isOpen := len(others) > 0 && !m.Access().Guarded
	if isOpen && !m.loggedGuard {
		m.log.Warn("the port for etcd's clients demands no credentials here, unlike the port of another daemon; it serves "+
			"only loopback addresses in EtcdListen, and clients that a rule allows. Give all daemons the same settings",
			"peer", strings.Join(others, " "))
	}
	m.loggedGuard = isOpen
}
