// SPDX-License-Identifier: Apache-2.0

package daemon_test

import (
	"context"
	"fmt"
	"log"
	"net/netip"
	"os"
	"time"

	"evensong/client"
	"evensong/daemon"
)

// A member that keeps a counter on disk. This cluster has only one. For more, list all names in Voters and the hosts in
// PeerHosts, set ClusterKey, and leave Bind out.
func Example() {
	ctx := context.Background()
	dir, _ := os.MkdirTemp("", "shop")
	defer os.RemoveAll(dir)

	d, err := daemon.Start(ctx, daemon.Config{
		Name: "a", Voters: []string{"a"}, StateDir: dir, Bind: netip.MustParseAddrPort("127.0.0.1:0"),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer d.Close()
	s, err := d.Open(ctx, "shop")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(s.Counter("visits").Add(ctx, 1))
	// Output: 1 <nil>
}

// Send a message to a group, without a socket.
func ExampleDaemon_Dial() {
	ctx := context.Background()
	d, err := daemon.Start(ctx, daemon.Config{Name: "here", Bind: netip.MustParseAddrPort("127.0.0.1:0")})
	if err != nil {
		log.Fatal(err)
	}
	defer d.Close()

	c, err := d.Dial(ctx, client.WithName("alice"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	c.Join(ctx, "chat")
	c.Send(ctx, "chat", []byte("hello"))
	for ev, err := range c.Events(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if m, ok := ev.(*client.Message); ok {
			fmt.Printf("%s: %s\n", m.Sender, m.Data)
			return
		}
	}
	// Output: #alice#here: hello
}

// Connect two daemons. The second one needs the address of the first.
func ExampleStart() {
	ctx := context.Background()
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	a, err := daemon.Start(ctx, daemon.Config{Name: "a", Cluster: "pair", Bind: loopback})
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()
	b, err := daemon.Start(ctx, daemon.Config{Name: "b", Cluster: "pair", Bind: loopback, Peers: []netip.AddrPort{a.Addr()}})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	for {
		members, err := a.Members(ctx)
		if err != nil {
			log.Fatal(err)
		}
		if len(members) == 2 {
			fmt.Println("connected")
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	// Output: connected
}

// Run the daemon that a configuration file describes.
func ExampleLoad() {
	ctx := context.Background()
	cfg, err := daemon.Load("testdata/spread.conf")
	if err != nil {
		log.Fatal(err)
	}
	cfg.Bind = netip.MustParseAddrPort("127.0.0.1:0") // for this example: any free port
	cfg.Listen = []netip.AddrPort{cfg.Bind}
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer d.Close()
	fmt.Println(d.Name())
	// Output: here
}
