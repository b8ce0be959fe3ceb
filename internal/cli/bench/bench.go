// SPDX-License-Identifier: Apache-2.0

// Package bench measures a cluster as its clients see it: message rate, latency, and the processor time of clients and
// daemons.
//
// A load has a service, a size and a rate. At the rate "max", each sender keeps a window of messages ahead of the
// slowest receiver. This is the highest rate of the cluster. At other rates, senders follow a schedule, and a latency
// counts from the time when the message was due. If the cluster stops for a second, all messages of that second show
// it.
//
// All sessions belong to this process, so they share a clock, and the latencies of all receivers count. The benchmark
// checks all messages. It ends with an error if one is missing, doubled or out of order, if receivers get Agreed or
// Safe messages in different orders, or if the group changes.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/load"
	"evensong/internal/cli/monitor"
	"evensong/internal/server/goruntime"
	"evensong/internal/shared/amount"
)

// Defaults of Config.
const (
	DefaultBytes  = 1350
	DefaultWindow = 200
	DefaultWarm   = 300 * time.Millisecond
	DefaultTime   = 2 * time.Second
	// patience is the time without an expected message after which a benchmark fails.
	patience = 20 * time.Second
)

// Limits of Config.
const (
	MinBytes    = load.HeaderBytes
	MaxBytes    = 16 << 20
	MaxSessions = 200
	MaxGroups   = 1000
)

// Rate is the rate of all senders together. The zero value means the highest rate of the cluster.
type Rate struct {
	PerSecond float64 // messages
	Percent   float64 // of the highest rate, for the same service and size
}

// ParseRate reads "max", "N%" or a number of messages per second.
func ParseRate(s string) (Rate, error) {
	if s == "max" {
		return Rate{}, nil
	}
	number, percent := strings.CutSuffix(s, "%")
	v, err := strconv.ParseFloat(number, 64)
	if err != nil || !(v > 0) || v > 1e8 {
		return Rate{}, fmt.Errorf("--rate %q: use max, messages per second, or a share of max such as 50%%", s)
	}
	if percent {
		return Rate{Percent: v}, nil
	}
	return Rate{PerSecond: v}, nil
}

// String returns the text that ParseRate reads.
func (r Rate) String() string {
	switch {
	case r.Percent > 0:
		return strconv.FormatFloat(r.Percent, 'g', -1, 64) + "%"
	case r.PerSecond > 0:
		return strconv.FormatFloat(r.PerSecond, 'f', -1, 64)
	}
	return "max"
}

// max reports whether this is the highest rate of the cluster.
func (r Rate) max() bool { return r == Rate{} }

// Config holds the settings. The zero value is one sender, which also receives: Agreed messages of 1350 bytes, at the
// highest rate and at half of it.
type Config struct {
	// Session has the options of all sessions. With several sessions, a number is added to its Name.
	Session cli.Options
	// Servers are the addresses of the daemons, which get equal shares of the sessions. Empty means Session.Address.
	Servers []string

	// A load for each combination of these.
	Services []client.Service
	Bytes    []int
	Rates    []Rate
	// P99, if positive, limits the 99th percentile. The benchmark then also finds the highest rate within this limit,
	// for each service and size.
	P99 time.Duration
	// Senders also receive. Receivers only receive. Zero senders means one for each server.
	Senders, Receivers int
	// Groups is the number of groups. All sessions join them, and messages go to each in turn.
	Groups int
	// Window is the maximum number of messages in flight for each sender, at the rate "max".
	Window int
	// Each load lasts for Warm before its measurement, which takes Time.
	Warm, Time time.Duration

	// Reach finds the daemons, which have figures of their own.
	Reach monitor.Reach

	// Stop, if not nil, ends the current load when it is closed, and omits the remaining loads.
	Stop <-chan struct{}
	// Progress, if not nil, is called a few times per second.
	Progress func(Progress)
}

// Progress describes the current load.
type Progress struct {
	Load           string        // in words
	Elapsed, Total time.Duration // of the measurement; Elapsed is negative before it
	Rate           float64       // messages per second and receiver since the last call
	Received       uint64        // messages, by all receivers
}

func (c *Config) fill() {
	if len(c.Servers) == 0 {
		c.Servers = []string{c.Session.Address}
	}
	if len(c.Services) == 0 {
		c.Services = []client.Service{client.Agreed}
	}
	if len(c.Bytes) == 0 {
		c.Bytes = []int{DefaultBytes}
	}
	if len(c.Rates) == 0 {
		c.Rates = []Rate{{}, {Percent: 50}}
	}
	if c.Senders == 0 {
		c.Senders = len(c.Servers)
	}
	c.Groups = cmp.Or(c.Groups, 1)
	c.Window = cmp.Or(c.Window, DefaultWindow)
	c.Time = cmp.Or(c.Time, DefaultTime)
}

// Validate checks the settings. Its errors name the flags of the command.
func (c Config) Validate() error {
	c.fill()
	var errs cli.Mistakes
	check := errs.Check
	for _, n := range c.Bytes {
		check(n >= MinBytes && n <= MaxBytes, "--bytes %d: use %d to %d", n, MinBytes, MaxBytes)
	}
	check(c.Senders >= 1 && c.Senders <= MaxSessions, "--senders %d: use 1 to %d", c.Senders, MaxSessions)
	check(c.Receivers >= 0 && c.Senders+c.Receivers <= MaxSessions, "--receivers %d: with %d senders, use 0 to %d", c.Receivers, c.Senders, max(MaxSessions-c.Senders, 0))
	check(c.Senders < 1 || c.Senders+max(c.Receivers, 0) >= len(c.Servers), "%s and %s cannot cover %s; start at least one session for each server",
		amount.Of(c.Senders, "sender"), amount.Of(c.Receivers, "receiver"), amount.Of(len(c.Servers), "server"))
	check(c.Groups >= 1 && c.Groups <= MaxGroups, "--groups %d: use 1 to %d", c.Groups, MaxGroups)
	check(c.Window >= 1, "--window %d: use at least 1", c.Window)
	check(c.P99 >= 0, "--p99 %v: use 0 or more", c.P99)
	check(c.Time >= 10*time.Millisecond, "--time %v: use at least 10ms", c.Time)
	share := func(r Rate) bool { return r.Percent > 0 }
	check(!slices.ContainsFunc(c.Rates, share) || slices.ContainsFunc(c.Rates, Rate.max), "a share such as 50%% also needs the rate max, as in --rate max,50%%")
	return errors.Join(errs...)
}

// bench is the state of one run.
type bench struct {
	Config
	start    time.Time // zero of the times in messages
	groups   []string
	sessions []*session // the senders first
	phases   int        // number of loads so far
	warnings []string
	daemons  *sampler
}

// Run measures all loads. It fails if a session is lost, a message is missing or out of order, the group changes, no
// expected message arrives for the time patience, or ctx ends. After an error, the report has the complete loads, and
// is nil without any.
func Run(ctx context.Context, c Config) (*Report, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.fill()
	b := &bench{Config: c, start: time.Now()}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// No other program uses these groups.
	prefix := fmt.Sprintf("bench-%08x", rand.Uint32())
	for i := range c.Groups {
		b.groups = append(b.groups, fmt.Sprintf("%s-%d", prefix, i+1))
	}
	sessions, err := b.dial(ctx, c.Senders+c.Receivers)
	if err != nil {
		return nil, err
	}
	defer load.Close(sessions)
	if err := b.join(ctx); err != nil {
		return nil, err
	}
	b.findDaemons(ctx)
	var wg sync.WaitGroup
	for _, s := range b.sessions {
		wg.Go(func() {
			if err := s.receive(ctx); ctx.Err() == nil {
				cancel(cli.Explain(err, s.Options))
			}
		})
	}
	defer wg.Wait()
	defer cancel(nil)
	r := b.report()
	for _, service := range c.Services {
		for _, bytes := range c.Bytes {
			if err := b.rates(ctx, cancel, r, service, bytes); err != nil {
				if len(r.Runs) == 0 {
					return nil, err
				}
				r.Warnings = append(b.warnings, "the measurement is incomplete: "+err.Error())
				return r, err
			}
		}
	}
	r.Warnings = b.warnings
	return r, nil
}

// rates measures one service and size at all rates, first at max, because others can be a share of it.
func (b *bench) rates(ctx context.Context, cancel context.CancelCauseFunc, r *Report, service client.Service, bytes int) error {
	most := 0.0
	rates := slices.DeleteFunc(slices.Clone(b.Rates), func(r Rate) bool { return !r.max() })
	rates = append(rates, slices.DeleteFunc(slices.Clone(b.Rates), Rate.max)...)
	for _, rate := range rates {
		if b.stopped() {
			return nil
		}
		perSecond := rate.PerSecond
		if rate.Percent > 0 {
			perSecond = max(most*rate.Percent/100, 1)
		}
		run, err := b.load(ctx, cancel, service, bytes, perSecond)
		if err != nil {
			return err
		}
		run.Rate = rate.String()
		if rate.max() {
			most = run.Messages.PerSecond
		}
		r.Runs = append(r.Runs, run)
	}
	if b.P99 <= 0 || b.stopped() {
		return nil
	}
	if most == 0 {
		run, err := b.load(ctx, cancel, service, bytes, 0)
		if err != nil {
			return err
		}
		most = run.Messages.PerSecond
	}
	run, err := b.findRate(ctx, cancel, service, bytes, most)
	if run != nil {
		r.Runs = append(r.Runs, run)
	}
	return err
}

// load measures one load. Zero means the highest rate of the cluster.
func (b *bench) load(ctx context.Context, cancel context.CancelCauseFunc, service client.Service, bytes int, perSecond float64) (*Load, error) {
	b.phases++
	return b.measure(ctx, cancel, newPhase(b, b.phases, service, bytes, perSecond))
}

func (b *bench) stopped() bool {
	select {
	case <-b.Stop:
		return true
	default:
		return false
	}
}

// now returns the time for messages.
func (b *bench) now() time.Duration { return time.Since(b.start) }

// dial opens n sessions, which the caller must close.
func (b *bench) dial(ctx context.Context, n int) ([]load.Session, error) {
	sessions, err := load.Dial(ctx, b.Session, b.Servers, n)
	for i, s := range sessions {
		b.sessions = append(b.sessions, &session{bench: b, Session: s, index: i, starts: make(chan *phase, 1)})
	}
	return sessions, err
}

// join waits until each session sees all others in every group.
func (b *bench) join(ctx context.Context) error {
	const late = "not all %d sessions were in the groups after %v; check that the daemons are connected"
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf(late, len(b.sessions), patience))
	defer cancel()
	for _, s := range b.sessions {
		for _, g := range b.groups {
			if err := s.Conn.Join(ctx, g); err != nil {
				return cli.Explain(err, s.Options)
			}
		}
	}
	for _, s := range b.sessions {
		if err := s.AwaitMembers(ctx, len(b.groups), len(b.sessions)); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				return cause
			}
			return cli.Explain(err, s.Options)
		}
	}
	return nil
}

// measure runs one load until all receivers have its last message.
func (b *bench) measure(ctx context.Context, cancel context.CancelCauseFunc, p *phase) (*Load, error) {
	for _, s := range b.sessions {
		select {
		case s.starts <- p:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	var wg sync.WaitGroup
	for _, s := range b.sessions[:b.Senders] {
		wg.Go(func() {
			if err := s.send(ctx, p); err != nil {
				cancel(cli.Explain(err, s.Options))
			}
		})
	}
	defer wg.Wait()
	var before, after usage
	<-p.begun // a sender closes it in any case
	watch := &watcher{b: b, p: p, cancel: cancel}
	if err := watch.wait(ctx, p.measured, b.Stop, forever); err != nil {
		return nil, err
	}
	p.measureFrom(b.now())               // takes effect only if Stop came first
	from := time.Duration(p.from.Load()) // may be in the future, with a schedule
	if err := watch.until(ctx, from); err != nil {
		return nil, err
	}
	before = b.usage(ctx, p)
	if err := watch.until(ctx, from+b.Time); err != nil {
		return nil, err
	}
	after = b.usage(ctx, p)
	for _, s := range b.sessions {
		if err := watch.wait(ctx, p.measures[s.index].done, nil, forever); err != nil {
			return nil, err
		}
	}
	wg.Wait()
	if after.received == before.received { // all messages were late, so include the time until now
		after = b.usage(ctx, p)
	}
	return p.result(before, after)
}

// watcher reports progress, and ends the benchmark if no message arrives in time.
type watcher struct {
	b      *bench
	p      *phase
	cancel context.CancelCauseFunc

	shown, moved time.Duration // times of the last progress report and the last message
	received     uint64        // at shown
	last         uint64
}

const (
	tick    = 100 * time.Millisecond // interval of the watcher
	forever = time.Duration(math.MaxInt64)
)

// wait watches the load until done or stop is closed, or until the time t.
func (w *watcher) wait(ctx context.Context, done, stop <-chan struct{}, t time.Duration) error {
	for left := t - w.b.now(); left > 0; left = t - w.b.now() {
		select {
		case <-done:
			return nil
		case <-stop:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(min(left, tick)):
			if err := w.look(); err != nil {
				return err
			}
		}
	}
	return nil
}

// until waits for a time. If Config.Stop is closed before, the measurement ends.
func (w *watcher) until(ctx context.Context, t time.Duration) error {
	err := w.wait(ctx, nil, w.b.Stop, t)
	if w.b.stopped() {
		w.p.to.Store(min(w.p.to.Load(), max(int64(w.b.now()), w.p.from.Load())))
	}
	return err
}

func (w *watcher) look() error {
	now, received := w.b.now(), w.p.received()
	if received != w.last || w.moved == 0 {
		w.last, w.moved = received, now
	} else if now-w.moved > patience && (w.p.perSecond == 0 || 1/w.p.perSecond < patience.Seconds()/2) {
		err := fmt.Errorf("timed out after receiving %d messages: nothing arrived for %v", received, patience)
		w.cancel(err)
		return err
	}
	if w.b.Progress != nil && now-w.shown >= 2*tick {
		if w.shown > 0 {
			elapsed := now - time.Duration(w.p.from.Load())
			if elapsed < 0 {
				elapsed = min(now-w.p.warm, -1)
			}
			w.b.Progress(Progress{
				Load: w.p.String(), Elapsed: elapsed, Total: w.b.Time, Received: received,
				Rate: float64(received-w.received) / float64(len(w.b.sessions)) / (now - w.shown).Seconds(),
			})
		}
		w.shown, w.received = now, received
	}
	return nil
}

// usage has the counters of all processes at one time.
type usage struct {
	at        time.Duration
	received  uint64
	cpu       time.Duration // of this process
	daemons   []counted     // empty if a daemon did not answer
	processes time.Duration // CPU of the daemons' processes
}

func (b *bench) usage(ctx context.Context, p *phase) usage {
	u := usage{at: b.now(), received: p.received(), cpu: goruntime.ProcessCPU()}
	if b.daemons != nil {
		u.daemons, u.processes = b.daemons.sample(ctx)
	}
	return u
}

// report creates the report, without loads.
func (b *bench) report() *Report {
	r := &Report{
		Machine: ThisMachine(), Time: time.Now().UTC().Truncate(time.Second), Senders: b.Senders, Receivers: len(b.sessions), Groups: b.Groups, Window: b.Window,
		Servers: slices.Clone(b.Servers), Daemons: []string{},
	}
	for i, s := range r.Servers {
		r.Servers[i] = cmp.Or(s, client.DefaultAddress)
	}
	if b.daemons != nil {
		r.Daemons, r.Version = b.daemons.names, b.daemons.version
	}
	return r
}
