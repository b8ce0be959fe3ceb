// SPDX-License-Identifier: Apache-2.0

// Consensus compares Evensong's replicated data with the Raft library hashicorp/raft and with the etcd server, which it
// builds from the Go module. It needs Linux, and for links with a delay also root and iproute2.
//
//	go run -C bench ./consensus deployments -o markdown
//	go run -C bench ./consensus deployments -parts latency -in 3-1ms -writes 5 -system evensong
//
// These commands measure what people deploy, with requests at all members, delayed links and data on disk.
// docs/data-performance.md has the method. The other commands measure single kinds of calls:
//
//	go run -C bench ./consensus -o markdown
//	go run -C bench ./consensus -in 3 -rows mixes -systems evensong,raft-gather,raft-forward
//	go run -C bench ./consensus -systems embedded,evensong
//	go run -C bench ./consensus -in 3 -rows put,get -systems evensong,raft -rounds 3
//	go run -C bench ./consensus -in 3 -rows put1 -systems evensong,evensong=/path/of/another/checkout
//	go run -C bench ./consensus -in 5,3-2ms,5-faults -systems evensong,raft,etcd -rounds 3
//	go run -C bench ./consensus -in 3-20ms -rows put1,put -systems evensong,raft,raft-forward -time 2s
//	go run -C bench ./consensus -in 3-disk -rows port,put1,get1 -systems port,etcd,port-lease
//	go run -C bench ./consensus -in 3-disk -rows renew -systems port,port=/path/of/evensong -profile /tmp/profiles
//	go run -C bench ./consensus -in 3-disk -rows stm,stm-hot -systems evensong,etcd,port
//	go run -C bench ./consensus -in 3-overload -systems evensong,port,etcd,raft -rounds 1 -time 5s
//
// The systems "port" and "port-lease" are daemons of Evensong with the clients of etcd. For them and for etcd, one
// table has the processor time of the called servers alone. The time of a member includes its client.
//
// All members run on this machine. Evensong has a daemon and a program for each member, etcd a server and a client.
// With hashicorp/raft the program is the member. In "raft-gather", its concurrent callers share log entries and calls
// of VerifyLeader. Both have all callers at the leader, as etcd has. "raft-forward" gathers too, but has callers at all
// members, as Evensong has, and a lone caller at a follower. In the rows that rely on clocks, Evensong has WithLatest,
// and Raft's leader does not confirm its reads. "raft-pipeline" forwards too, with several batches in flight.
//
// The system "embedded" is Evensong with each daemon inside its program.
//
// One system at a time has a load, in an order that changes with each round. Figures are medians of the rounds. Ratios
// compare the first system with each other one, round by round.
//
// With "disk", a completed update is on the disks of a majority, in the folder of temporary files. Otherwise the data
// is in memory, for etcd in a memory file system. For root, further tables have the longest sync of each row on disk.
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
)

type options struct {
	in      []setting
	systems []system
	rows    []string
	rounds  int
	load    time.Duration
}

// setting is what all systems of a comparison have in common.
type setting struct {
	Members int
	Disk    bool          // else the data is in memory
	Faults  bool          // members pause and die; else rates are measured
	Trip    time.Duration // round trip between members; zero: loopback, unless Mbit is set

	Overload bool // callers with deadlines fill a link

	// Only deployments and overloads have these.
	Mbit       int           // limit of each link in each direction; zero: none
	Sync       time.Duration // added to each fsync
	ValueBytes int           // zero: usualBytes
}

// parseSetting reads "3", "3-disk", "3-faults", "3-overload" or "3-2ms".
func parseSetting(text string) (s setting, err error) {
	members, kind, _ := strings.Cut(text, "-")
	s.Members, err = strconv.Atoi(members)
	switch kind {
	case "":
	case "disk":
		s.Disk = true
	case "faults":
		s.Faults, s.Disk = true, true
	case "overload":
		s.Overload = true
		s.Mbit, s.ValueBytes = overloadMbit, overloadBytes
	default:
		var wrong error
		s.Trip, wrong = time.ParseDuration(kind)
		err = errors.Join(err, wrong)
	}
	if err != nil || s.Members < 3 || s.Members > 7 || s.Trip < 0 {
		return s, fmt.Errorf("%s: want 3 to 7 members, then nothing, -disk, -faults, -overload or a round trip, as in 3-2ms",
			text)
	}
	return s, nil
}

func (s setting) String() string {
	text := strconv.Itoa(s.Members)
	switch {
	case s.Faults:
		text += "-faults"
	case s.Overload:
		text += "-overload"
	case s.Trip > 0:
		text += "-" + s.Trip.String()
	case s.Disk:
		text += "-disk"
	}
	return text
}

// MarshalText is for JSON.
func (s setting) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// title is for people.
func (s setting) title() string {
	text := fmt.Sprintf("%d members", s.Members)
	if s.Disk {
		text += ", on disk"
	}
	if s.Trip > 0 {
		text += fmt.Sprintf(", round trip %v", s.Trip)
	}
	if s.Mbit > 0 {
		text += fmt.Sprintf(", %d Mbit/s", s.Mbit)
	}
	return text
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "deployments" {
		os.Args = slices.Delete(os.Args, 1, 2)
		run.Main("consensus deployments", &deployments{}, nil)
		return
	}
	run.Main("consensus", &options{}, map[string]run.Role{"program": {Args: 5, Run: runProgram}})
}

// These names select several rows.
const (
	usualRows = "usual" // the rows that matter in each setting
	mixRows   = "mixes" // the rows with reads and puts
	portRows  = "port"  // the rows that only etcd's clients have
)

func (o *options) Flags(f *flag.FlagSet) {
	run.List(f, &o.in, "in", "3,3-disk",
		"`SETTINGS`: members, then nothing, -disk, -faults, -overload or a round-trip time", parseSetting)
	run.List(f, &o.systems, "systems", "evensong,raft,raft-gather,raft-forward,etcd",
		"`SYSTEMS`: "+strings.Join(allKinds, ", ")+", "+embeddedName+
			"; evensong=PATH and port=PATH have another checkout or program", parseSystem)
	run.List(f, &o.rows, "rows", usualRows, "`ROWS`: "+strings.Join(loadNames(), ", ")+
		"; "+usualRows+" is all in memory, and put1, put and txn on disk; "+
		mixRows+" is all that begin with mix; "+
		portRows+" is get64 to renew-all", run.OneOf(append(loadNames(), usualRows, mixRows, portRows)...))
	f.IntVar(&o.rounds, "rounds", 9, "`ROUNDS` of each setting")
	f.DurationVar(&o.load, "time", 400*time.Millisecond, "`TIME` of each load")
}

func (o *options) Check() error {
	if o.rounds < 1 || o.load <= 0 {
		return errors.New("-rounds and -time must be positive")
	}
	return nil
}

// bench is one run of this program.
type bench struct {
	*run.Bench
	o        *options
	clusters int // started so far
	r        *result
	ticks    func() cpuTicks // nil: stolen time repeats no measurement

	lacksTrace bool // syncTrace has reported that
}

func (o *options) Measure(ctx context.Context, rb *run.Bench) (run.Result, error) {
	b := &bench{Bench: rb, o: o, r: &result{Origin: rb.Origin, o: o}}
	for i := range o.systems {
		if err := b.build(ctx, &o.systems[i]); err != nil {
			return nil, err
		}
	}
	var failed []error // the other settings still count
	for _, s := range o.in {
		stage := b.rates
		if s.Faults {
			stage = b.faults
		}
		if s.Overload {
			stage = b.overload
		}
		err := stage(ctx, s)
		if ctx.Err() != nil {
			return nil, err
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("%v: %w", s, err))
		}
	}
	b.r.Tables = b.r.tables()
	return b.r, errors.Join(failed...)
}
