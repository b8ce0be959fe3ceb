// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testport"
)

// Cluster starts n daemons that know each other and waits until they are one configuration. It returns their addresses
// for clients.
func Cluster(t testing.TB, n int) ([]*daemon.Daemon, []string) {
	t.Helper()
	var peers []netip.AddrPort
	var ds []*daemon.Daemon
	var addrs, names []string
	for i := range n {
		names = append(names, fmt.Sprintf("d%d", i))
		peers = append(peers, testport.Addr(t))
	}
	for i := range n {
		// A busy machine must not look like a broken ring. The lease of sessions grows with the timeout: it is
		// 11 s, and the Python tests wait at most 20 s.
		d, err := daemon.Start(setup.WithNewCluster(t.Context()), daemon.Config{
			Name: names[i], Voters: names, Cluster: t.Name(), Bind: peers[i], Peers: peers,
			TokenTimeout: 2 * time.Second, Listen: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { d.Close() })
		ds = append(ds, d)
		addrs = append(addrs, d.ListenAddrs()[0].String())
	}
	for _, d := range ds {
		wait(t, fmt.Sprintf("%d daemons in one configuration", n), func() bool {
			names, err := d.Members(t.Context())
			return err == nil && len(names) == n
		})
	}
	return ds, addrs
}

func wait(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("waited in vain for ", what)
		}
	}
}
