// SPDX-License-Identifier: Apache-2.0

package user

import (
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/testing/testdaemon"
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
		got, _, _ := strings.Cut(cli.Explain(row.err, cli.Options{}).Error(), "\n")
		if got != row.want {
			t.Errorf("got  %s\nwant %s", got, row.want)
		}
		if loud := cli.Explain(row.err, cli.Options{Verbose: true}).Error(); !strings.HasPrefix(loud, row.err.Error()) {
			t.Errorf("with -v: %s", loud)
		}
	}
}

// TestGroupsAsClient: any client may request the groups, and gets those that the rules permit it to see.
func TestGroupsAsClient(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{AccessRules: "deny see group=secret"})
	o := cli.Options{Address: d.ListenAddrs()[0].String(), Name: "x"}
	conn, err := cli.Dial(t.Context(), o)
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
		{"secret", false, "the access rules do not permit this", cli.ExitRefused},
	} {
		var b strings.Builder
		err := Groups(t.Context(), o, row.group, row.json, &b)
		code := 0
		if err != nil {
			code = 1
			b.WriteString(err.Error())
		}
		if e, ok := errors.AsType[*cli.ExitError](err); ok {
			code = e.Code
		}
		if code != row.code || !strings.Contains(b.String(), row.want) || strings.Contains(b.String(), "secret ") {
			t.Errorf("group %q: %d %s", row.group, code, b.String())
		}
	}
}
