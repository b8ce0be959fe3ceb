// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"strconv"

	"evensong/bench/run"
)

// cluster is the daemons of one measurement, and the programs that use them.
type cluster struct {
	*bench
	*run.Cluster
}

// startCluster starts n daemons that all vote. edit may change their commands.
func (b *bench) startCluster(ctx context.Context, n int, edit func(d *run.Daemon)) (*cluster, error) {
	c, err := b.NewCluster()
	if err == nil {
		err = c.StartVoters(ctx, n, b.o.durability, edit)
	}
	if err != nil {
		defer c.Stop()
		return nil, c.Explain(err)
	}
	return &cluster{b, c}, nil
}

// on returns a part that measures on a new cluster of n daemons.
func (b *bench) on(n int, measure func(context.Context, *cluster) error) func(context.Context) error {
	return func(ctx context.Context) error {
		c, err := b.startCluster(ctx, n, nil)
		if err != nil {
			return err
		}
		defer c.Stop()
		return c.Explain(measure(ctx, c))
	}
}

// startPrograms starts a program at each daemon, in a role with the arguments ADDRESS ME PROGRAMS. It returns them when
// all are ready.
func (c *cluster) startPrograms(ctx context.Context, role string) ([]*run.Child, error) {
	first := len(c.Programs)
	for i, d := range c.Daemons {
		addresses := "unix:" + d.Unix
		if role != "member" { // replicated data moves to another daemon when its own one fails
			for j := 1; j < len(c.Daemons); j++ {
				addresses += ",unix:" + c.Daemons[(i+j)%len(c.Daemons)].Unix
			}
		}
		if _, err := c.StartProgram(role, run.Self(), role, addresses, strconv.Itoa(i), strconv.Itoa(len(c.Daemons))); err != nil {
			return nil, err
		}
	}
	started := c.Programs[first:]
	_, err := run.Ask(ctx, started, "")
	return started, err
}
