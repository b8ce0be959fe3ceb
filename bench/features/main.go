// SPDX-License-Identifier: Apache-2.0

// Features times each feature through each interface, on a small and a large input, beside a baseline.
// bench/README.md has the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/bench/run"
)

// A job is a feature with an input. Each caller repeats the operation, and the table has the time of one operation.
type job struct {
	feature string
	input   string // for the table; %d is the count
	count   int    // messages, keys, changes or watchers of one operation
	bytes   int    // of a message or value
	callers int
	repeat  int
	name    string // of the group, map, prefix or lock
}

var jobs = []job{
	{feature: "message", input: "%d of 100 B", count: 20_000, bytes: 100, callers: 1, repeat: 1},
	{feature: "message", input: "%d of 100 kB", count: 200, bytes: 100_000, callers: 1, repeat: 1},
	{feature: "put", input: "100 B", count: 1, bytes: 100, callers: 1, repeat: 100},
	{feature: "put", input: "500 kB", count: 1, bytes: 500_000, callers: 1, repeat: 10},
	{feature: "get", input: "100 B", count: 1, bytes: 100, callers: 1, repeat: 200},
	{feature: "get", input: "500 kB", count: 1, bytes: 500_000, callers: 1, repeat: 40},
	{feature: "list", input: "%d keys", count: 100, bytes: 100, callers: 1, repeat: 40},
	{feature: "list", input: "%d keys", count: 100_000, bytes: 100, callers: 1, repeat: 1},
	{feature: "watch", input: "%d changes", count: 100, bytes: 100, callers: 1, repeat: 1},
	{feature: "watch", input: "%d changes", count: 20_000, bytes: 100, callers: 1, repeat: 1},
	{feature: "watchers", input: "%d at once", count: 100, callers: 1, repeat: 1},
	{feature: "watchers", input: "%d at once", count: 10_000, callers: 1, repeat: 1},
	{feature: "transaction", input: "%d keys", count: 2, bytes: 100, callers: 1, repeat: 60},
	{feature: "transaction", input: "%d keys", count: 1000, bytes: 100, callers: 1, repeat: 5},
	{feature: "lock", input: "1 contender", count: 1, callers: 1, repeat: 60},
	{feature: "lock", input: "16 contenders", count: 1, callers: 16, repeat: 5},
	{feature: "election", input: "1 candidate", count: 1, callers: 1, repeat: 60},
	{feature: "election", input: "16 candidates", count: 1, callers: 16, repeat: 5},
	{feature: "export", input: "%d keys", count: 100, bytes: 100, callers: 1, repeat: 3},
	{feature: "export", input: "%d keys", count: 100_000, bytes: 100, callers: 1, repeat: 1},
	{feature: "import", input: "%d keys", count: 100, bytes: 100, callers: 1, repeat: 3},
	{feature: "import", input: "%d keys", count: 100_000, bytes: 100, callers: 1, repeat: 1},
}

// A side is an interface of a cluster.
type side struct {
	name      string
	api       *api
	cluster   string
	tls       bool
	baselines []string // the first of these sides that has a feature is its baseline
}

var sides = []side{
	{"Go", goAPI, plain, false, []string{"etcd"}},
	{"Python", pythonAPI, plain, false, []string{"Go"}},
	{"C", cAPI, plain, false, []string{"Go"}},
	{"port", etcdAPI, plain, false, []string{"etcd"}},
	{"command", commandAPI, plain, false, []string{"etcdctl", "--exact", "Go"}},
	{"Go+TLS", goAPI, plain, true, []string{"Go"}},
	{"Python+TLS", pythonAPI, plain, true, []string{"Python"}},
	{"port+TLS", etcdAPI, plain, true, []string{"port"}},
	{"port+users", etcdAPI, withUsers, false, []string{"port"}},
	{"Go+TCP", goAPI, overTCP, false, []string{"Go"}},
	{"etcd", etcdAPI, realEtcd, false, nil},
	{"etcdctl", etcdctlAPI, realEtcd, false, nil},
	{"--exact", exactAPI, plain, false, nil},
}

// An api is a way to use a cluster.
type api struct {
	features []string
	isEtcd   bool // it sees the keys of etcd's clients instead of maps
	// prepare connects one caller, and returns the work to time. The end of ctx releases the connection.
	prepare func(ctx context.Context, t target, j job) (work func() error, err error)
}

// A trial is a side with the evensong program of its cluster.
type trial struct{ side, program string }

type program struct {
	rows   *regexp.Regexp
	rounds int
	scale  float64
	other  string

	bench    *run.Bench
	clusters map[[2]string]*cluster // by kind and program
	runs     int
}

func main() { run.Main("features", &program{rows: regexp.MustCompile("")}, nil) }

func (p *program) Flags(f *flag.FlagSet) {
	f.Func("rows", `regular expression for "FEATURE/INPUT/INTERFACE"`, func(s string) (err error) {
		p.rows, err = regexp.Compile(s)
		return err
	})
	f.IntVar(&p.rounds, "rounds", 3, "turns of each side")
	f.Float64Var(&p.scale, "scale", 1, "factor for the numbers of messages, keys, changes and watchers")
	f.StringVar(&p.other, "against", "", "another evensong program to measure in the same run")
}

func (p *program) Check() error {
	if p.rounds < 1 || p.scale <= 0 {
		return errors.New("-rounds and -scale must be positive")
	}
	return nil
}

func (p *program) Measure(ctx context.Context, b *run.Bench) ([]run.Table, error) {
	p.bench, p.clusters = b, map[[2]string]*cluster{}
	defer func() {
		for _, c := range p.clusters {
			c.Stop()
		}
	}()
	table := run.Table{{"feature", "input", "interface", "ms", "baseline", "ms", "ratio"}}
	if p.other != "" {
		table[0] = append(table[0], "other program, ms", "ratio")
	}
	for _, j := range jobs {
		j.count = max(1, int(float64(j.count)*p.scale))
		j.input = strings.Replace(j.input, "%d", strconv.Itoa(j.count), 1)
		rows, err := p.measure(ctx, j)
		if err != nil {
			return []run.Table{table}, fmt.Errorf("%s/%s: %w", j.feature, j.input, err)
		}
		table = append(table, rows...)
	}
	return []run.Table{table}, nil
}

// measure returns the selected rows of a job.
func (p *program) measure(ctx context.Context, j job) (rows run.Table, err error) {
	var pairs [][2]trial
	times := map[trial][]float64{}
	var trials []trial
	for _, s := range sides {
		if !s.has(j) || !p.rows.MatchString(j.feature+"/"+j.input+"/"+s.name) {
			continue
		}
		i := slices.IndexFunc(s.baselines, func(name string) bool { return named(name).has(j) })
		if i < 0 {
			continue
		}
		pair := [2]trial{{side: s.name}, {side: s.baselines[i]}}
		pairs = append(pairs, pair)
		for _, t := range append(pair[:], trial{s.name, p.other}) {
			if !slices.Contains(trials, t) {
				trials = append(trials, t)
			}
		}
	}
	for _, i := range run.Turns(p.rounds, len(trials)) {
		t := trials[i]
		took, err := p.time(ctx, t, j)
		if err != nil && t.program == "" {
			return nil, fmt.Errorf("%s: %w", t.side, err)
		} else if err != nil { // an earlier release can lack a call
			p.bench.Note("%s/%s/%s of the other program: %v", j.feature, j.input, t.side, err)
		}
		p.bench.Say("%s/%s/%s %s: %v", j.feature, j.input, t.side, t.program, took)
		times[t] = append(times[t], run.Milliseconds(took))
	}
	for _, pair := range pairs {
		own := times[pair[0]]
		beside := func(other []float64) []string {
			if slices.Contains(other, 0) {
				return []string{"–", "–"}
			}
			return []string{run.Number(run.Median(other)), run.Number(run.Median(run.Ratios(own, other)))}
		}
		row := []string{j.feature, j.input, pair[0].side, run.Number(run.Median(own)), pair[1].side}
		row = append(row, beside(times[pair[1]])...)
		if p.other != "" {
			row = append(row, beside(times[trial{pair[0].side, p.other}])...)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// time runs a job once, and returns the time of one operation.
func (p *program) time(ctx context.Context, tr trial, j job) (time.Duration, error) {
	s := named(tr.side)
	c, err := p.cluster(ctx, s.cluster, tr.program)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, jobTime)
	defer cancel()
	t := target{c, s.tls}
	p.runs++
	j.name = fmt.Sprint("r", p.runs)
	if s.api == commandAPI || s.api == etcdctlAPI { // a process takes much longer than a call
		j.repeat = min(j.repeat, 5)
	}
	feed, err := c.arrange(ctx, &j, s.api.isEtcd)
	if err != nil {
		return 0, c.Explain(err)
	}
	works := []func() error{feed}
	for range j.callers {
		work, err := s.api.prepare(ctx, t, j)
		if err != nil {
			return 0, c.Explain(err)
		}
		works = append(works, work)
	}
	ended := make(chan error, len(works))
	began := time.Now()
	for _, work := range works {
		go func() { ended <- work() }()
	}
	for range works {
		if err := <-ended; err != nil {
			return 0, c.Explain(err)
		}
	}
	return time.Since(began) / time.Duration(j.callers*j.repeat), nil
}

// jobTime bounds one run of a job, with its preparation.
const jobTime = 2 * time.Minute

func named(name string) side {
	return sides[slices.IndexFunc(sides, func(s side) bool { return s.name == name })]
}

func (s side) has(j job) bool { return slices.Contains(s.api.features, j.feature) }

// repeated returns the work that repeats an operation as often as the job says.
func (j job) repeated(operation func() error) func() error {
	return func() (err error) {
		for i := 0; i < j.repeat && err == nil; i++ {
			err = operation()
		}
		return err
	}
}

func (j job) value() string { return strings.Repeat("x", j.bytes) }

// keys returns the job's keys, each after a prefix. The workers use the same keys.
func (j job) keys(prefix string) []string {
	keys := make([]string, j.count)
	for i := range keys {
		keys[i] = fmt.Sprintf("%sk%06d", prefix, i)
	}
	return keys
}

// expect checks a number of keys or bytes, so that a wrong answer cannot pass for a fast one.
func expect(got, want int, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("got %d keys or bytes, want %d", got, want)
	}
	return err
}
