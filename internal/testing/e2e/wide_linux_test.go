// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// widePatience bounds each wait in a wide area.
const widePatience = time.Minute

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
