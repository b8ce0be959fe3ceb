// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// widePatience bounds each wait in a wide area.
const widePatience = time.Minute

// wideFailure bounds the time from a fault to the next view: three token timeouts.
const wideFailure = 6 * time.Second

// counters opens one replicated counter at each daemon.
func (w *wideArea) counters() []*replicated.Counter {
	w.t.Helper()
	all := make([]*replicated.Counter, len(w.daemons))
	ctx, cancel := context.WithTimeout(w.t.Context(), widePatience)
	defer cancel()
	var opening sync.WaitGroup
	for i, d := range w.daemons {
		opening.Go(func() {
			s, err := replicated.Open(ctx, "unix:"+d.socket(), "wide")
			if err != nil {
				w.t.Error(err)
				return
			}
			w.t.Cleanup(func() { s.Close() })
			all[i] = s.Counter("n")
			if _, err := all[i].Add(ctx, 0); err != nil { // the program registers
				w.t.Error(err)
			}
		})
	}
	if opening.Wait(); w.t.Failed() {
		w.logTails()
		w.t.FailNow()
	}
	return all
}

// wideLoad is a client and a program at each daemon, which send messages and add to one counter.
type wideLoad struct {
	tally
	stop func() // ends the load, and checks the counter at each daemon
}

// load starts the load. Each client sends a message after each pause.
func (w *wideArea) load(pause time.Duration) *wideLoad {
	t, l := w.t, &wideLoad{tally: tally{c: w.cluster}}
	for _, counter := range w.counters() {
		l.enlist(counter)
	}
	var work sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	t.Cleanup(work.Wait)
	for i, m := range w.members {
		work.Go(func() {
			for n := 0; running.Err() == nil; n++ {
				m.multicast([]client.Service{client.Agreed, client.Safe}[n%2], 0, []int{100, 1350, 20000}[n%3], room)
				time.Sleep(pause)
			}
		})
		work.Go(func() {
			for running.Err() == nil {
				if !l.add(t.Context(), i) {
					time.Sleep(pause)
				}
			}
		})
	}
	l.stop = func() {
		stop()
		work.Wait()
		l.verify()
	}
	return l
}

// progress waits until each daemon from the first one on has acknowledged two more updates.
func (l *wideLoad) progress(first int) { l.awaitMore(2, first, widePatience) }

// TestWideCutOff: a site that is cut off under load and returns loses no update, and its clients keep their guarantees.
func TestWideCutOff(t *testing.T) {
	t.Parallel() // it mostly waits
	w := newWideArea(t)
	w.started()
	l := w.load(50 * time.Millisecond)
	l.progress(0)
	// The first site has the representative.
	p := w.newProbe(w.members[3:])
	begin := time.Now()
	w.cutOff(0)
	p.wait(w.cluster, begin, widePatience)
	l.progress(3)
	w.cutOff()
	w.settled(widePatience)
	l.progress(0)
	l.stop()
	w.judge(widePatience)
}

// TestWideSteady: no view changes under load.
func TestWideSteady(t *testing.T) {
	length, err := time.ParseDuration(os.Getenv("EVENSONG_E2E_STEADY"))
	if err != nil {
		t.Skip("EVENSONG_E2E_STEADY has no duration")
	}
	w := newWideArea(t)
	w.started()
	l := w.load(100 * time.Millisecond)
	begin := time.Now()
	time.Sleep(length)
	l.progress(0)
	l.stop()
	w.wantViewChanges(begin, 0)
	w.judge(widePatience)
}

// TestWideFigures measures failovers, latencies and throughput among three distant sites.
func TestWideFigures(t *testing.T) {
	if os.Getenv("EVENSONG_E2E_WIDE") == "" {
		t.Skip("EVENSONG_E2E_WIDE is not set")
	}
	t.Run("form", func(t *testing.T) {
		w := newWideArea(t)
		measured(t, []string{"wide: start to one view"}, []time.Duration{0}, func(int) []time.Duration {
			for _, d := range w.daemons {
				d.kill()
			}
			w.until("clients without a daemon", func() bool { return w.unsettled() != "" || len(w.members) == 0 })
			begin := time.Now()
			w.started()
			return []time.Duration{time.Since(begin)}
		})
	})
	t.Run("kill", func(t *testing.T) {
		c := newWideArea(t).cluster
		failure(t, c, "wide: kill -9", wideFailure, func(i int) { c.daemons[i].kill() }, func(i int) { c.daemons[i].start() })
	})
	t.Run("hang", func(t *testing.T) {
		c := newWideArea(t).cluster
		failure(t, c, "wide: SIGSTOP", wideFailure, func(i int) { c.daemons[i].hold() }, func(i int) { c.daemons[i].resume() })
	})
	t.Run("lone", func(t *testing.T) { newWideArea(t).lone() })
	t.Run("rate", func(t *testing.T) {
		w := newWideArea(t)
		w.started()
		begin := time.Now()
		w.idle()
		for _, senders := range []int{1, 9} {
			for _, size := range []int{100, 1350} {
				w.rate(senders, size)
			}
		}
		w.wantViewChanges(begin, 0)
	})
}

// lone measures single messages and updates on an idle ring. The daemons take turns, so each must ask for the token.
func (w *wideArea) lone() {
	t := w.t
	w.started()
	conns, counters := w.listeners("far"), w.counters()
	names := []string{"wide: lone Agreed message, to the last client", "wide: lone Safe message, to the last client", "wide: lone update"}
	// The ring needs a few rotations to become idle.
	rest := func(run int) { time.Sleep(6*wideRotation + time.Duration(137*run%600)*time.Millisecond) }
	// An update waits up to one rotation for the token. The voters write it while its Safe message takes another one.
	measured(t, names, []time.Duration{0, 0, 2 * wideRotation}, func(run int) []time.Duration {
		rest(run)
		_, agreed := lone(t, conns, 4*run, client.Agreed)
		rest(run)
		_, safe := lone(t, conns, 4*run+4, client.Safe)
		rest(run)
		begin := time.Now()
		if _, err := counters[(4*run+8)%9].Add(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		return []time.Duration{agreed, safe, time.Since(begin)}
	})
}

// idle measures the processor time of all daemons without messages.
func (w *wideArea) idle() {
	const length = 5 * time.Second
	used := func() (sum time.Duration) {
		for _, d := range w.daemons {
			ran, _ := d.processor()
			sum += ran
		}
		return sum
	}
	time.Sleep(2 * time.Second)
	before := used()
	time.Sleep(length)
	figures.add("wide: idle, nine daemons", "1", "", fmt.Sprintf("%.2f %% of a core", 100*float64(used()-before)/float64(length)), "", "-")
}

// rate measures how many Agreed messages a member receives while some members send as fast as their daemons accept.
func (w *wideArea) rate(senders, size int) {
	const warmUp, length = 4 * time.Second, 5 * time.Second
	group := fmt.Sprintf("rate-%d-%d", senders, size)
	conns := w.listeners(group)
	var work sync.WaitGroup
	var received atomic.Int64
	var over atomic.Bool
	for i, conn := range conns {
		work.Go(func() {
			for _, err := conn.Next(w.t.Context()); err == nil; _, err = conn.Next(w.t.Context()) {
				received.Add(1)
			}
			if !over.Load() {
				w.t.Errorf("the client of d%d has lost its session", i+1)
			}
		})
		if i < senders {
			work.Go(func() {
				for body := make([]byte, size); conn.Multicast(w.t.Context(), client.Agreed, 0, body, group) == nil; {
				}
			})
		}
	}
	time.Sleep(warmUp)
	before, begin := received.Load(), time.Now()
	time.Sleep(length)
	rate := float64(received.Load()-before) / float64(len(conns)) / time.Since(begin).Seconds()
	over.Store(true)
	for _, conn := range conns {
		conn.Abort()
	}
	work.Wait()
	w.flow(w.members, widePatience)
	figures.add(fmt.Sprintf("wide: %d of nine send %d bytes", senders, size), "1", "", strconv.Itoa(int(rate))+" messages/s", "", "-")
}
