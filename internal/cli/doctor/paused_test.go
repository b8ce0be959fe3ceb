// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin"
	"evensong/internal/cli/monitor"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
)

// The sockets of a are those of a stopped process: the kernel accepts connections, and nothing answers.
func TestPausedDaemon(t *testing.T) {
	t.Parallel()
	s, dir := newSite(t, "a", "b", "c"), testcluster.ShortDir(t)
	socket := admin.SocketPath(dir, "a", s.addrs["a"].Port())
	s.listenUDP("a")
	for network, address := range map[string]string{"tcp": s.addrs["a"].String(), "unix": socket} {
		l, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
	}
	for _, name := range []string{"b", "c"} {
		c := s.config("")
		c.Local.Listen, c.Local.RuntimeDir = []string{s.addrs[name].String()}, dir
		self := c.Index(name)
		testrig.OnSockets(t).Serve(c, self, nil, func(hc *setup.Config) { hc.Admin.UseDefaultSocket(&c, self) })
	}
	reach := monitor.Reach{Dir: dir, Timeout: 5 * time.Second}
	refusal := make(chan error, 1)
	go func() {
		_, err := reach.One(t.Context(), true)
		refusal <- err
	}()
	var found []Daemon
	testwait.Until(t, func() bool { // on a busy machine, a measurement can miss its deadline
		var err error
		if found, err = Running(t.Context(), reach); err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(found, func(d Daemon) bool { return d.Name == "b" && d.Error == "" })
	}, "the paths of b")
	var out strings.Builder
	if Write(&out, found, Text) == nil || !strings.Contains(out.String(), "a: does not answer at "+socket) {
		t.Errorf("the report does not fail because of a:\n%s", &out)
	}
	for _, d := range found {
		if d.Name == "b" {
			d.status.Host.Starved = false // a busy machine must not change the advice
			expect(t, []Daemon{d}, map[string]string{"a": "failure|paused or hangs|resume or restart it"})
		}
	}
	if err := <-refusal; err == nil || !strings.Contains(err.Error(), "no answer from a at "+socket) {
		t.Errorf("other commands do not name a: %v", err)
	}
}
