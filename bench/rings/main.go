// SPDX-License-Identifier: Apache-2.0

// Rings measures rings of several sizes on one Linux machine. The daemons are processes on loopback addresses, with
// default settings, a cluster key, and state directories in memory. Each run starts one ring for all figures.
//
//	go run -C bench ./rings -daemons 4,32,64,128 -runs 5
//	go run -C bench ./rings -daemons 4 -part kill,hang,throughput -against OTHER/evensong   # in turn, with ratios
//	go run -C bench ./rings -daemons 64 -part kill -busy 64                                 # beside 64 busy loops
//
// Each daemon has one client, and all clients are members of one group. The parts are:
//
//	start       from the start of the first process until all daemons are in one ring
//	idle        processor time of all daemons, without messages
//	agreed      from sending a lone Agreed message until the last client has it
//	safe        the same for a Safe message
//	update      a lone Put
//	throughput  Agreed messages of 1,350 bytes at the slowest receiver; "evensong bench" sends at all daemons
//	kill        from kill -9 of a daemon until all other clients have a view with exactly themselves
//	hang        the same after SIGSTOP
//
// In the first run, the victim is the representative. The other runs spread their victims over the ring. Rings reports
// each run that fails or leaves out a healthy daemon, keeps its logs, and ends with status 1.
//
// Peers measures ordered multicast as a share of raw UDP multicast:
//
//	go run -C bench ./peers -against raw-multicast,raw-segment -bytes 1350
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

	"evensong/bench/run"
)

// A part is a row of the table.
type part struct {
	name, title string
	measure     func(*ring, context.Context) (float64, error)
}

// parts has the order in which a run measures them. The first starts the ring, and the last leaves a daemon stopped.
var parts = []part{
	{"start", "simultaneous start to one ring, ms", (*ring).form},
	{"idle", "idle cost, cores", (*ring).idle},
	{"agreed", "lone Agreed message, ms", (*ring).agreed},
	{"safe", "lone Safe message, ms", (*ring).safe},
	{"update", "lone update, ms", (*ring).update},
	{"throughput", "throughput, messages/s", (*ring).throughput},
	{"kill", "kill -9 to one view, ms", (*ring).kill},
	{"hang", "hung daemon to one view, ms", (*ring).hang},
}

type options struct {
	daemons       []int
	parts         []string
	runs, busy    int
	against, logs string
}

func main() { run.Main("rings", &options{}, map[string]run.Role{"busy": {Run: busyLoop}}) }

func (o *options) Flags(f *flag.FlagSet) {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	run.List(f, &o.daemons, "daemons", "4,32,64,128", "`SIZES` of the rings", run.Between(3, 128))
	run.List(f, &o.parts, "part", strings.Join(names, ","), "`PARTS` to measure", run.OneOf(names...))
	f.IntVar(&o.runs, "runs", 5, "`RUNS` of each size; the table has their medians")
	f.IntVar(&o.busy, "busy", 0, "number of busy `LOOPS` during the part kill")
	f.StringVar(&o.against, "against", "", "another evensong `PROGRAM`; both programs run in turn")
	f.StringVar(&o.logs, "logs", os.TempDir(), "`DIR` for the logs of runs with a problem")
	output := f.Lookup("o")
	output.DefValue = "markdown"
	_ = output.Value.Set(output.DefValue) // a string takes any value
}

func (o *options) Check() error {
	switch {
	case o.runs < 1 || o.busy < 0:
		return errors.New("-runs must be positive, and -busy must not be negative")
	case o.busy > 0 && !slices.Contains(o.parts, "kill"):
		return errors.New("-busy: the loops run during the kill; add kill to -part")
	}
	return nil
}

func (o *options) Measure(ctx context.Context, b *run.Bench) (run.Result, error) {
	program, err := b.Binary(ctx)
	if err != nil {
		return nil, err
	}
	programs := []string{program}
	if o.against != "" {
		programs = append(programs, o.against)
	}
	res := &result{Origin: b.Origin, o: o}
	var problems []error
	for _, n := range o.daemons {
		for round, side := range run.Turns(o.runs, len(programs)) {
			r := &ring{bench: b, o: o, program: programs[side], size: n, round: round}
			values, err := r.measure(ctx)
			if ctx.Err() != nil {
				return res, ctx.Err()
			}
			res.Runs = append(res.Runs, sample{n, round, side == 1, values})
			if err != nil {
				err = fmt.Errorf("PROBLEM with %d daemons of %s, run %d: %w", n, r.program, round+1, err)
				b.Note("%v", err)
				problems = append(problems, err)
			}
		}
	}
	return res, errors.Join(problems...)
}

// sample has the figures of one run by part. A part that failed is missing.
type sample struct {
	Daemons, Round int
	Against        bool
	Values         map[string]float64
}

type result struct {
	run.Origin
	Runs []sample

	o *options
}

func (r *result) Markdown() string { return r.InMarkdown(r.table()) }
func (r *result) Text() string     { return r.InText(r.table()) }

func (r *result) table() run.Table {
	t := run.Table{{"daemons: median (least to most)"}}
	for _, n := range r.o.daemons {
		t[0] = append(t[0], strconv.Itoa(n))
	}
	for _, p := range parts {
		if !slices.Contains(r.o.parts, p.name) {
			continue
		}
		rows := run.Table{{p.title}, {"the same with -against"}, {"ratio"}}
		for _, n := range r.o.daemons {
			for i, values := range r.values(n, p.name) {
				rows[i] = append(rows[i], r.cell(values))
			}
		}
		if r.o.against == "" {
			rows = rows[:1]
		}
		t = append(t, rows...)
	}
	return t
}

// values returns the figures of the program, those of -against, and the ratios in the rounds that have both.
func (r *result) values(daemons int, name string) (all [3][]float64) {
	own := map[int]float64{} // by round
	for side, against := range []bool{false, true} {
		for _, s := range r.Runs {
			v, ok := s.Values[name]
			if !ok || s.Daemons != daemons || s.Against != against {
				continue
			}
			all[side] = append(all[side], v)
			if !against {
				own[s.Round] = v
			} else if first, ok := own[s.Round]; ok && v > 0 {
				all[2] = append(all[2], first/v)
			}
		}
	}
	return all
}

func (r *result) cell(values []float64) string {
	if len(values) == 0 {
		return "NO FIGURE"
	}
	f := run.NewFigure("", "", "", values...)
	if len(values) < r.o.runs {
		return fmt.Sprintf("%s, ONLY %d of %d runs", f.String(), len(values), r.o.runs)
	}
	return f.String()
}
