// SPDX-License-Identifier: Apache-2.0

package user

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"evensong/client"
	"evensong/daemon"
)

// TestPlainErrors: a command reports an error once, with advice. Codes and causes need -v.
func TestPlainErrors(t *testing.T) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	for _, row := range []struct {
		err  error
		want string // first line
	}{
		{&client.Error{Op: `join "#x"`, Code: client.ErrIllegalGroup, Detail: "a # is for private groups"}, `join "#x": a # is for private groups`},
		{&client.Error{Op: `join "a b"`, Code: client.ErrIllegalGroup}, `join "a b": invalid group name, or not a group of this session`},
		{&client.Error{Op: "dial x:1", Code: client.ErrCouldNotConnect, Detail: "start a daemon at this address, or choose another address", Err: refused}, "dial x:1: no daemon answers at this address: connection refused"},
		{&client.Error{Op: "dial x:1", Code: client.ErrIllegalAddress, Err: &net.DNSError{Err: "no such host", Name: "x"}}, "dial x:1: no such host"},
		{&client.Error{Op: "dial 4803", Code: client.ErrIllegalName, Detail: `"much too long" has 13 bytes, 10 are possible`}, `dial 4803: the name "much too long" has 13 bytes, 10 are possible`},
		{errors.New("something else"), "something else"},
	} {
		got, _, _ := strings.Cut(Explain(row.err, Options{}).Error(), "\n")
		if got != row.want {
			t.Errorf("got  %s\nwant %s", got, row.want)
		}
		if loud := Explain(row.err, Options{Verbose: true}).Error(); !strings.HasPrefix(loud, row.err.Error()) {
			t.Errorf("with -v: %s", loud)
		}
	}
}

// TestAddresses: a host needs no port, and a port no host. Commas separate several addresses. Here, only port 4803 has
// a Unix socket.
func TestAddresses(t *testing.T) {
	for text, want := range map[string][]string{
		"":                            {"4803"},
		"4804":                        {"localhost:4804"},
		"04804, 04803":                {"localhost:4804", "04803"},
		"evensong://4804":             {"evensong://localhost:4804"},
		"evensongs://4804":            {"evensongs://4804"},
		"0":                           {"0"},
		"db1":                         {"db1:4803"},
		"localhost":                   {"localhost:4803"},
		"10.0.0.1":                    {"10.0.0.1:4803"},
		"::1":                         {"[::1]:4803"},
		"[::1]":                       {"[::1]:4803"},
		"[::1]:5":                     {"[::1]:5"},
		"db1:5":                       {"db1:5"},
		"5@db1":                       {"5@db1"},
		"unix:/tmp/4803":              {"unix:/tmp/4803"},
		"/tmp/4803":                   {"/tmp/4803"},
		"evensong://db1":              {"evensong://db1:4803"},
		"evensong://db1/":             {"evensong://db1:4803"},
		"evensongs://db1":             {"evensongs://db1:4803"},
		"evensong://4803":             {"evensong://4803"},
		"evensong://unix:/tmp/4803":   {"evensong://unix:/tmp/4803"},
		"a, b:5,evensong://[fd00::1]": {"a:4803", "b:5", "evensong://[fd00::1]:4803"},
		"ftp://x":                     {"ftp://x"},
	} {
		if got := addresses(text, func(port string) bool { return port == "4803" }); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

// TestSeveralAddresses: the first daemon that accepts the session is used. If none does, the error names each. If a
// daemon needs no password, the error says so.
func TestSeveralAddresses(t *testing.T) {
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	d, err := daemon.Start(t.Context(), daemon.Config{Name: "d", Cluster: t.Name(), Bind: loopback, Listen: []netip.AddrPort{loopback}})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	there, none := d.ListenAddrs()[0].String(), "unix:"+t.TempDir()+"/none"
	o := Options{Address: none + "," + there}
	conn, err := dial(t.Context(), &o)
	if err != nil || o.Address != there {
		t.Fatalf("%v, at %s", err, o.Address)
	}
	conn.Close()
	o = Options{Address: none + "," + none + "2"}
	if _, err := Dial(t.Context(), o); err == nil || strings.Count(Explain(err, o).Error(), "no daemon answers at this address") != 2 {
		t.Errorf("%v", err)
	}
	for _, scheme := range []string{"", "evensong://"} {
		o = Options{Address: scheme + there, Login: "me", Password: "pw"}
		if _, err := Dial(t.Context(), o); err == nil || !strings.HasSuffix(Explain(err, o).Error(), "this daemon accepts clients without a password: omit -n and -p") {
			t.Errorf("%v", err)
		}
	}
}

// TestGroupsAsClient: any client may request the groups, and gets those that the rules permit it to see.
func TestGroupsAsClient(t *testing.T) {
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	d, err := daemon.Start(t.Context(), daemon.Config{Name: "d", Cluster: t.Name(), Bind: loopback, Listen: []netip.AddrPort{loopback}, AccessRules: "deny see group=secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	o := Options{Address: d.ListenAddrs()[0].String(), Name: "x"}
	conn, err := Dial(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, g := range []string{"secret", "tea"} {
		if err := conn.Join(t.Context(), g); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Next(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	o.Name = ""
	for _, row := range []struct {
		group string
		json  bool
		want  string // or part of the error
		code  int
	}{
		{"", false, "GROUP  MEMBERS\ntea    1\n", 0},
		{"", true, `"name": "tea"`, 0},
		{"tea", false, "  #x#d\n", 0},
		{"none", false, `there is no group "none"`, 1},
		{"secret", false, "the access rules do not permit this", ExitRefused},
	} {
		var b strings.Builder
		err := Groups(t.Context(), o, row.group, row.json, &b)
		code := 0
		if err != nil {
			code = 1
			b.WriteString(err.Error())
		}
		if e, ok := errors.AsType[*ExitError](err); ok {
			code = e.Code
		}
		if code != row.code || !strings.Contains(b.String(), row.want) || strings.Contains(b.String(), "secret ") {
			t.Errorf("group %q: %d %s", row.group, code, b.String())
		}
	}
}

// FuzzAddresses: there is always an address, and none that was complete is changed.
func FuzzAddresses(f *testing.F) {
	for _, text := range []string{"", "a,b:1", "[::1]", "evensong://", "evensong://[", ",,", "::1%eth0", "4803@x"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		hasSocket := func(port string) bool { return port == "4803" }
		list := addresses(text, hasSocket)
		if len(list) == 0 {
			t.Fatalf("no address in %q", text)
		}
		for _, a := range list {
			if again := complete(a, hasSocket); again != a {
				t.Errorf("%q: %q becomes %q", text, a, again)
			}
		}
	})
}
