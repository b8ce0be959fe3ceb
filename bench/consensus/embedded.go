// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"evensong/daemon"
	"evensong/replicated"
)

var batchOptions = []replicated.Option{replicated.WithBatchedOperations()}

var rawCodec replicated.Raw

// openEmbedded starts a daemon in this process. Without a directory, the data is in memory.
func openEmbedded(ctx context.Context, dir string, me int, peers []string) (store, error) {
	cfg := daemon.Config{Cluster: peers[0], StateDir: dir, DataInMemory: dir == ""}
	for i, peer := range peers {
		cfg.Voters = append(cfg.Voters, fmt.Sprint("d", i+1))
		cfg.Peers = append(cfg.Peers, netip.MustParseAddrPort(peer))
	}
	cfg.Name = cfg.Voters[me]
	cfg.Bind = cfg.Peers[me]
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return openEvensong(ctx, d.Open, d.Dial)
}

func (s *song) stand(ctx context.Context, option string, report func(leads bool)) error {
	options := map[string][]replicated.Option{
		"lease": {replicated.WithLease(time.Second)},
		"exit":  {replicated.WithReleaseOnExit()},
	}
	space, err := s.open(ctx, "elections", options[option]...)
	if err != nil {
		return err
	}
	go func() {
		_ = space.Lead(ctx, option, func(ctx context.Context, _ replicated.Token) error { // a failure leaves no leader
			report(true)
			<-ctx.Done()
			report(false)
			return nil
		})
	}()
	return nil
}
