// SPDX-License-Identifier: Apache-2.0

// Data measures replicated data. Real daemons run on this machine, with one program at each.
//
//	go run -C bench ./data                          # everything
//	go run -C bench ./data -part updates            # updates beside Safe messages
//	go run -C bench ./data -part rolling            # all daemons restart, one after the other
//	go run -C bench ./data -part kills -kills 200   # daemons are killed, one after the other
//	go run -C bench ./data -part sessions -sessions 10000
//	go run -C bench ./data -part expiry             # updates while a million times to live end
//	go run -C bench ./data -part ask                # a search by two programs, compared with one
//	go run -C bench ./data -part freeze             # calls and memory during the snapshots of a large state machine
//	go run -C bench ./data -part peaks -state 64    # peak memory and disk space of a lone voter
//	go run -C bench ./data -o markdown              # the figures as a table in Markdown
//
// Part updates: one program at each daemon. All put values of -bytes into a map as fast as they can, and each has a
// copy of the map. In turn with that, all send Safe messages of -bytes to a group, and each receives them all. Before
// each load one program has one update, or one message, under way at a time.
//
// Parts rolling and kills: the programs add to counters, and check that no counter lacks an acknowledged update. The
// next daemon ends when all voters are complete.
//
// Part sessions: two processes hold all sessions. Each session has a copy of a small map, and waits for changes.
//
// Part expiry: the times of -entries small entries end together, -ttl after the first put. Meanwhile a program at
// another daemon has one put under way at a time. For comparison, it does the same before they end.
//
// Part ask: the state machine has -texts texts of 16 bytes.
//
// Part freeze: 16 callers replace rows of 100 bytes, ten at a time, in a state of -state MiB.
//
// Part peaks: 64 callers fill each of -stores with -state MiB in values of -row bytes, and overwrite each value
// twice, in a scattered order. A separate daemon then restarts.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"evensong/bench/run"
)

type options struct {
	parts      []string
	stores     []string
	daemons    []int
	bytes      int
	pairs      int
	load       time.Duration
	rolls      int
	kills      int
	sessions   int
	texts      int
	entries    int
	state      int
	row        int
	ttl        time.Duration
	durability string
}

func main() {
	run.Main("data", &options{}, map[string]run.Role{
		"member": run.EvensongMember, "program": {Args: 3, Run: runProgram},
		"holder": {Args: 2, Run: runHolder}, "searcher": {Args: 3, Run: runSearcher},
		"freezer": {Args: 3, Run: runFreezer}, "embedded": {Args: 4, Run: runEmbedded},
	})
}

func (o *options) Flags(f *flag.FlagSet) {
	run.List(f, &o.parts, "part", "updates,rolling,kills,sessions,ask,expiry,freeze,peaks", "`PARTS` to measure",
		run.OneOf("updates", "rolling", "kills", "sessions", "ask", "expiry", "freeze", "peaks"))
	run.List(f, &o.stores, "stores", "daemon,etcd,maps,machine,freeze", "peaks: `STORES` to fill",
		run.OneOf("daemon", "etcd", "maps", "machine", "freeze"))
	run.List(f, &o.daemons, "daemons", "3,4", "`NUMBERS` of daemons; parts other than updates use the first", run.Between(1, 7))
	f.IntVar(&o.bytes, "bytes", 100, "`BYTES` of a value, and of a message")
	f.IntVar(&o.pairs, "pairs", 9, "updates, ask: `PAIRS` of runs")
	f.DurationVar(&o.load, "time", time.Second, "`TIME` of each load")
	f.IntVar(&o.rolls, "rolls", 3, "rolling: all daemons restart `N` times")
	f.IntVar(&o.kills, "kills", 20, "kills: kill `N` daemons")
	f.IntVar(&o.sessions, "sessions", 2000, "sessions: `SESSIONS` with one daemon")
	f.IntVar(&o.texts, "texts", 10_000_000, "ask: `TEXTS` to search")
	f.IntVar(&o.entries, "entries", 1_000_000, "expiry: `ENTRIES` with a time to live")
	f.IntVar(&o.state, "state", 100, "freeze, peaks: `MIB` of the state")
	f.IntVar(&o.row, "row", 1<<10, "peaks: `BYTES` of a value")
	f.DurationVar(&o.ttl, "ttl", time.Minute, "expiry: `TIME` from the first put until all entries end")
	f.StringVar(&o.durability, "durability", "memory", "where daemons keep the data: `memory or disk`")
}

func (o *options) Check() error {
	switch {
	case min(o.pairs, o.rolls, o.kills, o.texts, o.entries, o.state, o.row) < 1, min(o.load, o.ttl) <= 0,
		o.sessions < holders:
		return errors.New("numbers and times must be positive")
	case o.bytes < run.MinPayload || o.bytes > 100_000:
		return fmt.Errorf("-bytes %d: want %d to 100000", o.bytes, run.MinPayload)
	case o.durability != "memory" && o.durability != "disk":
		return fmt.Errorf("-durability %s: want memory or disk", o.durability)
	}
	return nil
}

// bench is one run of this program.
type bench struct {
	*run.Bench
	o *options
	r run.Figures
}

func (o *options) Measure(ctx context.Context, rb *run.Bench) (run.Result, error) {
	b := &bench{rb, o, run.Figures{Origin: rb.Origin}}
	n := o.daemons[0]
	parts := map[string]func(context.Context) error{
		"updates": b.updates, "rolling": b.on(n, b.rolling), "kills": b.on(n, b.kills),
		"sessions": b.on(n, b.sessions), "ask": b.on(2, b.ask),
		"expiry": b.on(n, b.expiry), "freeze": b.on(n, b.freeze), "peaks": b.peaks,
	}
	for _, name := range o.parts {
		if err := parts[name](ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return &b.r, nil
}
