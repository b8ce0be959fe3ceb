// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/server/streams"
	"evensong/internal/server/transport"
	"evensong/internal/sim/virtual"
)

// These are the settings of a real daemon on TCP.
const (
	largerPacketBytes = 8832
	connectTimeout    = 2 * time.Second
	streamQueueBytes  = 64 << 20
)

// A carrier connects a daemon process to the others over TCP. It runs the real port and transport, with their
// goroutines, on the connections of the cluster.
type carrier struct {
	*listener
	port *streams.Port
	ring *streams.Transport
}

// newCarrier opens the port of a process that starts.
func newCarrier(d *daemon) *carrier {
	c := d.c
	k := &carrier{listener: newListener(c, d, net.JoinHostPort(d.name, portText))}
	k.isOfDaemon = true
	c.streams.listeners[k.address] = k.listener
	k.port = streams.NewPort(streams.Config{Dial: k.dialDaemon, Addr: virtual.Address(d.i)})
	k.ring = k.port.Carry(streams.RingConfig{QueueBytes: streamQueueBytes, Wake: k.wake, Stats: new(transport.Stats)})
	k.port.Serve(streams.Entrance{Listener: k.listener})
	return k
}

func (k *carrier) dialDaemon(ctx context.Context, address string) (net.Conn, error) {
	if i := virtual.Index(netip.MustParseAddrPort(address), len(k.c.daemons)); i >= 0 {
		address = net.JoinHostPort(k.c.daemons[i].name, portText)
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	return k.Dial(ctx, address)
}

// wake lets the process read its streams.
func (k *carrier) wake() {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	k.c.soon(turn{from: k.machine.i, to: -1}, func() {
		if !k.hasExited {
			k.machine.run(func() { k.ring.Receive(k) })
		}
	})
}

// HandleDatagrams implements [streams.Receiver].
func (k *carrier) HandleDatagrams(datagrams []transport.Datagram) (isValid bool) {
	d := k.machine
	for _, g := range datagrams {
		d.node.HandleDatagram(d.clock(), g.From, slices.Clone(g.Bytes), nil, &d.fx)
		d.perform()
	}
	return true
}

// HandleRefusal implements [streams.Receiver].
func (k *carrier) HandleRefusal(at netip.AddrPort) { k.machine.handleRefusal(at) }

// resume lets the streams continue after a pause. Each gets an instant of its own, because the transport orders their
// datagrams by the times of the reads. A close gets the next instant, because it would race with the stream's reader.
func (k *carrier) resume() {
	for i, s := range k.c.streams.open {
		if s.owner == k.owner {
			delay := time.Duration(2*i + 1)
			s.writesAt, s.closesAt = k.c.now()+delay, k.c.now()+delay+1
			k.c.after(delay, s.changed.Broadcast)
			k.c.after(delay+1, s.changed.Broadcast)
		}
	}
}

// exit resets the connections of the process, and ends its goroutines. Further dials are refused.
func (k *carrier) exit() {
	k.hasExited = true
	k.close()
	for _, s := range slices.Clone(k.c.streams.open) {
		if s.owner == k.owner {
			s.close()
		}
	}
	k.c.streams.exits.Go(k.port.Close) // it needs the mutex
}
