// SPDX-License-Identifier: Apache-2.0

// Package testwire runs real daemons in virtual time, behind a dialer that can delay, hold, drop, count or rewrite the
// frames of their clients. It imports neither replicated nor daemon, so the tests inside those packages can use it.
//
// A test changes the exported fields of a [Cluster] and its daemons only inside [Cluster.Set] or [Cluster.Change].
package testwire

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
)

// Space is the space that the methods of a cluster read.
const Space = "test"

// A Cluster has the daemons a, b, c and so on, at the addresses "a:1", "b:1" and "c:1". All of them vote, and their
// data is in memory.
type Cluster struct {
	Daemons []*Daemon

	Delay  time.Duration // the longest time that a frame travels
	Drop   int           // so many operations get lost
	Outage bool          // updates, reads and keepalives get lost, and DATA frames say that nothing commits
	Advice string        // replaces the sentence of DATA frames, unless it is empty

	// Unless it is zero, Epoch and IDs replace the identity of the data. Without IDs, the daemons seem to be of 0.8.0.
	Epoch update.Epoch
	IDs   frame.NativeDataIDs

	// Filter returns the frames that travel in place of one. It runs with the lock, before the other faults. Nil keeps
	// all frames.
	Filter func(Frame) []Frame

	t   testing.TB
	rig *testrig.Rig

	mu      sync.Mutex
	counts  Counts
	updates [][]byte // the latest ones that have reached a daemon
}

// Counts are the numbers of frames that have passed.
type Counts struct {
	Updates int // to the daemons
	Shared  int // operations that have left their clients in shared updates
	Refused int // requests
}

// A Daemon is a daemon, and the faults of the connections to it.
type Daemon struct {
	Down   bool               // it refuses connections
	Silent bool               // it accepts connections, and then neither gets requests nor sends pings
	Alone  bool               // it has an outage: see Cluster.Outage
	Holds  []frame.NativeType // frames of these types wait until the list changes

	name     string
	server   *setup.Daemon
	settings config.Config // for the next reload
	wires    map[*wire]bool
}

// Results are the types for [Daemon.Holds] that let a daemon seem to lag behind the others.
var Results = []frame.NativeType{
	frame.NativeAnswer, frame.NativeReady, frame.NativeCopy, frame.NativeChange, frame.NativeKept, frame.NativeMessage,
}

// New starts a cluster, and returns when updates commit. Call it in synctest.Test. The daemons stop with the test.
func New(t testing.TB, daemons int) *Cluster { return start(t, testrig.New(t), daemons) }

// InRealTime starts a single daemon for a benchmark, or for a test in which a goroutine waits for a mutex.
func InRealTime(t testing.TB) *Cluster { return start(t, testrig.OnSockets(t), 1) }

func start(t testing.TB, rig *testrig.Rig, daemons int) *Cluster {
	t.Helper()
	c, ports := &Cluster{t: t, rig: rig}, make([]uint16, daemons)
	for i := range ports {
		c.Daemons = append(c.Daemons, &Daemon{name: string(rune('a' + i)), wires: map[*wire]bool{}})
		if rig.Virtual != nil {
			ports[i] = uint16(1 + i)
		}
	}
	for i, d := range c.Daemons {
		d.settings = setup.Loopback("test", ports, func(i int) string { return c.Daemons[i].name })
		d.settings.Local = config.Local{Listen: []string{}, UnixSockets: []string{}}
		d.server = rig.Serve(d.settings, i, nil, testrig.NewCluster, func(cfg *setup.Config) {
			cfg.Listen = nil
			cfg.Reread = func(context.Context) (config.Config, error) { return d.settings, nil }
		})
		c.inLoop(d, func(m *node.Machine, now time.Duration, fx *node.Effects) {
			m.SetListeners(now, []string{d.name + ":1"}, fx)
		})
	}
	t.Cleanup(c.stop)
	c.awaitCommits()
	return c
}

// stop ends all connections. Virtual time stops with the test, so their delayed frames must end before it.
func (c *Cluster) stop() {
	var all []*wire
	c.Set(func() {
		c.Delay = 0
		for _, d := range c.Daemons {
			for w := range d.wires {
				w.close()
				all = append(all, w)
			}
		}
	})
	for _, w := range all {
		w.work.Wait()
	}
}

// Isolate cuts a daemon off from the other daemons, or connects it again. Its clients stay connected.
func (c *Cluster) Isolate(daemon int, isApart bool) {
	part := 0
	if isApart {
		part = 1 + daemon
	}
	c.rig.Host(c.Daemons[daemon].settings.Daemons[daemon].Addr).SetPart(part)
}

// awaitCommits waits until all daemons are in one ring, in which updates commit.
func (c *Cluster) awaitCommits() {
	c.t.Helper()
	for _, d := range c.Daemons {
		testwait.Until(c.t, func() (isReady bool) {
			c.inLoop(d, func(m *node.Machine, _ time.Duration, _ *node.Effects) {
				isReady = m.DataStatus().Commits && len(m.Configuration().Members) == len(c.Daemons)
			})
			return isReady
		}, "commits at daemon ", d.name)
	}
}

// inLoop calls f in the event loop of a daemon.
func (c *Cluster) inLoop(d *Daemon, f func(*node.Machine, time.Duration, *node.Effects)) {
	c.t.Helper()
	c.Check(d.server.Change(context.Background(), f))
}

// Check ends the test if there is an error.
func (c *Cluster) Check(errs ...error) {
	c.t.Helper()
	err := errors.Join(errs...)
	if err != nil {
		c.t.Fatal(err)
	}
}

// Dial is for client.WithDialFunc. It connects to the daemon whose name is the host.
func (c *Cluster) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	d := c.Daemons[address[0]-'a']
	c.mu.Lock()
	isDown := d.Down
	c.mu.Unlock()
	if isDown {
		return nil, errors.New("the daemon is down")
	}
	far, err := d.server.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return c.connect(d, far), nil
}

// Set calls f, which may change the faults. Clients get no notice.
func (c *Cluster) Set(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	for _, d := range c.Daemons {
		for w := range d.wires {
			w.up.release(d.Holds)
			w.down.release(d.Holds)
		}
	}
}

// Change is Set, but each client then gets its last DATA frame again, with the present faults.
func (c *Cluster) Change(f func()) {
	c.Set(func() {
		f()
		for _, d := range c.Daemons {
			for w := range d.wires {
				if w.report != nil {
					w.pass(Frame{frame.NativeData, w.report}, &w.down)
				}
			}
		}
	})
}

// SetDelay sets [Cluster.Delay].
func (c *Cluster) SetDelay(longest time.Duration) { c.Set(func() { c.Delay = longest }) }

// Lag holds back the [Results] of a daemon, or lets them pass.
func (c *Cluster) Lag(daemon int, isLate bool) {
	c.Set(func() {
		c.Daemons[daemon].Holds = nil
		if isLate {
			c.Daemons[daemon].Holds = Results
		}
	})
}

// Cut ends the connections of a daemon that have completed their handshake.
func (c *Cluster) Cut(daemon int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range c.Daemons[daemon].wires {
		if w.isOpen {
			w.close()
		}
	}
}

// Counts returns the counts since the start, or since the last change of the access rules.
func (c *Cluster) Counts() Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts
}
