// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testport"
	"evensong/replicated"
)

// The lines of a password file: crypt(3) of "secret" and of "other".
const (
	aliceSecret = "alice:abNANd1rDfiNc\n"
	aliceOther  = "alice:cde1./SD4v/.Y\n"
	bobSecret   = "bob:abNANd1rDfiNc\n"
)

// A site has daemons that read their settings from files.
type site struct {
	t       *testing.T
	ctx     context.Context
	dir     string
	segment string
	fixture *testdaemon.Fixture
	daemons []*setup.Daemon
	log     rig  // has the log of all daemons
	isHost  bool // the daemons have state directories and Unix sockets
}

// newSite starts a daemon for each text of settings, after it has written the files. DIR stands for their directory.
func newSite(t *testing.T, files map[string]string, settings ...string) *site {
	return newSiteWith(t, false, files, settings...)
}

func newSiteWith(t *testing.T, isHost bool, files map[string]string, settings ...string) *site {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	s := &site{t: t, ctx: ctx, dir: testcluster.ShortDir(t), isHost: isHost}
	s.daemons = make([]*setup.Daemon, len(settings))
	s.fixture = testdaemon.OnSockets(t)
	if isHost { // these tests use attempt, which waits out a change of the ring
		s.fixture.WithDefaultTimers()
	}
	for i := range settings {
		s.segment += fmt.Sprintf("Spread_Segment unicast:%d { d%d 127.0.0.1 }\n", testport.Reserve(t), i)
	}
	for name, text := range files {
		s.write(name, text)
	}
	for i, text := range settings {
		s.configure(i, text)
		s.start(i)
	}
	return s
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) write(name, text string) {
	if !strings.Contains(text, "-----BEGIN") { // the random letters of PEM can spell the word
		text = strings.ReplaceAll(text, "DIR", s.dir)
	}
	s.check(os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

func (s *site) configure(i int, text string) {
	s.write(fmt.Sprint(i, ".conf"), s.segment+strings.ReplaceAll(text, "; ", "\n")+"\n")
}

func (s *site) start(i int) {
	read := func() (config.Config, error) {
		path, noVariables := filepath.Join(s.dir, fmt.Sprint(i, ".conf")), func(string) (string, bool) { return "", false }
		c, err := config.Read(path, nil, noVariables, os.Hostname)
		c.Local.Listen, c.Local.UnixSockets, c.Admin.Socket = []string{"127.0.0.1:0"}, []string{}, config.NoSocket
		if s.isHost {
			c.Local.StateDir = s.path(i, "state")
			c.Local.UnixSockets = []string{s.path(i, "clients")}
			c.Admin.Socket = s.path(i, "admin")
		}
		return c, err
	}
	c, err := read()
	s.check(err)
	follow := func(h *setup.Config) { h.FollowFile(&c, i, read) }
	s.daemons[i] = s.fixture.Serve(c, i, slog.New(slog.NewTextHandler(&s.log.log, nil)), follow)
}

func (s *site) path(i int, name string) string { return filepath.Join(s.dir, fmt.Sprint(i, ".", name)) }

func (s *site) reload(i int) {
	s.t.Helper()
	_, err := s.daemons[i].Reload(s.ctx)
	s.check(err)
}

// dial connects to a daemon's port, with TLS unless secure is nil.
func (s *site) dial(i int, secure *tls.Config) *grpc.ClientConn {
	return dialUntil(s.ctx, s.daemons[i].EtcdPort().Listeners[0].Addr().String(), secure)
}

// dialUntil returns a connection that ends with ctx. It has TLS unless secure is nil.
func dialUntil(ctx context.Context, address string, secure *tls.Config) *grpc.ClientConn {
	creds := insecure.NewCredentials()
	if secure != nil {
		creds = credentials.NewTLS(secure)
	}
	c := must(grpc.NewClient(address, grpc.WithTransportCredentials(creds)))
	context.AfterFunc(ctx, func() { _ = c.Close() })
	return c
}

// login returns a context with the token of a user.
func (s *site) login(c *grpc.ClientConn, name, password string) context.Context {
	s.t.Helper()
	out, err := pb.NewAuthClient(c).Authenticate(s.ctx, &pb.AuthenticateRequest{Name: name, Password: password})
	s.check(err)
	return metadata.AppendToOutgoingContext(s.ctx, "token", out.Token)
}

// want repeats a call while the daemons have no majority, and compares its error.
func (s *site) want(want error, call func() error) {
	s.t.Helper()
	err := call()
	for s.ctx.Err() == nil && (errors.Is(err, rpctypes.ErrGRPCNoLeader) || errors.Is(err, rpctypes.ErrGRPCTimeout)) {
		time.Sleep(20 * time.Millisecond)
		err = call()
	}
	if !errors.Is(err, want) {
		s.t.Fatalf("got %v, want %v", err, want)
	}
}

func getting(ctx context.Context, c *grpc.ClientConn) func() error {
	return func() error { return failure(pb.NewKVClient(c).Range(ctx, &pb.RangeRequest{Key: []byte("k")})) }
}

func putting(ctx context.Context, c *grpc.ClientConn, previous bool) func() error {
	return func() error {
		put := &pb.PutRequest{Key: []byte("k"), Value: []byte("1"), PrevKv: previous}
		return failure(pb.NewKVClient(c).Put(ctx, put))
	}
}

func listing(ctx context.Context, c *grpc.ClientConn) func() error {
	return func() error { return failure(pb.NewClusterClient(c).MemberList(ctx, &pb.MemberListRequest{})) }
}

// watchNothing opens a stream whose watcher gets no event.
func watchNothing(ctx context.Context, c *grpc.ClientConn) pb.Watch_WatchClient {
	return watchOn(ctx, c, &pb.WatchCreateRequest{Key: []byte("never")})
}

// post sends a request in JSON to the first daemon, and returns the answer. Without a body it is a GET.
func (s *site) post(secure *tls.Config, path, token, body string) string {
	s.t.Helper()
	method := map[bool]string{true: http.MethodGet, false: http.MethodPost}[body == ""]
	r, err := http.NewRequestWithContext(s.ctx, method, s.daemons[0].EtcdPort().URL+path, strings.NewReader(body))
	s.check(err)
	if token != "" {
		r.Header.Set("Authorization", token)
	}
	transport := &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}
	answer, err := transport.RoundTrip(r)
	s.check(err)
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	s.check(err)
	return string(b)
}

func (s *site) contains(got, want string) {
	s.t.Helper()
	if !strings.Contains(got, want) {
		s.t.Errorf("got %s, want %s in it", got, want)
	}
}

const (
	plainPort     = "EtcdListen = 127.0.0.1:0; "
	passwordsOnly = plainPort + "AllowedAuthMethods = PWORD; AccessPasswordFile = DIR/users; "
	rangeOfK      = `{"key":"aw=="}`
)

func TestWithoutPasswords(t *testing.T) {
	s := newSite(t, nil, plainPort)
	c := s.dial(0, nil)
	s.want(rpctypes.ErrGRPCAuthNotEnabled, func() error { return authenticating(s, c, "alice", "") })
	s.want(nil, putting(metadata.AppendToOutgoingContext(s.ctx, "token", "old"), c, true))
	if st, err := pb.NewAuthClient(c).AuthStatus(s.ctx, &pb.AuthStatusRequest{}); err != nil || st.Enabled {
		t.Errorf("status %v, %v", st, err)
	}
}

func TestTokens(t *testing.T) {
	s := newSite(t, map[string]string{"users": aliceSecret + bobSecret}, passwordsOnly, passwordsOnly)
	a, b := s.dial(0, nil), s.dial(1, nil)
	s.want(rpctypes.ErrGRPCUserEmpty, listing(s.ctx, a))
	s.want(rpctypes.ErrGRPCUserEmpty, getting(s.ctx, a))
	for _, wrong := range [][2]string{{"alice", "other"}, {"eve", "secret"}, {"", ""}, {"alice\x00", "secret"}} {
		s.want(rpctypes.ErrGRPCAuthFailed, func() error { return authenticating(s, a, wrong[0], wrong[1]) })
	}
	alice, bob := s.login(a, "alice", "secret"), s.login(a, "bob", "secret")
	s.want(nil, putting(alice, b, true))
	s.want(rpctypes.ErrGRPCInvalidAuthToken, getting(metadata.AppendToOutgoingContext(s.ctx, "token", "alice"), a))

	md, _ := metadata.FromOutgoingContext(alice)
	s.want(nil, listing(alice, a))
	s.contains(s.post(nil, "/v3/auth/authenticate", "", `{"name":"alice","password":"secret"}`), `"token":"`+tokenPrefix)
	s.contains(s.post(nil, "/v3/kv/range", md["token"][0], rangeOfK), `"kvs"`)
	s.contains(s.post(nil, "/v3/kv/range", "", rangeOfK), "user name is empty")
	s.contains(s.post(nil, "/v3/watch", "x", `{"create_request":`+rangeOfK+`}`), "invalid auth token")
	for _, path := range []string{"/v3/maintenance/snapshot", "/v3/election/observe"} { // refused before they read
		s.contains(s.post(nil, path, "", "{}"), "user name is empty")
		s.contains(s.post(nil, path, "expired", "{}"), "invalid auth token")
	}

	s.check(s.daemons[1].Close())
	s.start(1)
	s.want(nil, getting(alice, s.dial(1, nil)))

	w := watchNothing(alice, a)
	s.write("users", aliceOther+bobSecret)
	s.reload(0)
	s.want(errNewToken, func() error { return failure(w.Recv()) })
	s.want(rpctypes.ErrGRPCInvalidAuthToken, getting(alice, a))
	s.want(nil, getting(bob, a))
	s.write("users", aliceOther)
	s.reload(0)
	s.want(rpctypes.ErrGRPCInvalidAuthToken, getting(bob, a))
}

func TestRulesOfUsers(t *testing.T) {
	const rules = "allow open name=*\nallow change space=etcd name=bob\nallow read name=alice"
	s := newSite(t, map[string]string{"users": aliceSecret + bobSecret, "rules": rules},
		plainPort+`AllowedAuthMethods = "NULL PWORD"; AccessPasswordFile = DIR/users; AccessRulesFile = DIR/rules; `+
			"AccessControlPolicy = DENY")
	c := s.dial(0, nil)
	alice, bob := s.login(c, "alice", "secret"), s.login(c, "bob", "secret")
	s.want(rpctypes.ErrGRPCUserEmpty, getting(s.ctx, c))
	s.want(nil, getting(alice, c))
	s.want(rpctypes.ErrGRPCPermissionDenied, putting(alice, c, false))
	s.want(rpctypes.ErrGRPCPermissionDenied, func() error {
		return failure(pb.NewLeaseClient(c).LeaseGrant(alice, &pb.LeaseGrantRequest{TTL: 5}))
	})
	s.want(nil, putting(bob, c, false))
	s.want(rpctypes.ErrGRPCPermissionDenied, putting(bob, c, true))
	s.want(rpctypes.ErrGRPCPermissionDenied, getting(bob, c))

	renewing := func(ctx context.Context) func() error {
		stream := must(pb.NewLeaseClient(c).LeaseKeepAlive(ctx))
		return func() error {
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 1})
			return failure(stream.Recv())
		}
	}
	byBob := renewing(bob)
	s.want(nil, byBob)
	s.want(rpctypes.ErrGRPCPermissionDenied, renewing(alice))
	s.want(nil, byBob)

	// A reload takes the rights of open streams.
	w := watchNothing(alice, c)
	s.write("rules", "allow open name=*\nallow read name=bob")
	s.reload(0)
	s.want(rpctypes.ErrGRPCPermissionDenied, byBob)
	s.want(rpctypes.ErrGRPCPermissionDenied, func() error { return failure(w.Recv()) })
}

func TestRulesOfAddresses(t *testing.T) {
	s := newSite(t, map[string]string{"users": aliceSecret, "here": "local\n", "there": "10.0.0.0/8\n"}, plainPort)
	c := s.dial(0, nil)
	const withIP = `AllowedAuthMethods = "NULL PWORD"; AccessPasswordFile = DIR/users; RequiredAuthMethods = IP; `
	for settings, want := range map[string]error{
		withIP + "AccessIPFile = DIR/here":                                nil,
		withIP + "AccessIPFile = DIR/there":                               rpctypes.ErrGRPCPermissionDenied,
		"AllowedAuthMethods = IP; AccessIPFile = DIR/here":                nil,
		"AllowedAuthMethods = IP; AccessIPFile = DIR/there":               rpctypes.ErrGRPCPermissionDenied,
		"AccessRules {; deny open from=local; allow read; }":              rpctypes.ErrGRPCPermissionDenied,
		"AccessRules {; deny open from=10.0.0.0/8; allow read; }":         nil,
		"AccessControlPolicy = DENY; AccessRules {; allow read,change; }": rpctypes.ErrGRPCPermissionDenied,
	} {
		t.Log(settings)
		s.configure(0, plainPort+settings)
		s.reload(0)
		s.want(want, getting(s.ctx, c))
		s.want(want, listing(s.ctx, c))
		if got := s.post(nil, "/v3/unknown", "", "{}"); strings.Contains(got, "permission denied") != (want != nil) {
			t.Errorf("JSON: %s", got)
		}
		s.contains(s.post(nil, "/version", "", ""), "etcdserver") // a probe needs no rule
	}
}

func TestCertificates(t *testing.T) {
	ca, next := testcert.New(t), testcert.New(t)
	s := newSite(t, tlsFiles(ca),
		"EtcdListen = https://:0; TLSCertificate = DIR/crt; TLSKey = DIR/key; TLSClientCA = DIR/ca; "+
			"AccessRules {; allow read,change space=etcd cert=kube; }")
	as := func(trusts, signs *testcert.Authority, name string) *tls.Config {
		return &tls.Config{RootCAs: trusts.Pool, Certificates: []tls.Certificate{signs.Named(name).TLS}}
	}
	s.contains(s.daemons[0].EtcdPort().URL, "https://127.0.0.1:")
	dial := func(secure *tls.Config) *grpc.ClientConn {
		return dialUntil(s.ctx, strings.TrimPrefix(s.daemons[0].EtcdPort().URL, "https://"), secure)
	}
	s.want(nil, putting(s.ctx, dial(as(ca, ca, "kube")), true))
	s.want(rpctypes.ErrGRPCPermissionDenied, getting(s.ctx, dial(as(ca, ca, "guest"))))
	s.contains(s.post(as(ca, ca, "kube"), "/v3/kv/range", "", rangeOfK), `"kvs"`)
	s.contains(s.post(as(ca, ca, "guest"), "/v3/kv/range", "", rangeOfK), "permission denied")
	for _, secure := range []*tls.Config{as(ca, next, "kube"), {RootCAs: ca.Pool}} {
		if listing(s.ctx, dial(secure))() == nil {
			t.Error("a client without a valid certificate is served")
		}
	}
	own := next.Sign(nil)
	s.write("crt", string(own.Cert))
	s.write("key", string(own.Key))
	s.reload(0)
	s.want(nil, getting(s.ctx, dial(as(next, ca, "kube"))))
}

// A daemon without the port, and without any setting for security, closes the space too.
func TestGuardAtOtherDaemon(t *testing.T) {
	s := newSite(t, map[string]string{"users": aliceSecret}, passwordsOnly, "")
	c := s.dial(0, nil)
	s.want(nil, putting(s.login(c, "alice", "secret"), c, false))
	use := func() error {
		space, err := replicated.Open(s.ctx, s.daemons[1].ListenAddrs()[0].String(), "etcd")
		s.check(err)
		defer space.Close()
		keys, err := replicated.OpenMap[int](s.ctx, space, "keys")
		if err != nil {
			return err
		}
		if _, err := keys.Get(s.ctx, "k"); err != nil {
			return err
		}
		return keys.Put(s.ctx, "k", 2)
	}
	if err := use(); err == nil || !strings.Contains(err.Error(), "demands credentials") {
		t.Errorf("without a rule: %v", err)
	}
	s.configure(1, "AccessRules {; allow read,change space=etcd from=local; }")
	s.reload(1)
	s.check(use())
}
