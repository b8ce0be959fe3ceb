// SPDX-License-Identifier: Apache-2.0

package daemon_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"evensong/daemon"
	"evensong/replicated"
)

// Start this program on the hosts db1, db2 and db3. Each member takes its name from its host.
func Example_threeHosts() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	key := os.Getenv("CLUSTER_KEY")
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}

	hosts := []string{"db1", "db2", "db3"}
	cfg := daemon.Config{Cluster: "shop", Voters: hosts, PeerHosts: hosts, StateDir: "state", ClusterKey: key}
	d, err := daemon.Start(ctx, cfg)
	check(err)
	defer d.Close()
	s, err := d.Open(ctx, "shop", replicated.WithLatest())
	check(err)
	prices, err := replicated.OpenMap[int](ctx, s, "prices")
	check(err)
	check(prices.Put(ctx, "tea", 3))    // at any member
	fmt.Println(prices.Get(ctx, "tea")) // the newest value, from local memory
	<-ctx.Done()                        // the other members need this one for their quorum
}
