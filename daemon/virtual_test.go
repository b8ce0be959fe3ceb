// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"net/netip"
	"slices"
	"testing"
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

// trio has the members a, b and c, for a test in synctest.Test. They have no sockets, so they use the portable loop.
type trio struct {
	t   *testing.T
	rig *testrig.Rig
}

func newTrio(t *testing.T) *trio { return &trio{t: t, rig: testrig.New(t)} }

var trioNames = []string{"a", "b", "c"}

func trioAddr(name string) netip.AddrPort {
	return netip.AddrPortFrom(loopback.Addr(), uint16(1+slices.Index(trioNames, name)))
}

func (c *trio) start(ctx context.Context, name string) *Daemon {
	return startOn(ctx, c.t, c.rig, Config{
		Name: name, Cluster: c.t.Name(), Voters: trioNames, Bind: trioAddr(name), MaxProcs: -1,
		Peers: []netip.AddrPort{trioAddr("a"), trioAddr("b"), trioAddr("c")},
	}, testrig.NewCluster)
}

// startAll starts a with the context, and the others with a context that never ends.
func (c *trio) startAll(ctx context.Context) (a, b *Daemon) {
	c.start(context.Background(), "c")
	return c.start(ctx, "a"), c.start(context.Background(), "b")
}

// pause cuts a member off for some time.
func (c *trio) pause(name string, d time.Duration) {
	h := c.rig.Host(trioAddr(name))
	h.SetPart(1)
	time.AfterFunc(d, func() { h.SetPart(0) })
}

// openAsSocket opens a space that the daemon does not track, like a space that connects through a socket.
func openAsSocket(ctx context.Context, d *Daemon) *replicated.Space {
	return must(replicated.Open(ctx, inproc.Address, "", replicated.WithClient(client.WithDialFunc(d.connect))))
}
