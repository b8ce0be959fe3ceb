// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"net/netip"
	"slices"

	"evensong/internal/server/streams"
	"evensong/internal/server/transport"
	"evensong/internal/sim/network"
)

// These are the settings of a real daemon on TCP.
const (
	largerPacketBytes = 8832
	streamQueueBytes  = 64 << 20
)

// A carrier connects a daemon process to the others over TCP. It runs the real port and transport, with their
// goroutines, on the connections of the cluster.
type carrier struct {
	d    *daemon
	port *streams.Port
	ring *streams.Transport
}

// newCarrier opens the port of a process that starts.
func newCarrier(d *daemon) *carrier {
	l, _ := d.ListenForDaemon(port) // no program gets this port
	l.Resets = true
	k := &carrier{d: d}
	k.port = streams.NewPort(streams.Config{Dial: l.DialAsDaemon, Addr: d.Addr})
	k.ring = k.port.Carry(streams.RingConfig{QueueBytes: streamQueueBytes, Wake: k.wake, Stats: new(transport.Stats)})
	k.port.Serve(streams.Entrance{Listener: l})
	return k
}

// wake lets the process read its streams.
func (k *carrier) wake() {
	k.d.Net.Lock()
	defer k.d.Net.Unlock()
	k.d.Net.Soon(network.Turn{From: k.d.Index, To: -1}, func() {
		if k.d.carrier == k {
			k.d.run(func() { k.ring.Receive(k) })
		}
	})
}

// HandleDatagrams implements [streams.Receiver].
func (k *carrier) HandleDatagrams(datagrams []transport.Datagram) (isValid bool) {
	d := k.d
	for _, g := range datagrams {
		d.node.HandleDatagram(d.clock(), g.From, slices.Clone(g.Bytes), nil, &d.fx)
		d.perform()
	}
	return true
}

// HandleRefusal implements [streams.Receiver].
func (k *carrier) HandleRefusal(at netip.AddrPort) { k.d.handleRefusal(at) }
