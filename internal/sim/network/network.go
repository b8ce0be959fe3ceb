// SPDX-License-Identifier: Apache-2.0

// Package network connects the machines of a test in the virtual time of [testing/synctest]. It models the links with
// their faults, and TCP on top of them. Package rig runs real daemons on it, and evensongtest runs its own.
//
//	network.go  machines, partitions and pauses    clock.go    events in virtual time
//	links.go    delay, loss and bandwidth          history.go  the log that a failed test prints
//	tcp_*.go    listeners, connections and flows   endpoint.go deadlines of connections
//
// The mutex of a Network guards all state in this package. The caller holds it, except for Stop and for the methods of
// listeners and connections. Events run with it.
package network

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// ErrStopped is the error of a connection after the end of its network.
var ErrStopped = errors.New("the cluster of the test has stopped")

// A Network has the machines of a test, and their clock.
type Network struct {
	sync.Mutex
	clock
	History History

	Rand     *rand.Rand
	Delay    time.Duration // of each link, in addition to that of a local network. Set it before the first packet
	Machines []*Machine
	Stopped  bool

	listeners map[port]*Listener
	accepts   sync.Cond // signaled when Accept may continue
	dialed    int       // connections so far
	open      []*stream // the ends that are not closed
}

// A Machine is a host in the network.
type Machine struct {
	Net   *Network
	Index int // in Net.Machines
	Name  string
	Addr  netip.AddrPort // of its daemon

	Part   int  // it reaches the machines of the same part
	Paused bool // its daemon does not run, but its programs do
	Faults
	// Rand draws the delays of its packets. A machine whose goroutines send needs a generator of its own, so that their
	// order does not matter.
	Rand *rand.Rand

	links       []*Link  // by the index of the receiver
	waiting     []func() // actions of the paused daemon
	daemonPorts []*Listener
}

// New starts a network without machines. The caller must call Stop before its bubble ends.
func New(seed uint64) *Network {
	n := &Network{Rand: rand.New(rand.NewPCG(seed, 0)), listeners: map[port]*Listener{}}
	n.accepts.L = n
	n.History.clock, n.History.seed = &n.clock, seed
	n.init()
	go n.run(n.step)
	return n
}

// step performs the events that are due, unless the network has stopped.
func (n *Network) step() bool {
	n.Lock()
	defer n.Unlock()
	if !n.Stopped {
		n.advance()
	}
	return !n.Stopped
}

// Stop ends the events and all connections.
func (n *Network) Stop() {
	n.Lock()
	n.Stopped = true
	n.stop()
	n.accepts.Broadcast()
	for _, s := range n.open {
		s.Changed.Broadcast()
	}
	n.Unlock()
	<-n.done
}

// Add adds a machine.
func (n *Network) Add(name string, addr netip.AddrPort) *Machine {
	m := &Machine{Net: n, Index: len(n.Machines), Name: name, Addr: addr, Rand: n.Rand}
	n.Machines = append(n.Machines, m)
	return m
}

// find returns the machine with a name or an IP address, or nil. Among machines with one address, the port decides.
func (n *Network) find(host string, number uint16) (found *Machine) {
	ip, _ := netip.ParseAddr(host)
	for _, m := range n.Machines {
		if m.Name == host || m.Addr == netip.AddrPortFrom(ip, number) {
			return m
		}
		if m.Addr.Addr() == ip {
			found = m
		}
	}
	return found
}

// Run performs an action of the machine's daemon. During a pause, the action waits for Resume.
func (m *Machine) Run(do func()) {
	if m.Paused {
		m.waiting = append(m.waiting, do)
	} else {
		do()
	}
}

// Resume ends a pause, and performs the actions that have waited.
//
// Each connection of the daemon gets an instant of its own, because the transport orders their datagrams by the times
// of the reads. A close gets the next instant, because it would race with the connection's reader.
func (m *Machine) Resume() {
	n, waiting := m.Net, m.waiting
	m.Paused, m.waiting = false, nil
	for i, s := range n.open {
		if s.machine == m && s.isOfDaemon {
			delay := time.Duration(2*i + 1)
			s.writesAt, s.closesAt = n.Now()+delay, n.Now()+delay+1
			n.After(delay, s.Changed.Broadcast)
			n.After(delay+1, s.Changed.Broadcast)
		}
	}
	for _, do := range waiting {
		do()
	}
}

// EndDaemon does what the kernel does when the daemon's process ends: it resets its connections, and refuses further
// ones. The actions of a paused daemon never happen.
func (m *Machine) EndDaemon() {
	m.Paused, m.waiting = false, nil
	for _, l := range m.daemonPorts {
		l.hasExited = true
		l.close()
	}
	m.daemonPorts = nil
	for _, s := range slices.Clone(m.Net.open) {
		if s.machine == m && s.isOfDaemon {
			s.close()
		}
	}
}
