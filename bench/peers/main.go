// SPDX-License-Identifier: Apache-2.0

// Peers measures group messages on one Linux machine, as root. It compares Evensong with corosync's closed process
// groups, or with itself. The two systems alternate in the same run, so their ratio does not depend on the state of the
// machine.
//
//	apt-get install corosync libcpg-dev gcc iproute2
//	go run -C bench ./peers -against corosync              # the best of a sweep over its settings
//	go run -C bench ./peers -against corosync-udpu
//	go run -C bench ./peers -against evensong+binary=OLD   # two versions
//
// Each node is a network namespace. Cables connect the nodes to one bridge, which carries multicast. Each system has a
// network of its own, and both systems of a pair run all the time, one of them idle. Each node has a daemon and a
// member: a process that sends to all members, itself included, and counts what it receives. Members of Evensong are
// this program, with the Go client. Members of corosync are in the folder c. They do the same.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"evensong/bench/run"
)

type options struct {
	what    []system
	against []system
	nodes   int
	bytes   []int
	pairs   int
	time    time.Duration
	sweeps  time.Duration
}

const (
	window = 200                    // own messages that a member has in flight under load
	warm   = 300 * time.Millisecond // before each run counts
	lead   = 2 << 20                // bytes that a member may be ahead of the slowest receiver
)

// sweepSettings are the settings of totem that a sweep tries with each transport. The first are corosync's defaults.
var sweepSettings = [][]string{
	nil,
	{"window_size=100", "max_messages=50"},
	{"window_size=300", "max_messages=100"},
	{"window_size=300", "max_messages=100", "netmtu=8000"},
}

func main() {
	run.Main("peers", &options{}, map[string]run.Role{"member": run.EvensongMember})
}

// systemsHelp explains the flags -what and -against.
var systemsHelp = strings.Join(names(), ", ") + `.
Options follow with +: evensong+loss=0.01 (each daemon drops this share of its datagrams),
evensong+binary=PROGRAM. corosync is the best of a sweep over its transports and settings`

func (o *options) Flags(f *flag.FlagSet) {
	run.List(f, &o.what, "what", evensong, "`SYSTEMS` to compare", parseSystem)
	run.List(f, &o.against, "against", corosync, "`SYSTEMS` to compare each of them with: "+systemsHelp, parseSystem)
	f.IntVar(&o.nodes, "nodes", 4, "`NUMBER` of nodes")
	run.List(f, &o.bytes, "bytes", "100,1350,8192,65000", "payload `BYTES`", run.Between(run.MinPayload, 65000))
	f.IntVar(&o.pairs, "pairs", 9, "`PAIRS` of runs of each comparison; the result has medians")
	f.DurationVar(&o.time, "time", time.Second, "`TIME` of each run")
	f.DurationVar(&o.sweeps, "sweep-time", time.Second, "`TIME` of each run of a sweep")
}

func (o *options) Check() error {
	for _, s := range o.what {
		if s.name == corosync {
			return fmt.Errorf("-what %s: the best of a sweep can only be on the other side", s.text)
		}
	}
	switch {
	case o.nodes < 1 || o.nodes > run.MaxMembers:
		return fmt.Errorf("-nodes %d: want 1 to %d", o.nodes, run.MaxMembers)
	case o.pairs < 1 || min(o.time, o.sweeps) <= 0:
		return errors.New("numbers and times must be positive")
	}
	return nil
}

func (o *options) Measure(ctx context.Context, rb *run.Bench) ([]run.Table, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("network namespaces need root, on Linux")
	}
	b := &bench{Bench: rb, o: o, once: (*duel).once}
	b.comparePairs(ctx)
	return b.r.tables(), b.r.err()
}
