// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/evensongtest"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
	"evensong/vsync"
)

// A rollingProgram counts updates in memory, beside one daemon.
type rollingProgram struct {
	conn    *vsync.Conn // valid after the first Ready
	readies chan int    // the count at the first Ready
	stop    func()
}

// launchRolling starts a program, which connects as soon as its daemon runs.
func launchRolling(t *testing.T, c *evensongtest.Cluster, daemon string) *rollingProgram {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	p := &rollingProgram{readies: make(chan int, 1)}
	p.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(p.stop)
	running.Go(func() {
		options := vsync.WithClient(client.WithName("counter"), c.From(daemon))
		for ctx.Err() == nil {
			conn, err := vsync.Dial(ctx, "evensong://"+daemon, vsync.WithAutoFlush(), options)
			if err != nil {
				time.Sleep(10 * time.Millisecond)
				continue
			}
			p.conn = conn
			err = p.count(ctx)
			if ctx.Err() == nil {
				t.Errorf("the program at %s has ended: %v", daemon, err)
			}
			return
		}
	})
	return p
}

func (p *rollingProgram) count(ctx context.Context) error {
	var count int
	replica := vsync.Replica{
		Logger: slog.New(slog.DiscardHandler),
		Apply:  func(*vsync.Message) { count++ },
		Save: func(w io.Writer) error {
			_, err := fmt.Fprintln(w, count)
			return err
		},
		Load: func(r io.Reader) error {
			_, err := fmt.Fscanln(r, &count)
			return err
		},
		Ready: sync.OnceFunc(func() { p.readies <- count }),
	}
	return replica.Run(ctx, p.conn, "count")
}

// awaitReady returns the count at the first Ready.
func (p *rollingProgram) awaitReady(t *testing.T) int {
	t.Helper()
	select {
	case count := <-p.readies:
		return count
	case <-time.After(time.Minute):
		t.Fatal("a program is not ready after a minute")
		return 0
	}
}

// START: an operator restarts one distant host after the other, and waits only for Ready.
func TestRollingRestartAtDistance(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 8), 300) {
		synctest.Test(t, func(t *testing.T) { restartAllHosts(t, seed) })
	}
}

func restartAllHosts(t *testing.T, seed uint64) {
	t.Helper()
	const updates = 10
	rnd := rand.New(rand.NewPCG(seed, 0))
	cfg := evensongtest.Config{
		Seed:      seed,
		Transport: []string{"udp", "tcp"}[seed%2],
		Delay:     time.Duration(15+rnd.IntN(100)) * time.Millisecond, // a round trip stays below the token timeout
	}
	names := []string{"a", "b", "c", "d"}[:3+rnd.IntN(2)]
	c := cfg.Start(t, names...)
	if rnd.IntN(2) == 0 { // a majority with used data lets a distant newcomer wait
		m, err := replicated.OpenMap[int](t.Context(), c.Open("a", "space"), "map")
		if err == nil {
			err = m.Put(t.Context(), "key", 1)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	programs := make([]*rollingProgram, 2+rnd.IntN(len(names)-1))
	for i := range programs {
		programs[i] = launchRolling(t, c, names[i])
		programs[i].awaitReady(t)
	}
	for range updates {
		err := programs[0].conn.Send(t.Context(), "count", []byte("+"))
		if err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(10 * time.Second)
	for _, i := range rnd.Perm(len(programs)) {
		programs[i].stop()
		c.Crash(names[i])
		time.Sleep(time.Duration(rnd.IntN(4000)) * time.Millisecond)
		programs[i] = launchRolling(t, c, names[i])
		c.Restart(names[i])
		if count := programs[i].awaitReady(t); count != updates {
			t.Fatalf("START: %+v: %s is ready with %d of %d updates", cfg, names[i], count, updates)
		}
	}
}
