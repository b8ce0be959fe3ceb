// SPDX-License-Identifier: Apache-2.0

// Sessions measures what many clients cost one daemon, and what badly behaved clients cost the others. The daemon is a
// process. All clients are connections of this program. It speaks the client protocol without package client, so that
// its own share of the machine stays small.
//
//	go run -C bench ./sessions                      # everything, about six minutes
//	go run -C bench ./sessions -part idle           # memory for each idle client, joins of a large group
//	go run -C bench ./sessions -part slow -pairs 3  # one slow reader among many
//	go run -C bench ./sessions -part fair           # clients that flood, that do not read, that open and close
//
// Part idle: -clients connections, each in one of -groups groups. The growth of the daemon's resident memory is divided
// by the clients. Then -members clients join one group, one by one, or all at once with -storm. At last another client
// joins and leaves -joins times. Its time counts until it has its view, and until all members have it.
//
// Part slow: a sender and -readers readers of one group. In one run of each pair, a reader stops reading. The rate of
// the other readers counts until the daemon closes the slow session, at most for -time. Each run has a new daemon.
//
// Part fair: a sender and a reader at a fixed rate: alone, beside a badly behaved client of the same daemon, and beside
// one of another daemon on this machine. The last one shows what the load alone does to this machine (GRP-17).
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"evensong/bench/run"
)

type options struct {
	parts   []string
	clients int
	groups  int
	members int
	storm   bool
	joins   int
	readers int
	bytes   int
	window  int
	pairs   int
	load    time.Duration
	pace    int
	tcp     bool
	serve   string
}

func main() {
	run.Main("sessions", &options{}, map[string]run.Role{"ill": {Args: 3, Run: misbehave}})
}

func (o *options) Flags(f *flag.FlagSet) {
	run.List(f, &o.parts, "part", "idle,slow,fair", "`PARTS` to measure", run.OneOf("idle", "slow", "fair"))
	f.IntVar(&o.clients, "clients", 5000, "idle: number of `CLIENTS`")
	f.IntVar(&o.groups, "groups", 1000, "idle: number of `GROUPS`. Each client is in one of them")
	f.IntVar(&o.members, "members", 1000, "idle: `MEMBERS` of the large group, at most as many as clients")
	f.BoolVar(&o.storm, "storm", false, "idle: the members of the large group join all at once")
	f.IntVar(&o.joins, "joins", 20, "idle: the last member joins `N` times")
	f.IntVar(&o.readers, "readers", 50, "slow: `READERS` of the group")
	f.IntVar(&o.bytes, "bytes", 1000, "slow: payload `BYTES`")
	f.IntVar(&o.window, "window", 500, "slow: the sender is at most this number of `MESSAGES` ahead of a reader that reads")
	f.IntVar(&o.pairs, "pairs", 9, "slow, fair: `PAIRS` of runs")
	f.DurationVar(&o.load, "time", 6*time.Second, "slow, fair: longest `TIME` of a run")
	f.IntVar(&o.pace, "pace", 1000, "fair: `MESSAGES` per second of the sender")
	f.BoolVar(&o.tcp, "tcp", false, "clients use TCP instead of a Unix socket")
	f.StringVar(&o.serve, "serve", "", "additional `FLAGS` of the daemon, separated by blanks")
}

func (o *options) Check() error {
	switch {
	case o.clients < 1 || o.groups < 1 || o.joins < 1 || o.readers < 2 || o.pairs < 1 || o.pace < 1 || o.window < 1 || o.load <= 0:
		return errors.New("numbers and times must be positive, and there must be two readers")
	case o.members < 2 || o.members > o.clients:
		return fmt.Errorf("-members %d: want 2 to the number of clients, %d", o.members, o.clients)
	case o.bytes < leastBytes || o.bytes > 100_000:
		return fmt.Errorf("-bytes %d: want %d to 100000", o.bytes, leastBytes)
	}
	return nil
}

// bench is one run of this program.
type bench struct {
	*options
	*run.Bench
	r run.Figures
}

func (o *options) Measure(ctx context.Context, rb *run.Bench) (run.Result, error) {
	b := &bench{options: o, Bench: rb, r: run.Figures{Origin: rb.Origin}}
	for _, part := range o.parts {
		measure := map[string]func(context.Context) error{"idle": b.idle, "slow": b.slow, "fair": b.fair}[part]
		if err := measure(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", part, err)
		}
	}
	return &b.r, nil
}

// daemon is the process that is measured. Clients dial network and address.
type daemon struct {
	*run.Daemon
	network, address string
}

func (b *bench) startDaemon(ctx context.Context) (*daemon, error) {
	ring, err := b.Ring(ctx, 1, func(d *run.Daemon) { d.Args = append(d.Args, strings.Fields(b.serve)...) })
	switch {
	case err != nil:
		return nil, err
	case b.tcp:
		return &daemon{ring[0], "tcp", ring[0].TCP}, nil
	}
	return &daemon{ring[0], "unix", ring[0].Unix}, nil
}

// percent is [run.Ratios] in percent.
func percent(of, to []float64) []float64 {
	list := run.Ratios(of, to)
	for i := range list {
		list[i] *= 100
	}
	return list
}
