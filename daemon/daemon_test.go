// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evensong/client"
	"evensong/internal/testing/testwait"
)

func TestMain(m *testing.M) {
	if os.Getenv(memberVariable) != "" {
		serveMember()
		return
	}
	goleak.VerifyTestMain(m)
}

// cluster starts n daemons on loopback that know each other. file has the cluster's key, or is empty.
func cluster(t *testing.T, n int, file string) (ds []*Daemon) {
	t.Helper()
	for _, cfg := range members(t, n, func(c *Config) { c.Voters, c.Listen = nil, []netip.AddrPort{loopback} }) {
		cfg.Cluster, cfg.ClusterKeyFile = t.Name(), file
		cfg.StateDir = filepath.Join(t.TempDir(), "state")
		ds = append(ds, startOnSockets(t.Context(), t, cfg))
	}
	return ds
}

func waitMembers(t *testing.T, d *Daemon, want ...string) {
	t.Helper()
	testwait.Until(t, func() bool {
		got, err := d.Members(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		return slices.Equal(got, want)
	}, d.Name(), " has members ", want)
}

func TestClusterInOneProcess(t *testing.T) { serveClients(t, cluster(t, 3, "")) }

// TestSealedClusterInOneProcess: the same, with encryption. A daemon without the key is not a member.
func TestSealedClusterInOneProcess(t *testing.T) {
	ds := cluster(t, 3, write(t, strings.Repeat("01", 31)+"02\n"))
	d := startWithDefaultTimers(t.Context(), t, Config{
		Name: "d9", Cluster: t.Name(), Bind: loopback, Peers: []netip.AddrPort{ds[1].Addr()},
	})
	serveClients(t, ds)
	waitMembers(t, d, "d9")
}

func serveClients(t *testing.T, ds []*Daemon) {
	t.Helper()
	for _, d := range ds {
		waitMembers(t, d, "d0", "d1", "d2")
	}
	ctx := testwait.Context(t)
	var cs []*client.Conn
	for i, d := range ds {
		c, err := client.Dial(ctx, d.ListenAddrs()[0].String(), client.WithName(fmt.Sprintf("c%d", i)))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.Join(ctx, "g"); err != nil {
			t.Fatal(err)
		}
		cs = append(cs, c)
	}
	next := func(c *client.Conn, want func(client.Event) bool) {
		t.Helper()
		for ev, err := range c.Events(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			if want(ev) {
				return
			}
		}
	}
	for _, c := range cs {
		next(c, func(ev client.Event) bool { v, ok := ev.(*client.View); return ok && len(v.Members) == 3 })
	}
	const each = 50
	for i := range each {
		for _, c := range cs {
			if err := c.Multicast(ctx, client.Safe, int16(i), []byte(c.PrivateGroup()), "g"); err != nil {
				t.Fatal(err)
			}
		}
	}
	var orders [3][]string
	for i, c := range cs {
		next(c, func(ev client.Event) bool {
			if m, ok := ev.(*client.Message); ok {
				orders[i] = append(orders[i], fmt.Sprint(m.Sender, m.Type))
			}
			return len(orders[i]) == 3*each
		})
	}
	if !slices.Equal(orders[0], orders[1]) || !slices.Equal(orders[0], orders[2]) {
		t.Error("the clients got the messages in different orders")
	}
	if err := ds[0].Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	next(cs[1], func(ev client.Event) bool {
		v, ok := ev.(*client.View)
		return ok && len(v.Members) == 2 && v.Cause == client.CausedByNetwork
	})
	waitMembers(t, ds[1], "d1", "d2")
}

// Noise from strangers, on either port, does no harm.
func TestGarbage(t *testing.T) {
	d := cluster(t, 1, "")[0]
	waitMembers(t, d, "d0")
	r := rand.New(rand.NewPCG(1, 2))
	noise := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		return b
	}
	u, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(d.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer u.Close()
	for i := range 200 {
		u.Write(noise(i * 7))
		u.Write(append([]byte{'E', 'V', 1, byte(i % 8)}, noise(i)...))
		c, err := net.Dial("tcp", d.ListenAddrs()[0].String())
		if err != nil {
			t.Fatal(err)
		}
		c.Write(noise(i))
		c.Close()
	}
	ctx := testwait.Context(t)
	c, err := client.Dial(ctx, d.ListenAddrs()[0].String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Join(ctx, "g"); err != nil {
		t.Fatal(err)
	}
	for ev, err := range c.Events(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := ev.(*client.View); ok {
			break
		}
	}
	if err := d.Err(); err != nil {
		t.Error(err)
	}
}

func TestEndOfContext(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	d := startOnSockets(ctx, t, Config{Name: "x", Bind: loopback})
	cancel()
	select {
	case <-d.Done():
	case <-testwait.Context(t).Done():
		t.Fatal("still running")
	}
	if err := errors.Join(d.Err(), d.Close()); err != nil {
		t.Error(err)
	}
	if _, err := Start(ctx, Config{}); !errors.Is(err, context.Canceled) {
		t.Errorf("start after the end: %v", err)
	}
	if _, err := d.Members(context.Background()); err == nil {
		t.Error("members of a daemon that ended")
	}
}

// A peer can be given by the name of its host.
func TestPeerHosts(t *testing.T) {
	a := startWithDefaultTimers(t.Context(), t, Config{Name: "a", Bind: loopback})
	startWithDefaultTimers(t.Context(), t, Config{
		Name: "b", Bind: loopback, PeerHosts: []string{fmt.Sprintf("localhost:%d", a.Addr().Port())},
	})
	waitMembers(t, a, "a", "b")
}

func TestStartErrors(t *testing.T) {
	d := startOnSockets(t.Context(), t, Config{Name: "x", Bind: loopback})
	for _, tc := range []struct {
		cfg  Config
		want error
	}{
		{Config{Name: "y", Bind: d.Addr()}, ErrBind},
		{Config{Name: "no blanks", Bind: loopback}, ErrConfig},
		{Config{Name: "y", Bind: loopback, ClusterKeyFile: filepath.Join(t.TempDir(), "none")}, ErrConfig},
		{Config{Name: "y", Bind: loopback, TokenTimeout: time.Millisecond}, ErrConfig},
		{Config{Name: "y", Bind: loopback, MaxSessions: -1}, ErrConfig},
		{Config{Name: "y", Bind: loopback, PeerHosts: []string{"0.0.0.0:4803"}}, ErrConfig},
	} {
		if _, err := Start(t.Context(), tc.cfg); !errors.Is(err, tc.want) {
			t.Errorf("%+v: %v, want %v", tc.cfg, err, tc.want)
		}
	}
}
