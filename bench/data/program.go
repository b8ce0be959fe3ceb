// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"evensong/bench/run"
	"evensong/internal/cli/latency"
	"evensong/replicated"
)

const (
	space   = "bench"
	entries = 100 // keys that a program puts
	// mostProblems limits the problems in a report.
	mostProblems = 5
)

// report has the measurements of a program since the last mark.
type report struct {
	Seconds  float64
	Done     uint64   // updates that took effect; with "flood", updates that began
	P50, P99 float64  // microseconds
	Longest  float64  // the same
	Unknown  uint64   // updates with the error ErrUnknown
	Failed   uint64   // other errors
	Lost     uint64   // updates that took effect, and whose counter lacks them
	Problems []string `json:",omitempty"`
}

// program is the role "program": a process with a copy of a map. It prints "ready", then answers each command with a
// line, until its input ends.
//
//	flood BYTES         put values without waiting, as many as the library accepts
//	one BYTES           put one value at a time
//	count GOROUTINES    each goroutine adds 1 to a counter of its own, one update at a time, and checks the sum
//	mark                reset the measurement
//	report              a report as JSON
//	stop                stop the updates; the answer comes when all have ended
type program struct {
	me     int
	space  *replicated.Space
	values *replicated.Map[[]byte]

	running context.Context // of the present load
	stop    context.CancelFunc
	work    sync.WaitGroup

	began atomic.Uint64 // of flood

	mu      sync.Mutex
	since   time.Time
	from    uint64 // began at the mark
	latency *latency.Histogram
	longest time.Duration
	report  report
}

func runProgram(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	me, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	p := &program{me: me, latency: latency.New()}
	if p.space, p.values, err = run.OpenMap[[]byte](ctx, args[0], space, "small"); err != nil {
		return err
	}
	return run.Answer(in, out, func(words []string) (string, error) { return p.command(ctx, words) })
}

func (p *program) command(ctx context.Context, words []string) (string, error) {
	var n [2]int
	for i, w := range words[1:] {
		var err error
		if n[i], err = strconv.Atoi(w); err != nil {
			return "", err
		}
	}
	begin := func(work func()) {
		p.running, p.stop = context.WithCancel(ctx)
		p.mark()
		p.work.Go(work)
	}
	switch words[0] {
	case "flood":
		begin(func() { p.flood(ctx, make([]byte, n[0])) })
	case "one":
		begin(func() { p.one(ctx, make([]byte, n[0])) })
	case "count":
		begin(func() {
			for i := range n[0] {
				p.work.Go(func() { p.count(ctx, fmt.Sprintf("%d-%d", p.me, i)) })
			}
		})
	case "mark":
		p.mark()
	case "report":
		b, err := json.Marshal(p.measured())
		return string(b), err
	case "stop":
		p.stop()
		p.work.Wait()
		if err := p.space.Flush(ctx); err != nil {
			return "", err
		}
	default:
		return "", fmt.Errorf("unknown command %q", words)
	}
	return words[0], nil
}

func (p *program) mark() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.since, p.from, p.longest, p.report = time.Now(), p.began.Load(), 0, report{}
	p.latency.Reset()
}

func (p *program) measured() report {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.report
	us := func(d time.Duration) float64 { return float64(d) / 1e3 }
	r.Seconds, r.Done = time.Since(p.since).Seconds(), r.Done+p.began.Load()-p.from
	r.P50, r.P99, r.Longest = us(p.latency.Quantile(0.5)), us(p.latency.Quantile(0.99)), us(p.longest)
	return r
}

// ended counts an update.
func (p *program) ended(took time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest = max(p.longest, took)
	switch {
	case err == nil:
		p.report.Done++
		p.latency.Record(took)
		return
	case errors.Is(err, replicated.ErrUnknown):
		p.report.Unknown++
	default:
		p.report.Failed++
	}
	p.problem(err.Error())
}

// problem adds a problem to the report. The caller holds the lock.
func (p *program) problem(what string) {
	if len(p.report.Problems) < mostProblems {
		p.report.Problems = append(p.report.Problems, what)
	}
}

func (p *program) stopped() bool { return p.running.Err() != nil }

func (p *program) flood(ctx context.Context, value []byte) {
	for keys := run.Keys(p.me, entries); !p.stopped(); {
		for _, k := range keys {
			if err := p.values.PutAsync(ctx, k, value); err != nil {
				p.ended(0, err)
				return
			}
			p.began.Add(1)
		}
	}
}

func (p *program) one(ctx context.Context, value []byte) {
	for keys := run.Keys(p.me, entries); !p.stopped(); {
		for _, k := range keys {
			start := time.Now()
			err := p.values.Put(ctx, k, value)
			p.ended(time.Since(start), err)
		}
	}
}

// count adds to one counter, which only this goroutine changes. So each result must be one more than the last one, plus
// at most the updates with an unknown outcome.
func (p *program) count(ctx context.Context, name string) {
	c := p.space.Counter(name)
	least, err := c.Get(ctx)
	if err != nil {
		p.ended(0, err)
		return
	}
	for unknown := int64(0); !p.stopped(); {
		start := time.Now()
		v, err := c.Add(ctx, 1)
		p.ended(time.Since(start), err)
		switch {
		case errors.Is(err, replicated.ErrUnknown):
			unknown++
		case err == nil:
			if v <= least || v > least+1+unknown {
				p.mu.Lock()
				p.report.Lost += uint64(max(least+1-v, 1))
				p.problem(fmt.Sprintf("counter %s is %d, want %d, or up to %d more", name, v, least+1, unknown))
				p.mu.Unlock()
			}
			least, unknown = v, 0
		}
	}
	if v, err := c.Get(ctx); err != nil || v < least {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.report.Lost += uint64(max(least-v, 1))
		p.problem(fmt.Sprintf("counter %s is %d at the end, want %d (%v)", name, v, least, err))
	}
}
