// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"syscall"
	"time"

	"evensong/bench/run"
	"evensong/client"
	"evensong/replicated"
)

const (
	idleTime = 2 * time.Second
	// loneSamples is how many lone messages or updates a run measures. Their median counts.
	loneSamples = 5
	// inFlight bounds the messages of all senders together, so that a large ring delivers the last ones soon.
	inFlight = 800
)

// A ringRow is a figure of a ring.
type ringRow struct {
	title   string
	measure func(*ring, context.Context) (float64, error)
}

// ringRows has the order of a run. The first row starts the ring, and the last one leaves a daemon stopped.
var ringRows = []ringRow{
	{"simultaneous start to one ring, ms", (*ring).form},
	{"idle, in cores", (*ring).idle},
	{"latency of a single Agreed message, ms", (*ring).agreed},
	{"latency of a single Safe message, ms", (*ring).safe},
	{"latency of a single update, ms", (*ring).update},
	{"messages/s of 1,350 bytes to each client", (*ring).throughput},
	{"view after a kill, ms", (*ring).kill},
	{"view after a hang, ms", (*ring).hang},
}

// form starts all daemons, and chooses the victim. That is the representative in the first run, and the other runs
// spread their victims over the ring.
func (r *ring) form(ctx context.Context) (float64, error) {
	begin := time.Now()
	for _, d := range r.daemons {
		if err := d.Start(); err != nil {
			return 0, err
		}
	}
	installed, representative, err := r.awaitRing(ctx)
	r.victim = (representative + r.round*(r.size-1)/max(1, r.bench.o.runs-1)) % r.size
	return run.Milliseconds(installed.Sub(begin)), err
}

func (r *ring) idle(ctx context.Context) (float64, error) {
	if err := r.calm(ctx); err != nil {
		return 0, err
	}
	begin, before := time.Now(), run.CPU(r.daemons)
	err := run.Pause(ctx, idleTime)
	return (run.CPU(r.daemons) - before).Seconds() / time.Since(begin).Seconds(), err
}

func (r *ring) agreed(ctx context.Context) (float64, error) { return r.message(ctx, client.Agreed) }
func (r *ring) safe(ctx context.Context) (float64, error)   { return r.message(ctx, client.Safe) }

func (r *ring) message(ctx context.Context, service client.Service) (float64, error) {
	return r.lone(ctx, func(begin time.Time) (time.Time, error) {
		sender := r.group.members[r.daemons[rand.IntN(r.size)].Name]
		if err := sender.conn.Multicast(ctx, service, 0, make([]byte, 100), groupName); err != nil {
			return begin, err
		}
		return r.group.await(ctx, "message", func(m *member) (time.Time, bool) {
			return m.messageAt, m.messageAt.After(begin)
		})
	})
}

// update uses the daemon of the victim, so that some runs use a voter and others do not.
func (r *ring) update(ctx context.Context) (float64, error) {
	space, err := replicated.Open(ctx, "unix:"+r.daemons[r.victim].Unix, "rings", replicated.WithCodec(replicated.Raw{}))
	if err != nil {
		return 0, err
	}
	defer space.Close()
	m, err := replicated.OpenMap[string](ctx, space, "m")
	if err != nil {
		return 0, err
	}
	if err := m.Put(ctx, "k", "v"); err != nil { // the first update also registers the program
		return 0, err
	}
	return r.lone(ctx, func(time.Time) (time.Time, error) {
		err := m.Put(ctx, "k", "v")
		return time.Now(), err
	})
}

// lone returns the median time of an action on an idle ring. Random pauses vary the position of the token.
func (r *ring) lone(ctx context.Context, act func(begin time.Time) (end time.Time, err error)) (float64, error) {
	if err := r.calm(ctx); err != nil {
		return 0, err
	}
	var times []float64
	for range loneSamples {
		if err := run.Pause(ctx, 100*time.Millisecond+rand.N(100*time.Millisecond)); err != nil {
			return 0, err
		}
		begin := time.Now()
		end, err := act(begin)
		if err != nil {
			return 0, err
		}
		times = append(times, run.Milliseconds(end.Sub(begin)))
	}
	return run.Median(times), nil
}

func (r *ring) throughput(ctx context.Context) (float64, error) {
	if err := r.calm(ctx); err != nil {
		return 0, err
	}
	result, err := r.bench.Load(ctx, r.daemons, "max", "--bytes", "1350", "--window", strconv.Itoa(inFlight/r.size),
		"--warm", "500ms", "--time", "2s")
	if err != nil {
		return 0, err
	}
	r.loadAt = time.Now()
	return result.Slowest, nil
}

func (r *ring) kill(ctx context.Context) (float64, error) { return r.fault(ctx, syscall.SIGKILL) }
func (r *ring) hang(ctx context.Context) (float64, error) { return r.fault(ctx, syscall.SIGSTOP) }

// fault sends a signal to the victim, and returns the time until all other clients have one view.
func (r *ring) fault(ctx context.Context, signal syscall.Signal) (float64, error) {
	if err := r.calm(ctx); err != nil {
		return 0, err
	}
	d := r.daemons[r.victim]
	defer r.group.forget(d.Name).Abort()
	r.group.takeSplit() // joins have made smaller views
	begin := time.Now()
	if err := syscall.Kill(d.PID(), signal); err != nil {
		return 0, err
	}
	end, err := r.group.awaitView(ctx)
	if split := r.group.takeSplit(); split != "" {
		r.bench.Note("%s", split)
		r.bench.r.problems = append(r.bench.r.problems,
			fmt.Errorf("a healthy one of %d daemons was left out after %s got the signal %q", r.size, d.Name, signal))
	}
	return run.Milliseconds(end.Sub(begin)), err
}
