// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/sim/network"
	"evensong/internal/sim/virtual"
	"evensong/replicated"
)

const (
	// settleTime is how long the daemons have to notice a change, which takes them about a second. settleStep is the
	// time between two checks.
	settleTime = time.Minute
	settleStep = 5 * time.Millisecond
)

// Config configures a cluster. The zero value is the configuration of the function [Start].
type Config struct {
	// Seed chooses the delays in the network and all other random numbers of the daemons. Zero is a seed like any
	// other: without Seed, a test does the same in each run.
	Seed uint64

	// Delay is how long a packet takes from one daemon to another, which is half of a round trip. Zero means a local
	// network. [Cluster.SetDelay] changes it for one link.
	Delay time.Duration

	// Transport is how the daemons talk to each other: "udp" or "tcp", like the setting of that name. Empty means
	// "udp". With "tcp", the daemons run their real code for connections on a model of TCP, which has congestion
	// control and retransmission timeouts.
	Transport string

	// Only the tests of this package set these fields.
	rollCall membership.RollCall
	voters   string              // separated by spaces; empty: the default voters
	tune     *func(*node.Config) // see faults.configure; a pointer keeps Config comparable
	refuses  bool                // the machine of a crashed daemon reports UDP datagrams as refused
}

// amendConfig lets the tests of this package run each other with another configuration. It may be nil.
var amendConfig func(testing.TB, *Config)

// Cluster is a set of daemons on a simulated network, each on a machine of its own. Its methods end the test if they
// fail, so only the goroutine of the test may call them. [Cluster.From] and [Cluster.Streams] are exceptions.
type Cluster struct {
	t    testing.TB
	seed uint64

	tokenTimeout time.Duration
	cfg          Config

	net     *network.Network // its mutex guards everything below, also in daemons and connections
	daemons []*daemon
	conns   []*conn
	dialed  uint64         // connections so far
	exits   sync.WaitGroup // of the goroutines of daemons on TCP
}

// Start starts a cluster of daemons with these names, and returns when they are connected. The cluster stops at the end
// of the test. Call Start in a function that [synctest.Test] runs.
func Start(t testing.TB, daemons ...string) *Cluster {
	t.Helper()
	return Config{}.Start(t, daemons...)
}

// Start is like the function [Start], with this configuration.
func (cfg Config) Start(t testing.TB, daemons ...string) *Cluster {
	t.Helper()
	return cfg.start(t, 0, daemons)
}

// start starts a cluster with a token timeout. Zero is the default.
func (cfg Config) start(t testing.TB, tokenTimeout time.Duration, daemons []string) *Cluster {
	t.Helper()
	if !inBubble() {
		t.Fatal("evensongtest needs virtual time: call Start in a function that synctest.Test of testing/synctest runs")
	}
	if amendConfig != nil {
		amendConfig(t, &cfg)
	}
	if !slices.Contains([]string{"", "udp", "tcp"}, cfg.Transport) {
		t.Fatalf(`start: Transport is %q; use "udp" or "tcp"`, cfg.Transport)
	}
	c := &Cluster{t: t, seed: cfg.Seed, tokenTimeout: tokenTimeout, cfg: cfg}
	for i, name := range daemons {
		if err := checkName(name); err != nil {
			t.Fatalf("start daemon %q: %v", name, err)
		}
		if slices.Contains(daemons[:i], name) {
			t.Fatalf("start daemon %q: two daemons have this name", name)
		}
	}
	if len(daemons) == 0 {
		t.Fatal("start: no daemon; give at least one name")
	}
	if cfg.Delay < 0 {
		t.Fatalf("start: Delay is %v; use zero for a local network", cfg.Delay)
	}
	c.net = network.New(cfg.Seed)
	t.Cleanup(c.stop)
	c.net.Lock()
	c.net.Delay = cfg.Delay
	for _, name := range daemons {
		d := c.add(name)
		if cfg.tune != nil {
			d.faults.configure = *cfg.tune
		}
	}
	c.net.History.Add("", "start "+strings.Join(daemons, " "))
	for _, d := range c.daemons {
		d.start()
	}
	c.net.Unlock()
	c.settle("start")
	return c
}

// add adds the machine of a daemon.
func (c *Cluster) add(name string) *daemon {
	d := &daemon{Machine: c.net.Add(name, virtual.Address(len(c.daemons))), c: c}
	c.daemons = append(c.daemons, d)
	return d
}

// inBubble reports whether the caller runs in virtual time.
func inBubble() (yes bool) {
	defer func() { yes = recover() == nil }()
	synctest.Wait() // panics elsewhere
	return
}

// checkName returns an error if a daemon cannot have a name.
func checkName(name string) error {
	const most = 19 // as in configuration files
	switch {
	case name == "" || len(name) > most:
		return fmt.Errorf("use 1 to %d characters", most)
	case strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune("#@:/", r) }):
		return fmt.Errorf("use letters and digits")
	}
	return nil
}

// stop ends the cluster, and all connections with it.
func (c *Cluster) stop() {
	c.net.Stop()
	c.net.Lock()
	for _, cn := range c.conns {
		cn.Changed.Broadcast()
	}
	for _, d := range c.daemons {
		d.closePort()
	}
	c.net.Unlock()
	c.exits.Wait()
	if c.t.Failed() {
		c.net.History.Log(c.t)
	}
}

// named returns the daemon with a name, or nil.
func (c *Cluster) named(name string) *daemon {
	for _, d := range c.daemons {
		if d.Name == name {
			return d
		}
	}
	return nil
}

// find returns the daemon with a name. It ends the test if there is none.
func (c *Cluster) find(op, name string) *daemon {
	c.t.Helper()
	d := c.named(name)
	if d == nil {
		c.t.Fatalf("%s: the cluster has no daemon %q", op, name)
	}
	return d
}

// settle waits until the daemons have noticed a change.
func (c *Cluster) settle(op string) {
	c.t.Helper()
	for begin := time.Now(); ; time.Sleep(settleStep) {
		c.net.Lock()
		i := slices.IndexFunc(c.daemons, func(d *daemon) bool { return d.node != nil && !d.Paused && !d.settled() })
		c.net.Unlock()
		if i < 0 {
			time.Sleep(settleStep) // until the programs have noticed it, too
			return
		}
		if time.Since(begin) > settleTime {
			c.t.Fatalf("%s: daemon %s has not noticed it for %v; please report this as a bug", op, c.daemons[i].Name, settleTime)
		}
	}
}

// change calls do for the daemons with these names, and waits until the others have noticed.
func (c *Cluster) change(op string, names []string, do func(*daemon)) {
	c.t.Helper()
	var list []*daemon
	for _, name := range names {
		list = append(list, c.find(op, name))
	}
	c.net.Lock()
	c.net.History.Add("", op+" "+strings.Join(names, " "))
	for _, d := range list {
		do(d)
	}
	c.net.Unlock()
	c.settle(op)
}

// Partition splits the network into parts. Each argument names the daemons of one part, separated by spaces. Daemons
// that no argument names are a further part. An earlier partition ends.
//
// Programs are in the part of the daemon for which they were opened. Partition returns when all daemons have noticed
// it. Programs notice it a moment later.
func (c *Cluster) Partition(parts ...string) {
	c.t.Helper()
	in := map[*daemon]int{}
	for i, part := range parts {
		for _, name := range strings.Fields(part) {
			d := c.find("partition", name)
			if _, twice := in[d]; twice {
				c.t.Fatalf("partition: daemon %s is in two parts", name)
			}
			in[d] = i + 1
		}
	}
	c.split("partition "+strings.Join(parts, " | "), in)
}

// Heal ends a partition. It returns when all daemons are connected.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.split("heal", nil)
}

// split moves each daemon to a part of the network.
func (c *Cluster) split(op string, in map[*daemon]int) {
	c.t.Helper()
	c.net.Lock()
	c.net.History.Add("", op)
	for _, d := range c.daemons {
		d.Part = in[d]
	}
	for _, cn := range c.conns {
		cn.push()
		cn.pull()
	}
	c.net.Unlock()
	c.settle(op)
}

// Pause stops daemons without ending them, as a debugger or a paused virtual machine does. It returns when the other
// daemons continue without them. Programs on their machines continue to run. On TCP, their machines still accept
// connections, but nothing answers on them.
func (c *Cluster) Pause(daemons ...string) {
	c.t.Helper()
	c.change("pause", daemons, func(d *daemon) { d.Paused = d.node != nil })
}

// Resume ends the pause of daemons. It returns when all daemons are connected.
func (c *Cluster) Resume(daemons ...string) {
	c.t.Helper()
	c.change("resume", daemons, func(d *daemon) {
		if d.Paused {
			d.resume()
		}
	})
}

// Crash kills daemons. Their disks keep what they have written. Crash returns when the other daemons continue without
// them. Programs on their machines continue to run, and connect to other daemons. On TCP, their machines reset the
// connections and refuse new ones, so the other daemons notice a crash sooner than a pause.
func (c *Cluster) Crash(daemons ...string) {
	c.t.Helper()
	c.change("crash", daemons, (*daemon).crash)
}

// Restart starts daemons that have crashed. It returns when all daemons are connected.
func (c *Cluster) Restart(daemons ...string) {
	c.t.Helper()
	c.change("restart", daemons, func(d *daemon) {
		if d.node == nil {
			d.start()
		}
	})
}

// Open opens a space of replicated data for a program on the machine of a daemon. The space closes at the end of the
// test.
func (c *Cluster) Open(daemon, space string, opts ...replicated.Option) *replicated.Space {
	c.t.Helper()
	c.find("open", daemon)
	s, err := replicated.Open(c.t.Context(), "", space, append([]replicated.Option{replicated.WithClient(c.From(daemon))}, opts...)...)
	if err != nil {
		c.t.Fatalf("at daemon %s: %v", daemon, err)
	}
	c.t.Cleanup(func() { s.Close() })
	return s
}

// Dial opens a session in the Evensong protocol for a program on the machine of a daemon. The session closes at the end
// of the test.
func (c *Cluster) Dial(daemon string, opts ...client.Option) *client.Conn {
	c.t.Helper()
	c.find("dial", daemon)
	s, err := client.Dial(c.t.Context(), "evensong://", append([]client.Option{c.From(daemon)}, opts...)...)
	if err != nil {
		c.t.Fatalf("at daemon %s: %v", daemon, err)
	}
	c.t.Cleanup(func() { s.Close() })
	return s
}

// From returns the option with which a program connects from the machine of a daemon. Use it for programs that connect
// by themselves:
//
//	client.Dial(ctx, "", c.From("a"))
//	vsync.Dial(ctx, "", vsync.WithClient(c.From("a")))
//	replicated.Open(ctx, "", "demo", replicated.WithClient(c.From("a")))
//
// An empty address means the daemon on this machine. The others have addresses such as "b:4803".
func (c *Cluster) From(daemon string) client.Option {
	d := c.named(daemon)
	return client.WithDialFunc(func(ctx context.Context, kind, address string) (net.Conn, error) {
		if d == nil {
			return nil, fmt.Errorf("the cluster of the test has no daemon %q", daemon)
		}
		return c.dial(ctx, d, kind, address)
	})
}
