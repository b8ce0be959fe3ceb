// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/datajson"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
)

// fake is a daemon that records its requests.
type fake struct {
	mu     sync.Mutex
	did    []string
	status api.Status
	data   datajson.Answer
	err    error
}

func (f *fake) note(format string, a ...any) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.did = append(f.did, fmt.Sprintf(format, a...))
	return f.err
}

func (f *fake) asked() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	d := f.did
	f.did = nil
	return d
}

func (f *fake) Status(context.Context) (api.Status, error)   { return f.status, f.err }
func (f *fake) Members(context.Context) (api.Members, error) { return api.Members{Leader: "a"}, f.err }
func (f *fake) Groups(_ context.Context, after string, limit int) (api.GroupPage, error) {
	return api.GroupPage{Total: limit, Next: after}, f.err
}
func (f *fake) Group(_ context.Context, name string) (api.Group, error) {
	return api.Group{Name: name}, f.err
}
func (f *fake) Sessions(_ context.Context, after uint64, limit int) (api.SessionPage, error) {
	return api.SessionPage{Total: limit, Next: after}, f.err
}
func (f *fake) CloseSession(_ context.Context, id uint64) error { return f.note("close %d", id) }
func (f *fake) Set(_ context.Context, s api.Settings) (api.Settings, error) {
	return s, f.note("set %s", describe(&s))
}
func (f *fake) Partition(_ context.Context, p api.Partition) error {
	return f.note("partition %s for %v", ComponentsText(p.Components), p.Lease)
}
func (f *fake) Heal(context.Context) (bool, error)           { return true, f.note("heal") }
func (f *fake) Reload(context.Context) (api.Reloaded, error) { return api.Reloaded{}, f.note("reload") }
func (f *fake) Drain(_ context.Context, wait time.Duration) error {
	return f.note("drain %v", wait)
}
func (f *fake) Drained(ctx context.Context) (api.DrainEnd, error) {
	return api.DrainEnd{Over: true, CutOff: 2, Names: []string{"#x#a"}}, f.err
}
func (f *fake) Terminate(context.Context) error { return f.note("terminate") }
func (f *fake) ChangeVoters(_ context.Context, v api.VoterChange) (api.Done, error) {
	return api.Done{}, f.note("voters %+v", v)
}
func (f *fake) Bootstrap(_ context.Context, b api.Bootstrap) (api.Done, error) {
	return api.Done{}, f.note("bootstrap %+v", b)
}
func (f *fake) RecoverData(_ context.Context, r api.Recovery) (api.Done, error) {
	return api.Done{}, f.note("recover %+v", r)
}
func (f *fake) UpgradeData(context.Context) (api.Done, error) { return api.Done{}, f.note("upgrade") }
func (f *fake) AcknowledgeData(context.Context) (api.Done, error) {
	return api.Done{}, f.note("acknowledge")
}
func (f *fake) Data(_ context.Context, r datajson.Request) (datajson.Answer, error) {
	what := fmt.Sprintf("%s %s/%s/%s %s", r.Do, r.Space, r.Map, r.Key, string(r.Value)+string(r.Bytes))
	for _, s := range r.Then {
		what += s.Do + " " + s.Counter
	}
	if r.Version != nil {
		what += fmt.Sprint(" version ", *r.Version)
	}
	if r.TTL != nil {
		what += fmt.Sprint(" ttl ", r.TTL.Duration())
	}
	if r.Prefix != nil {
		what += " prefix " + *r.Prefix
	}
	if r.All {
		what += " all"
	}
	return f.data, f.note("%s", what)
}

// rig is a server with a fake daemon.
type rig struct {
	t      *testing.T
	daemon *fake
	server *Server
	log    *testtext.Buffer
	socket string
	tcp    string // empty: none
}

const testToken = "0123456789abcdef0123"

// newRig starts a server on a socket, and with tokens also on TCP.
func newRig(t *testing.T, dangerous, tokens bool) *rig {
	t.Helper()
	r := &rig{t: t, daemon: &fake{status: api.Status{Name: "a", Ready: true}}, log: &testtext.Buffer{}}
	cfg := Config{Dangerous: dangerous, Logger: slog.New(slog.NewTextHandler(r.log, nil))}
	if tokens {
		cfg.Tokens = tokensOf(t, "# operators\nalice "+testToken+"\n")
	}
	r.server = NewServer(cfg, r.daemon)
	t.Cleanup(r.server.Close)
	r.socket = filepath.Join(testcluster.ShortDir(t), "a.admin")
	l, err := net.Listen("unix", r.socket)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.server.Serve(l); err != nil {
		t.Fatal(err)
	}
	if tokens {
		l := testport.Listen(t)
		r.tcp = l.Addr().String()
		if err := r.server.Serve(l); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// client sends requests to the socket, or with a token over TCP.
func (r *rig) client(token string) *Client {
	at := r.socket
	if token != "" {
		at = r.tcp
	}
	c := NewClient(at, DialOptions{Token: token})
	r.t.Cleanup(c.Close)
	return c
}
