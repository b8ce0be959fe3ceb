// SPDX-License-Identifier: Apache-2.0

// Command lone runs one daemon until its standard input ends, and prints its address. TestMixed builds it with the
// source of a release.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/netip"
	"os"

	"evensong/daemon"
)

func main() {
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	d, err := daemon.Start(context.Background(), daemon.Config{
		Name: "a", Voters: []string{"a"}, Bind: loopback, Listen: []netip.AddrPort{loopback},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer d.Close()
	fmt.Println(d.ListenAddrs()[0])
	_, _ = io.Copy(io.Discard, os.Stdin)
}
