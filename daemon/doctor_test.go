// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"evensong/internal/cli/doctor"
	"evensong/internal/cli/monitor"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// The ring runs over UDP, so only a transfer would notice that the TCP port of c is closed.
func TestDoctorTestsPortOfTransfers(t *testing.T) {
	ctx, dir := testwait.Context(t), testcluster.ShortDir(t)
	peers := []netip.AddrPort{testport.Addr(t), testport.Addr(t), testport.Addr(t)}
	var last *Daemon
	var opening sync.WaitGroup
	for i, name := range trioNames {
		cfg := Config{
			Name: name, Cluster: t.Name(), Bind: peers[i], Peers: peers, Voters: trioNames, Transport: "udp",
			StateDir: t.TempDir(), AdminSocket: true, RuntimeDir: dir, Logger: slog.New(slog.DiscardHandler),
		}
		d := startOnSockets(t.Context(), t, cfg)
		last = d
		disk := replicated.DiskConfig{Name: name, Members: trioNames, Streams: must(d.Streams("db")), Dir: t.TempDir()}
		opening.Go(func() {
			check(d.host.Control().AwaitUpdates(ctx))
			must(replicated.OpenDiskMachine(ctx, must(d.Open(ctx, "main")), "db", &markStore{}, disk))
		})
	}
	opening.Wait()
	var found []doctor.Daemon
	report := func() string {
		var out strings.Builder
		found = must(doctor.Running(t.Context(), monitor.Reach{Dir: dir}))
		_ = doctor.Write(&out, found, doctor.Text) // a busy machine can cause other findings
		return out.String()
	}
	if text := report(); strings.Contains(text, "cannot copy") {
		t.Errorf("with open ports:\n%s", text)
	}
	isUntested := func(d doctor.Daemon) bool {
		return len(d.Paths) != 2 || d.Paths[0].Transfers == nil || d.Paths[1].Transfers == nil
	}
	if slices.ContainsFunc(found, isUntested) {
		t.Errorf("not all ports are tested: %+v", found)
	}
	last.host.Port().Close() // this also fails the dials of c
	text := report()
	isNamed := strings.Contains(text, "c: the stores of disk machines at a, b cannot copy")
	if !isNamed || !strings.Contains(text, "ufw allow proto tcp") {
		t.Errorf("with a closed port:\n%s", text)
	}
}
