// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// served is a real daemon on sockets.
type served struct {
	t                 *testing.T
	host              *setup.Daemon
	log               *testtext.Buffer // complete after the daemon's end
	operator          *admin.Client
	tcp, unix, socket string // for clients, and for operators
}

func newServed(t *testing.T) *served {
	s := &served{t: t, log: &testtext.Buffer{}, unix: filepath.Join(testcluster.ShortDir(t), "s")}
	s.socket = s.unix + ".admin"
	s.operator = admin.NewClient(s.socket, admin.DialOptions{})
	return s
}

// serve starts daemon a with directives of a configuration file. edits change the result of the file.
func serve(t *testing.T, loop host.LoopKind, directives string, edits ...func(*config.Config)) *served {
	t.Helper()
	s := newServed(t)
	c := parse(t, "Spread_Segment unicast { a 127.0.0.1 }\n"+directives)
	c.Local.UnixSockets, c.Local.Listen, c.Admin.Socket = []string{s.unix}, []string{"127.0.0.1:0"}, s.socket
	c.Local.Bind = []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")}
	c.Log.Priority = "pDEBUG"
	for _, edit := range edits {
		edit(c)
	}
	logger := slog.New(slog.NewTextHandler(s.log, &slog.HandlerOptions{Level: c.Log.Level()}))
	s.host = testdaemon.OnSockets(t).Serve(*c, 0, logger, func(c *setup.Config) { c.Loop = loop })
	s.tcp = s.host.ListenAddrs()[0].String()
	t.Cleanup(func() {
		s.operator.Close()
		if err := s.host.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// awaitLog waits until the log has a text. The loop only queues its lines, and another goroutine writes them.
func (s *served) awaitLog(text string) {
	s.t.Helper()
	testwait.Until(s.t, func() bool { return strings.Contains(s.log.String(), text) }, text, " in\n", s.log)
}

// connect returns a client of the daemon, and fails the test if the daemon refuses it.
func (s *served) connect(scheme string, opts ...client.Option) *client.Conn {
	s.t.Helper()
	c, err := dial(s.t, scheme+s.tcp, opts...)
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

// join returns a client that has joined a group, and gets no views.
func (s *served) join(group string) *client.Conn {
	s.t.Helper()
	c := s.connect("evensong://", client.WithMembership(false))
	if _, err := c.JoinAcked(testwait.Context(s.t), group); err != nil {
		s.t.Fatal(err)
	}
	return c
}

// next returns the next event of a client that has type E.
func next[E client.Event](t *testing.T, c *client.Conn) E {
	t.Helper()
	for ctx := testwait.Context(t); ; {
		ev, err := c.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if e, ok := ev.(E); ok {
			return e
		}
	}
}

func parse(t *testing.T, text string) *config.Config {
	t.Helper()
	c, err := config.Parse("test.conf", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

func dial(t *testing.T, addr string, opts ...client.Option) (*client.Conn, error) {
	t.Helper()
	ctx := testwait.Context(t)
	c, err := client.Dial(ctx, addr, opts...)
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func file(t *testing.T, text string) string {
	t.Helper()
	return testtext.TempFile(t, "file", text)
}

// TestMethodsEndToEnd: our client logs in at a real daemon by each method, or does not.
func TestMethodsEndToEnd(t *testing.T) {
	passwords := file(t, "alice:abJnggxhB/yWI\n")
	for _, row := range []struct {
		name, conf string
		opts       []client.Option
		tcp, unix  bool
	}{
		{"nothing configured", "", nil, true, true},
		{"NULL", "AllowedAuthMethods = NULL", []client.Option{client.WithAuth(client.AuthNull())}, true, true},
		{"IP chosen, from TCP only", "AllowedAuthMethods = IP AccessIPFile = " + file(t, "local\n"), []client.Option{client.WithAuth(client.AuthIP())}, true, false},
		{"IP required and not offered", "AllowedAuthMethods = NULL RequiredAuthMethods = IP AccessIPFile = " + file(t, "unix\n"), nil, false, true},
		{"right password", "AllowedAuthMethods = PWORD AccessPasswordFile = " + passwords, []client.Option{client.WithAuth(client.AuthPassword("alice", "password"))}, true, true},
		{"wrong password", "AllowedAuthMethods = PWORD AccessPasswordFile = " + passwords, []client.Option{client.WithAuth(client.AuthPassword("alice", "passwort"))}, false, false},
		{"unknown user", "AllowedAuthMethods = PWORD AccessPasswordFile = " + passwords, []client.Option{client.WithAuth(client.AuthPassword("bob", "password"))}, false, false},
		{"password and address", "AllowedAuthMethods = \"PWORD IP\" RequiredAuthMethods = \"PWORD IP\" AccessPasswordFile = " + passwords + " AccessIPFile = " + file(t, "local\n"),
			[]client.Option{client.WithAuth(client.AuthPassword("alice", "password"))}, true, false},
		{"password required, not sent", "AllowedAuthMethods = \"NULL PWORD\" RequiredAuthMethods = PWORD AccessPasswordFile = " + passwords, []client.Option{client.WithAuth(client.AuthNull())}, false, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := serve(t, host.LoopAuto, row.conf)
			for addr, want := range map[string]bool{s.tcp: row.tcp, "unix:" + s.unix: row.unix} {
				if strings.HasPrefix(addr, "unix:") && runtime.GOOS == "windows" {
					continue
				}
				if _, err := dial(t, addr, row.opts...); (err == nil) != want || err != nil && !errors.Is(err, client.ErrAuth) {
					t.Errorf("%s: %v", addr, err)
				}
			}
		})
	}
}

// TestLongPasswords: with a bcrypt hash, only the whole password logs in, in both protocols.
func TestLongPasswords(t *testing.T) {
	const hash = "$2b$05$abcdefghijklmnopqrstuuDk3grtahsgrDuEx7//9UhN5fy6aYzUW"
	long := strings.Repeat("u", 128)
	short, err := config.PasswordLine("short", "patroni-")
	if err != nil {
		t.Fatal(err)
	}
	passwords := file(t, "patroni:"+hash+"\n"+long+":"+hash+"\nold:abJnggxhB/yWI\n"+short+"\n")
	const methods = "AllowedAuthMethods = PWORD RequiredAuthMethods = PWORD "
	s := serve(t, host.LoopAuto, methods+"AccessPasswordFile = "+passwords)
	for _, row := range []struct {
		user, password string
		want           bool
	}{
		{"patroni", "patroni-Xk29fq71", true},
		{"patroni", "patroni-", false},
		{long, "patroni-Xk29fq71", true},
		{long[:31], "patroni-Xk29fq71", false},
		{"short", "patroni-", true},
		{"short", "patroni-Xk29fq71", false},
		{"old", "password", true},
		{"old", "password-and-more", true},
	} {
		for _, addr := range []string{s.tcp, "evensong://" + s.tcp} {
			_, err := dial(t, addr, client.WithAuth(client.AuthPassword(row.user, row.password)))
			if (err == nil) != row.want || err != nil && !errors.Is(err, client.ErrAuth) {
				t.Errorf("%s with %q at %s: %v", row.user, row.password, addr, err)
			}
		}
	}
}

// TestAssembleRefusesAccess: a daemon does not start if a configured file is missing.
func TestAssembleRefusesAccess(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "none")
	c := parse(t, "Spread_Segment unicast { a 127.0.0.1 }\nAllowedAuthMethods = IP\nAccessIPFile = "+missing)
	_, _, err := setup.Assemble(c, 0, slog.New(slog.DiscardHandler))
	if !errors.Is(err, host.ErrConfig) || !strings.Contains(err.Error(), "test.conf:3: error: authentication method IP: open") {
		t.Errorf("got %v", err)
	}
}

// TestRulesEndToEnd: our client gets refused messages back from a real daemon, and other clients never see them.
func TestRulesEndToEnd(t *testing.T) {
	s := serve(t, host.LoopAuto, fmt.Sprintf(`
AccessRules {
    deny  open       user=mallory
    allow all        uid=%d user=root
    deny  join       group=secret*
    deny  leave      group=prison
    deny  multicast  group=news
    deny  send       group="#bob#*"
}`, os.Getuid()))
	if _, err := dial(t, s.tcp, client.WithName("mallory")); !errors.Is(err, client.ErrAuth) {
		t.Errorf("open: %v", err)
	}
	alice := s.connect("", client.WithName("alice"))
	bob := s.connect("", client.WithName("bob"))
	ctx := testwait.Context(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// bob listens where alice may not speak.
	must(bob.Join(ctx, "news"))
	must(bob.Join(ctx, "open"))
	for range 2 {
		next[*client.View](t, bob)
	}
	must(alice.Join(ctx, "secrets"))
	must(alice.Join(ctx, "prison"))
	must(alice.Leave(ctx, "prison"))
	must(alice.Multicast(ctx, client.Agreed, 3, []byte("hush"), "open", "news"))
	must(alice.Multicast(ctx, client.Agreed, 4, []byte("psst"), "#bob#a"))
	must(alice.Multicast(ctx, client.Agreed, 5, []byte("hello"), "open"))
	want := []client.Rejected{
		{Request: client.RequestJoin, Groups: []string{"secrets"}},
		{Request: client.RequestLeave, Groups: []string{"prison"}},
		{Request: client.RequestMulticast, Groups: []string{"open", "news"}, Service: client.Agreed, Type: 3, Data: []byte("hush")},
		{Request: client.RequestMulticast, Groups: []string{"#bob#a"}, Service: client.Agreed, Type: 4, Data: []byte("psst")},
	}
	for _, w := range want {
		if r := next[*client.Rejected](t, alice); !reflect.DeepEqual(*r, w) {
			t.Errorf("got %+v, want %+v", *r, w)
		}
	}
	if m := next[*client.Message](t, bob); string(m.Data) != "hello" {
		t.Errorf("bob got %q", m.Data)
	}
	if runtime.GOOS == "linux" {
		root, err := dial(t, "unix:"+s.unix, client.WithName("root"))
		must(err)
		must(root.Multicast(ctx, client.Agreed, 6, []byte("all stand"), "news"))
		ev := next[client.Event](t, bob)
		if m, ok := ev.(*client.Message); !ok || string(m.Data) != "all stand" {
			t.Errorf("bob got %v", ev)
		}
	}
	status, err := s.operator.Status(ctx)
	must(err)
	if got, want := fmt.Sprint(status.Clients.RefusedRequests), "map[change:0 evict:0 join:1 leave:1 multicast:1 open:1 read:0 see:0 send:1]"; got != want {
		t.Errorf("refused %s, want %s", got, want)
	}
	for _, line := range []string{
		`"client refused by the access rules" request=open session=#mallory#a reason="test.conf:4: deny open user=mallory" peer=127.0.0.1`,
		`"request refused by the access rules" request=multicast session=#alice#a reason="test.conf:8: deny multicast group=news" group=news`,
	} {
		s.awaitLog(line)
	}
}
