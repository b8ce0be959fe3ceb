// SPDX-License-Identifier: Apache-2.0

//go:build linux

package etcdapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	native "evensong/client"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/shared/inproc"
	"evensong/replicated"
)

// A guest is a client with some credentials, at some address of a daemon.
type guest struct {
	name     string
	daemon   int
	at       string // "port", "native", "unix", "memory" or "admin"
	listener int    // of the port
	secure   *tls.Config
	private  string // the name that it claims
	user     string // whose password it has: see passwordOf
}

func passwordOf(user string) string {
	if user == "alice" {
		return "secret" // of the password file
	}
	return "the password of " + user
}

// A door is one way to the key shop/k. It returns nil if the client gets through.
type door struct {
	name            string
	writes, isStale bool
	try             func(ctx context.Context, s *site, g *guest) error
}

const doorKey = "shop/k"

var (
	portDoors = []door{
		{"Range", false, false, func(ctx context.Context, s *site, g *guest) error {
			return g.invoke(ctx, s, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte(doorKey)})
		}},
		{"serializable Range", false, true, func(ctx context.Context, s *site, g *guest) error {
			return g.invoke(ctx, s, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte(doorKey), Serializable: true})
		}},
		{"Watch", false, true, func(ctx context.Context, s *site, g *guest) error { return failure(g.watch(ctx, s)) }},
		{"range in JSON", false, true, func(ctx context.Context, s *site, g *guest) error {
			key := base64.StdEncoding.EncodeToString([]byte(doorKey))
			return g.request(ctx, s, http.MethodPost, "/v3/kv/range", `{"serializable":true,"key":"`+key+`"}`)
		}},
		{"Put", true, false, func(ctx context.Context, s *site, g *guest) error {
			return g.invoke(ctx, s, pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte(doorKey), Value: []byte("1")})
		}},
		{"nested Txn", true, false, func(ctx context.Context, s *site, g *guest) error {
			put := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(doorKey), Value: []byte("1")}}
			inner := &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{{Request: put}}}}
			return g.invoke(ctx, s, pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: inner}}})
		}},
		{"Lock", true, false, func(ctx context.Context, s *site, g *guest) error {
			return g.invoke(ctx, s, lockpb.Lock_Lock_FullMethodName, &lockpb.LockRequest{Name: fmt.Append(nil, "shop/", time.Now())})
		}},
	}
	nativeDoors = []door{
		{"copy", false, false, func(ctx context.Context, s *site, g *guest) error { return failure(g.open(ctx, s)) }},
		{"get", false, false, asking(`"do":"get","key":"shop/k"`)},
		{"stale get", false, true, asking(`"do":"get","key":"shop/k","stale":true`)},
		{"get of keys", false, false, asking(`"do":"get","keys":["shop/k"]`)},
		{"stale list", false, true, asking(`"do":"list","prefix":"shop/","stale":true`)},
		{"put", true, false, asking(`"do":"put","key":"shop/k","value":1`)},
		{"transaction", true, false, asking(`"do":"transact","then":[{"do":"put","map":"keys","key":"shop/k","value":1}]`)},
		{"put through a copy", true, false, func(ctx context.Context, s *site, g *guest) error {
			keys, err := g.open(ctx, s)
			if err != nil {
				return err
			}
			return keys.Put(ctx, doorKey, "1")
		}},
	}
	adminDoors = []door{
		{"GET", false, true, func(ctx context.Context, s *site, g *guest) error {
			return g.request(ctx, s, http.MethodGet, "/v1/kv/etcd/keys/shop/k?stale=true", "")
		}},
		{"PUT", true, false, func(ctx context.Context, s *site, g *guest) error {
			return g.request(ctx, s, http.MethodPut, "/v1/kv/etcd/keys/shop/k", "1")
		}},
	}
)

func (g *guest) doors() []door {
	return map[string][]door{
		"port": portDoors, "native": nativeDoors, "unix": nativeDoors, "memory": nativeDoors, "admin": adminDoors,
	}[g.at]
}

func (g *guest) address(s *site) string {
	d := s.daemons[g.daemon]
	switch g.at {
	case "port":
		return fmt.Sprint("127.0.0.1:", d.EtcdPort().Listeners[g.listener].Addr().(*net.TCPAddr).Port)
	case "native":
		return d.ListenAddrs()[0].String()
	case "memory":
		return inproc.Address
	}
	return "unix:" + s.path(g.daemon, "clients")
}

// connect returns a connection that ends with ctx, and a context with the guest's token.
func (g *guest) connect(ctx context.Context, s *site) (context.Context, *grpc.ClientConn, error) {
	c := dialUntil(ctx, g.address(s), g.secure)
	if g.user == "" {
		return ctx, c, nil
	}
	out, err := pb.NewAuthClient(c).Authenticate(ctx, &pb.AuthenticateRequest{Name: g.user, Password: passwordOf(g.user)})
	return metadata.AppendToOutgoingContext(ctx, "token", out.GetToken()), c, err
}

func (g *guest) invoke(ctx context.Context, s *site, method string, request any) error {
	ctx, c, err := g.connect(ctx, s)
	if err != nil {
		return err
	}
	return c.Invoke(ctx, method, request, &pb.StatusRequest{})
}

// watch returns a stream with a watcher of doorKey.
func (g *guest) watch(ctx context.Context, s *site) (pb.Watch_WatchClient, error) {
	ctx, c, err := g.connect(ctx, s)
	if err != nil {
		return nil, err
	}
	return watchKey(ctx, c)
}

func watchKey(ctx context.Context, c *grpc.ClientConn) (pb.Watch_WatchClient, error) {
	w, err := pb.NewWatchClient(c).Watch(ctx)
	if err != nil {
		return nil, err
	}
	_ = w.Send(&pb.WatchRequest{ // Recv has its error
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(doorKey)}},
	})
	return w, failure(nextEvents(w))
}

func nextEvents(w pb.Watch_WatchClient) (*pb.WatchResponse, error) {
	answer, err := w.Recv()
	if answer.GetCanceled() {
		return nil, errors.New(answer.CancelReason)
	}
	return answer, err
}

// request makes a request in HTTP.
func (g *guest) request(ctx context.Context, s *site, method, path, body string) error {
	transport := &http.Transport{TLSClientConfig: g.secure, DisableKeepAlives: true}
	url, token := "http://localhost", ""
	if g.at == "admin" {
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", s.path(g.daemon, "admin"))
		}
	} else {
		url = map[bool]string{true: "http://", false: "https://"}[g.secure == nil] + g.address(s)
		ctx, _, err := g.connect(ctx, s)
		if err != nil {
			return err
		}
		md, _ := metadata.FromOutgoingContext(ctx)
		token = strings.Join(md["token"], "")
	}
	r := must(http.NewRequestWithContext(ctx, method, url+path, strings.NewReader(body)))
	if token != "" {
		r.Header.Set("Authorization", token)
	}
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		return errors.New(string(text))
	}
	return err
}

var names atomic.Int32

func (g *guest) options(s *site) (list []native.Option) {
	if g.at == "memory" { // as daemon.Dial and daemon.Open connect
		d := s.daemons[g.daemon]
		connect := func(ctx context.Context, _, _ string) (net.Conn, error) { return d.Connect(ctx) }
		list = append(list, native.WithDialFunc(connect))
	}
	list = append(list, native.WithConnectTimeout(testTime)) // a login may wait seconds for a majority
	if g.secure != nil {
		list = append(list, native.WithTLS(g.secure))
	}
	if g.user != "" {
		list = append(list, native.WithAuth(native.AuthPassword(g.user, passwordOf(g.user))))
	}
	if g.private != "" {
		list = append(list, native.WithName(fmt.Sprint(g.private, names.Add(1))))
	}
	return list
}

// open returns a copy of the keys below shop/, which ends with ctx.
func (g *guest) open(ctx context.Context, s *site) (*replicated.Map[string], error) {
	space, err := replicated.Open(ctx, g.address(s), update.StoreSpace, replicated.WithCodec(replicated.Raw{}),
		replicated.WithClient(g.options(s)...))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = space.Close() })
	return replicated.OpenPrefix[string](ctx, space, update.StoreMap, "shop/")
}

// asking returns the door of a request in JSON about the store.
func asking(fields string) func(context.Context, *site, *guest) error {
	if !strings.Contains(fields, "transact") {
		fields += `,"map":"keys"`
	}
	return func(ctx context.Context, s *site, g *guest) error {
		c, err := native.Dial(ctx, g.address(s), g.options(s)...)
		if err != nil {
			return err
		}
		defer c.Abort()
		err = c.Send(ctx, fmt.Sprint("#!data#d", g.daemon), []byte(`{"space":"etcd",`+fields+`}`))
		for err == nil {
			var event native.Event
			event, err = c.Next(ctx)
			if m, ok := event.(*native.Message); ok {
				a := must(datajson.ParseAnswer(m.Data))
				if a.Outcome == datajson.Done {
					return nil
				}
				return errors.New(a.Outcome + ": " + a.Text)
			}
		}
		return err
	}
}

// isRefusal reports whether an error is about credentials. Any other error proves nothing.
func isRefusal(err error) bool {
	for _, text := range []string{
		"permission denied", "user name is empty", "invalid auth token", "authentication", "demands credentials",
		"access rule", "certificate", "connection reset", "broken pipe", // the last three are from TLS
	} {
		if err != nil && strings.Contains(err.Error(), text) {
			return true
		}
	}
	return false
}

// An expectation is a row of the table: a guest, its rights, and the rule that they follow from.
type expectation struct {
	*guest
	rights string // "rw", "r" or ""
	rule   string
}

// tryDoors lets each guest try all its doors, or the stale ones. It repeats an attempt without a clear answer.
func (s *site) tryDoors(phase string, onlyStale bool, rows ...expectation) {
	var all sync.WaitGroup
	for _, row := range rows {
		all.Go(func() {
			for _, d := range row.doors() {
				if onlyStale && !d.isStale {
					continue
				}
				err := s.attempt(d, row.guest)
				mayPass := strings.Contains(row.rights, map[bool]string{true: "w", false: "r"}[d.writes])
				if mayPass && err != nil || !mayPass && !isRefusal(err) {
					s.t.Errorf("%s: %s, %s, %s: may pass: %v, but got %v", row.rule, phase, row.name, d.name, mayPass, err)
				}
			}
		})
	}
	all.Wait()
	if s.t.Failed() {
		s.t.FailNow()
	}
}

func (s *site) attempt(d door, g *guest) error {
	return failure(untilDecided(func() (any, error) {
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		return nil, d.try(ctx, s, g)
	}))
}

// untilDecided repeats a call until it succeeds or is refused. While the ring changes, a daemon postpones logins.
func untilDecided[T any](call func() (T, error)) (result T, err error) {
	for range 100 {
		result, err = call()
		if err == nil || isRefusal(err) {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	return result, err
}

// A follower is an older connection with a watcher or a copy of doorKey. It returns the value when that has changed to
// want, or why it has ended.
type follower func(want string) error

func (s *site) follow(g *guest) follower {
	if g.at == "port" {
		w, err := untilDecided(func() (pb.Watch_WatchClient, error) { return g.watch(s.ctx, s) })
		s.check(err)
		return func(want string) error {
			for {
				answer, err := nextEvents(w)
				if n := len(answer.GetEvents()); err != nil || n > 0 && string(answer.Events[n-1].Kv.Value) == want {
					return err
				}
			}
		}
	}
	keys, err := untilDecided(func() (*replicated.Map[string], error) { return g.open(s.ctx, s) })
	s.check(err)
	return func(want string) error {
		_, err := keys.Get(s.ctx, doorKey)
		if value, _ := keys.Peek(doorKey); value == want {
			return nil
		}
		return cmp.Or(err, errors.New("the copy has another value"))
	}
}

// checkFollowers changes doorKey. Followers must see that if they may read, and must end otherwise.
func (s *site) checkFollowers(phase string, followers map[*guest]follower, rows ...expectation) {
	operator := &guest{at: "admin"}
	s.check(operator.request(s.ctx, s, http.MethodPut, "/v1/kv/etcd/keys/shop/k", phase))
	for _, row := range rows {
		f := followers[row.guest]
		if f == nil {
			continue
		}
		err := f(phase)
		if (err == nil) != strings.Contains(row.rights, "r") {
			s.t.Fatalf("%s: %s, %s, older connection: has the rights %q, but got %v", row.rule, phase, row.name, row.rights, err)
		}
		if err != nil {
			delete(followers, row.guest)
		}
	}
}
