// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"net/netip"
	"time"

	"evensong/client"
	"evensong/internal/shared/inproc"
	"evensong/internal/testing/testrig"
	"evensong/replicated"
)

var loopback = netip.MustParseAddrPort("127.0.0.1:0")

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// defaultLease is the lease of locks with default timers.
const defaultLease = 3 * time.Second

var trioNames = []string{"a", "b", "c"}

// startInMemory starts one of the voters a, b and c of a new cluster, without a state directory.
func (s *service) startInMemory(ctx context.Context, name string) *Daemon {
	return startOn(ctx, s.t, s.rig, Config{
		Name: name, Cluster: s.t.Name(), Voters: trioNames, Bind: letterAddr(name[0]), MaxProcs: -1,
		Peers: []netip.AddrPort{letterAddr('a'), letterAddr('b'), letterAddr('c')},
	}, testrig.NewCluster)
}

// startTrio starts a with the context, and b and c with a context that never ends.
func (s *service) startTrio(ctx context.Context) (a, b *Daemon) {
	s.startInMemory(context.Background(), "c")
	return s.startInMemory(ctx, "a"), s.startInMemory(context.Background(), "b")
}

// pause cuts a member off for some time.
func (s *service) pause(name string, d time.Duration) {
	h := s.rig.Host(letterAddr(name[0]))
	h.SetPart(1)
	time.AfterFunc(d, func() { h.SetPart(0) })
}

// openAsSocket opens a space that the daemon does not track, like a space that connects through a socket.
func openAsSocket(ctx context.Context, d *Daemon) *replicated.Space {
	return must(replicated.Open(ctx, inproc.Address, "", replicated.WithClient(client.WithDialFunc(d.connect))))
}
