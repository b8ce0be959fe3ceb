// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/vsync"
)

const narrowBits = 2_000_000

var transports = []string{"udp", "tcp"}

func (w *world) setBandwidth(bitsPerSecond int) {
	byteTime := 8 * time.Second / time.Duration(bitsPerSecond)
	for _, h := range w.Hosts {
		h.Locked(func() { h.Out.Queue, h.Out.ByteTime = 100*time.Millisecond, byteTime })
	}
}

func stateless(r *vsync.Replica) { r.Apply = func(*vsync.Message) {} }

// flood sends without a pause, until the returned function is called.
func (w *world) flood(m *member, group string, size int) (stop func()) {
	ctx, stop := context.WithCancel(w.t.Context())
	go func() {
		for data := make([]byte, size); ctx.Err() == nil && m.Send(ctx, group, data) == nil; {
		}
	}()
	return stop
}

// A light sender watches a join beside bulk loads.
func TestJoinOnNarrowLink(t *testing.T) {
	testlong.Test(t, "large data")
	for name, c := range map[string]struct {
		loaders        int
		fast, idle     time.Duration // of an earlier load on a wide link, and of the pause after it
		before, paused time.Duration // of the load before the join, and the limit of the pause
	}{
		"start":        {loaders: 1, before: 10 * time.Millisecond, paused: 5 * time.Second},
		"steady":       {loaders: 1, before: 15 * time.Second, paused: 5 * time.Second},
		"five loaders": {loaders: 5, before: 15 * time.Second, paused: 5 * time.Second},
		// The ring itself still has the window of the wide link, and sends a burst.
		"narrowed while idle": {1, time.Second, 10 * time.Second, time.Second, 10 * time.Second},
		"just narrowed":       {1, time.Second, 0, 10 * time.Millisecond, 25 * time.Second},
	} {
		for _, transport := range transports {
			t.Run(name+"/"+transport, func(t *testing.T) {
				inWorld(t, scenario.Config{TCP: transport == "tcp", Delay: 5 * time.Millisecond}, func(w *world) {
					var beatAt time.Time
					var paused time.Duration
					light := w.holder("b", func(r *vsync.Replica) {
						r.Apply = func(m *vsync.Message) {
							if len(m.Data) < 100 {
								w.locked(func() { paused, beatAt = max(paused, time.Since(beatAt)), time.Now() })
							}
						}
					})
					for range c.loaders {
						w.holder("a", stateless)
					}
					if c.fast > 0 {
						stop := w.flood(w.members[1], "g", 5000)
						w.sleep(c.fast)
						stop()
						w.sleep(c.idle)
					}
					w.setBandwidth(narrowBits)
					for _, m := range w.members[1:] {
						w.flood(m, "g", 5000)
					}
					w.sleep(c.before)
					joiner := w.join("c", stateless)
					beatAt, paused = time.Now(), 0
					for range 400 {
						w.send(light)
						w.sleep(100 * time.Millisecond)
					}
					t.Log(paused)
					if paused > c.paused || !joiner.ready || len(w.running()) < len(w.members) {
						t.Errorf("LINK: a pause of %v; ready is %v; the loader has %v", paused, joiner.ready, w.members[1].err)
					}
					noError(t, errors.Join(joiner.warnings, light.warnings))
				})
			})
		}
	}
}

// The time is virtual. Messages to another group have no flow control, and show what the daemons can carry.
func TestUpdatesFillDistantLink(t *testing.T) {
	testlong.Test(t, "large data")
	for _, transport := range transports {
		for _, size := range []int{100, 1350, 65000} {
			t.Run(fmt.Sprint(transport, size), func(t *testing.T) {
				updates, plain := countDistant(t, transport, "g", size), countDistant(t, transport, "plain", size)
				t.Logf("%d updates, and %d plain messages", updates, plain)
				if updates*10 < plain*9 {
					t.Error("LINK: flow control wastes the link")
				}
			})
		}
	}
}

func countDistant(t *testing.T, transport, group string, size int) (delivered int) {
	inWorld(t, scenario.Config{TCP: transport == "tcp", Delay: 20 * time.Millisecond}, func(w *world) {
		w.setBandwidth(1e9)
		n := 0
		for _, host := range hosts {
			m := w.holder(host, func(r *vsync.Replica) {
				event := r.Event
				r.Apply = func(*vsync.Message) { w.locked(func() { n++ }) }
				r.Event = func(ev vsync.Event) { w.locked(func() { n++ }); event(ev) }
			})
			noError(w.t, m.Join(w.t.Context(), "plain"))
		}
		w.sleep(time.Second)
		w.flood(w.members[0], group, size)
		w.sleep(5 * time.Second)
		delivered = n / len(hosts)
	})
	return delivered
}
