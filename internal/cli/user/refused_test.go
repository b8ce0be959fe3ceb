// SPDX-License-Identifier: Apache-2.0

package user

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// TestRefusedByADaemon: in a pipe refusals are errors in both client protocols and with view synchrony, also if the
// policy refuses the session's farewell to itself.
func TestRefusedByADaemon(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{
		AccessRules: "deny join group=secret*\ndeny send user=mute group=\"#mute#*\"\n",
	})
	ctx := testwait.Context(t)
	for _, prefix := range []string{"", "evensong://"} {
		for _, name := range []string{"alice", "mute"} {
			for what, run := range map[string]func(o cli.Options, in string, out, errOut *bytes.Buffer) error{
				"plain": func(o cli.Options, in string, out, errOut *bytes.Buffer) error {
					return Main(ctx, o, strings.NewReader(in), out, errOut)
				},
				"flush": func(o cli.Options, in string, out, errOut *bytes.Buffer) error {
					return FlushMain(ctx, o, true, strings.NewReader(in), out, errOut)
				},
			} {
				var out, errOut bytes.Buffer
				o := cli.Options{Address: prefix + d.ListenAddrs()[0].String(), Name: name}
				err := run(o, "j secrets\nq\n", &out, &errOut)
				if exit, ok := errors.AsType[*cli.ExitError](err); !ok || exit.Code != cli.ExitRefused {
					t.Errorf("%q, %s, %s: %v", prefix, name, what, err)
				}
				if errOut.String() != "refused by the daemon's access rules: join to secrets\n" || !strings.HasSuffix(out.String(), "\nbye\n") {
					t.Errorf("%q, %s, %s: printed %q and %q", prefix, name, what, out.String(), errOut.String())
				}
				// With view synchrony the view comes later than the order of the join.
				if err := run(cli.Options{Address: o.Address}, "j open\nq\n", &out, &errOut); err != nil || what == "plain" && !strings.Contains(out.String(), "view of open: you joined") {
					t.Errorf("%q, %s: %v, printed %q", prefix, what, err, out.String())
				}
			}
		}
	}
}

// TestAnotherDaemon: in the Evensong protocol a subscription to everything reports daemons that come and go, and
// continues.
func TestAnotherDaemon(t *testing.T) {
	other := testport.Addr(t)
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	start := func(name string, bind netip.AddrPort, peers ...netip.AddrPort) *daemon.Daemon {
		return testdaemon.OnSockets(t).WithDefaultTimers().Start(daemon.Config{Name: name, Bind: bind, Peers: peers})
	}
	d := start("d", loopback, other)
	ctx, cancel := context.WithCancel(testwait.Context(t))
	defer cancel()
	out := new(watchedBuffer)
	done := make(chan error, 1)
	o := cli.Options{Address: "evensong://" + d.ListenAddrs()[0].String(), Name: "me"}
	s := Subscription{Options: o, Groups: []string{"g"}, Format: Text, Views: true}
	go func() { done <- Subscribe(ctx, s, out) }()
	out.waitFor(t, "you joined")
	e := start("e", other, d.Addr())
	out.waitFor(t, "daemon e is available if this one stops")
	out.Take()
	_ = e.Close()
	out.waitFor(t, "no other daemon is available if this one stops")
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
