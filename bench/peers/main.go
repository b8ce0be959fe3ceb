// SPDX-License-Identifier: Apache-2.0

// Peers compares Evensong with other systems that multicast, on one Linux machine, as root: with corosync's closed
// process groups, and with plain sockets. Each figure is a ratio of two systems that alternate in the same run, so it
// does not depend on the state of the machine.
//
//	apt-get install corosync libcpg-dev gcc iproute2
//	go run -C bench ./peers -against corosync-knet,corosync-udpu           # 4 nodes, 100 bytes
//	go run -C bench ./peers -what evensong+safe -against evensong -bytes 100,1350
//	go run -C bench ./peers -against corosync -bytes 100,1350,8192,65000   # the best of a sweep over its settings
//	go run -C bench ./peers -against evensong-best -bytes 100,1350,8192,65000   # defaults, other windows and packets
//	go run -C bench ./peers -scale -nodes 4,8 -bytes 100,1350,8192,65000   # the cost of a delivery with more daemons
//	go run -C bench ./peers -against corosync-udpu -measure load,ping,low,half
//	# two versions
//	go run -C bench ./peers -what evensong+client=c -against evensong+client=baseline+binary=OLD -measure half,most
//	go run -C bench ./peers -what evensong+causal -against raw-multicast -o markdown
//	go run -C bench ./peers -against raw-multicast,raw-segment -bytes 1350   # a call for each datagram; for many
//
// Each node is a network namespace. Cables connect the nodes to one bridge, which carries multicast. Each system has a
// network of its own, and both systems of a pair run all the time, one of them idle. Each node has a daemon and a
// member: a process that sends to all members, itself included, and counts what it receives. Members of Evensong are
// this program, with the Go client. Members of other systems are in the folder c. They do the same.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/bench/run"
	"evensong/internal/proto/packet"
)

type options struct {
	what     []system
	against  []system
	nodes    []int
	bytes    []int
	members  int  // at least; more than nodes share them
	one      bool // only the first member sends
	measures []string
	pairs    int
	window   int
	lead     int
	low      float64
	p99      time.Duration
	warm     time.Duration
	time     time.Duration
	sweep    []string // settings of corosync to try
	windows  []int    // of Evensong, to try, in packets of a daemon; zero: tuned
	packets  []int    // the same in bytes; zero: the default
	rounds   int      // of short runs of Evensong's sweep
	sweeps   time.Duration
	scale    bool // compare each system with itself on other numbers of nodes
	serve    string
	given    func(flag string) bool
}

// Ways to send, each measured by itself.
const (
	load = "load" // as much as the window permits
	ping = "ping" // one member, one message in flight
	low  = "low"  // by schedule, slowly
	idle = "idle" // nothing at all
	half = "half" // by schedule, half of what the second system carries
	most = "most" // by schedule, the highest rate whose p99 stays within -p99
)

// Bounds of what evensong serve takes.
const (
	maxWindow = 999_999 // packets
	minPacket = 512     // bytes
)

// defaultSweep are the settings of corosync that are tried beside its defaults, for each transport.
const defaultSweep = "default,window_size=100+max_messages=50,window_size=300+max_messages=100,window_size=300+max_messages=100+netmtu=8000"

func main() {
	run.Main("peers", &options{}, map[string]run.Role{"member": run.EvensongMember})
}

// systemsHelp explains the flags -what and -against.
var systemsHelp = strings.Join(names(), ", ") + `.
Options follow with +: evensong+SERVICE (fifo, causal, agreed, safe), evensong+unicast, evensong+loss=0.01 (each daemon drops
this share of its datagrams), evensong+--FLAG=VALUE of serve, evensong+binary=PROGRAM, evensong+client=c (members in C with
our library), evensong+client=baseline (members that make three receive and two send calls for each message),
corosync-TRANSPORT+SETTING=VALUE of totem or system. corosync is the best of -sweep with all transports. evensong-best is at
each size the best of -sweep-windows times -sweep-packets, with the same options as evensong`

func (o *options) Flags(f *flag.FlagSet) {
	o.given = func(name string) (given bool) {
		f.Visit(func(x *flag.Flag) { given = given || x.Name == name })
		return given
	}
	run.List(f, &o.what, "what", evensong, "`SYSTEMS` to compare", parseSystem)
	run.List(f, &o.against, "against", corosync, "`SYSTEMS` to compare each of them with: "+systemsHelp, parseSystem)
	run.List(f, &o.nodes, "nodes", "4", "`NUMBERS` of nodes, one after the other", run.Between(1, run.MaxMembers))
	f.BoolVar(&o.scale, "scale", false, "compare each of -what on the second and each further of -nodes with itself on the first, and the cost of deliveries")
	run.List(f, &o.bytes, "bytes", "100", "payload `BYTES`", run.Between(run.MinPayload, 65000))
	run.List(f, &o.measures, "measure", load, "`WAYS` to send: load, ping (one in flight), low (by schedule), half (by schedule, half of what the second of the pair carries), most (by schedule, the highest rate whose p99 stays within -p99), idle (nothing)",
		run.OneOf(load, ping, low, half, most, idle))
	f.IntVar(&o.members, "members", 0, "number of `MEMBERS`, if there are more than nodes; not for raw sockets")
	f.BoolVar(&o.one, "one-sender", false, "only the first member sends")
	f.IntVar(&o.pairs, "pairs", 9, "`PAIRS` of runs of each comparison; the result has medians")
	f.IntVar(&o.window, "window", 200, "load: own `MESSAGES` in flight for each member")
	f.IntVar(&o.lead, "lead", 2<<20, "load: a member may be this number of `BYTES` ahead of the slowest receiver")
	f.Float64Var(&o.low, "rate", 100, "low: `MESSAGES` per second of each member")
	f.DurationVar(&o.p99, "p99", time.Millisecond, "most: `LATENCY` for 99 % of a member's own messages")
	f.DurationVar(&o.warm, "warm", 300*time.Millisecond, "`TIME` before each run counts")
	f.DurationVar(&o.time, "time", time.Second, "`TIME` of each run")
	run.List(f, &o.sweep, "sweep", defaultSweep, "`SETTINGS` of corosync to try with each transport, as in corosync-TRANSPORT+SETTINGS", func(text string) (string, error) {
		_, err := parseSystem(candidate(transports[0], text))
		return text, err
	})
	run.List(f, &o.windows, "sweep-windows", "tuned,20,40,80,160,256", "evensong-best: `PACKETS` that a daemon may send per visit of the token; half as many may follow it", choice("tuned", 1, maxWindow))
	run.List(f, &o.packets, "sweep-packets", "default,1472,8192,32768", "evensong-best: largest datagrams in `BYTES`", choice("default", minPacket, packet.MaxDatagram))
	f.IntVar(&o.rounds, "sweep-rounds", 3, "evensong-best: `ROUNDS` of short runs. After each, the better half continues at each size. The best two then have -pairs")
	f.DurationVar(&o.sweeps, "sweep-time", time.Second, "`TIME` of each run of a sweep")
	f.StringVar(&o.serve, "serve", "", "additional `FLAGS` of each daemon of Evensong, separated by blanks")
}

// choice parses a number, or a word that stands for zero.
func choice(word string, low, high int) func(string) (int, error) {
	return func(text string) (int, error) {
		if text == word {
			return 0, nil
		}
		n, err := strconv.Atoi(text)
		if err != nil || n < low || n > high {
			return 0, fmt.Errorf("want %s and numbers from %d to %d", word, low, high)
		}
		return n, nil
	}
}

func (o *options) Check() error {
	if o.scale {
		o.against = nil
	}
	for _, s := range o.what {
		if s.name == corosync || s.name == evensongBest {
			return fmt.Errorf("-what %s: the best of a sweep can only be on the other side", s.text)
		}
	}
	for _, s := range slices.Concat(o.what, o.against) {
		if o.members > 0 && strings.HasPrefix(s.name, "raw-") {
			return fmt.Errorf("-members %d: %s has one on each node", o.members, s.text)
		}
	}
	if slices.ContainsFunc(o.against, func(s system) bool { return s.name == evensongBest }) {
		set := setsSwept(strings.Fields(o.serve))
		switch {
		case !slices.Contains(o.measures, load):
			return fmt.Errorf("-against %s: the best is the one that carries most; add %s to -measure", evensongBest, load)
		case set != "":
			return fmt.Errorf("-serve %s: the sweep of %s chooses it; leave it out", set, evensongBest)
		case len(o.candidates(system{text: evensongBest})) == 0:
			return errors.New("-sweep-windows, -sweep-packets: they only repeat the defaults; add a number")
		}
	}
	switch {
	case o.scale && o.given("against"):
		return errors.New("-scale: each of -what is compared with itself; leave -against out")
	case o.scale && len(o.nodes) < 2:
		return errors.New("-scale: want two numbers of -nodes at least; for example -nodes 4,8")
	case o.scale && !slices.Contains(o.measures, load):
		return fmt.Errorf("-scale: the verdict is about deliveries under load; add %s to -measure", load)
	case o.members < 0 || o.members > run.MaxMembers:
		return fmt.Errorf("-members %d: want at most %d", o.members, run.MaxMembers)
	case min(o.pairs, o.window, o.lead, o.rounds) < 1 || o.low <= 0 || min(o.p99, o.time, o.sweeps) <= 0 || o.warm < 0:
		return errors.New("numbers and times must be positive")
	}
	return nil
}

// candidate is corosync with one setting of a sweep.
func candidate(transport, setting string) string {
	if setting == "default" {
		return corosync + "-" + transport
	}
	return corosync + "-" + transport + "+" + setting
}

func (o *options) Measure(ctx context.Context, rb *run.Bench) (run.Result, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("network namespaces need root, on Linux")
	}
	b := &bench{Bench: rb, o: o, r: result{Origin: rb.Origin}, once: (*duel).once}
	return b.end(ctx, b.all(ctx))
}

// all makes all comparisons.
func (b *bench) all(ctx context.Context) error {
	o := b.o
	if o.scale {
		for _, n := range o.nodes[1:] {
			for _, what := range o.what {
				if err := b.scale(ctx, what, n, o.nodes[0]); err != nil {
					return err
				}
			}
		}
	}
	for _, n := range o.nodes { // with -scale, -against is empty
		for _, against := range o.against {
			for _, what := range o.what {
				if err := b.compare(ctx, what, against, n); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// end returns the complete comparisons after all has returned err.
func (b *bench) end(ctx context.Context, err error) (run.Result, error) {
	b.r.Interrupted = err != nil && ctx.Err() != nil
	if err != nil && (!b.r.Interrupted || b.r.empty()) {
		return nil, err
	}
	if err == nil && len(b.r.Failed) > 0 {
		err = fmt.Errorf("%d comparisons failed", len(b.r.Failed))
	}
	return &b.r, err
}
