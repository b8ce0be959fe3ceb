// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"

	"evensong/replicated"
)

// streamNetwork has the connections between programs, and between daemons on TCP. The mutex of the cluster guards
// it.
type streamNetwork struct {
	listeners map[string]*listener // by address
	changed   sync.Cond            // signaled when Accept may continue
	dialed    int                  // connections so far
	open      []*stream            // the ends that are not closed
	exits     sync.WaitGroup       // of the goroutines of daemons
}

// wake lets each call that waits check whether it can continue.
func (n *streamNetwork) wake() {
	n.changed.Broadcast()
	for _, s := range n.open {
		s.changed.Broadcast()
	}
}

// An owner is the process that has a listener and its connections.
type owner struct {
	c          *Cluster
	machine    *daemon
	isOfDaemon bool // otherwise it is a program
	hasExited  bool
}

// isPaused reports whether the process can neither dial, write nor close. Its reads continue, because they stand for
// the kernel's buffer.
func (o *owner) isPaused() bool { return o.isOfDaemon && !o.hasExited && o.machine.paused }

// Streams returns the [replicated.Streams] for a program on the machine of a daemon. It listens at an address such as
// "a:4900". After Close, you can call Streams with the same port again, as a restarted program does.
//
// Its connections behave like TCP. They have the delay of [Config.Delay] and [Cluster.SetDelay], and their bytes wait
// while a partition or a [Cluster.Stall] lasts. Retransmissions back off, so bytes can wait up to two minutes longer
// than a long partition. The connections belong to the program, so they survive [Cluster.Crash] and
// [Cluster.Pause].
//
// Any goroutine may call Streams. If the daemon is unknown or the port is in use, it marks the test as failed, and
// returns Streams whose calls fail.
func (c *Cluster) Streams(daemon string, port int) replicated.Streams {
	c.t.Helper()
	l := newListener(c, c.named(daemon), net.JoinHostPort(daemon, strconv.Itoa(port)))
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case l.machine == nil:
		l.refusal = fmt.Errorf("the cluster has no daemon %q", daemon)
	case port < 1 || port > math.MaxUint16:
		l.refusal = fmt.Errorf("use a port from 1 to %d", math.MaxUint16)
	case strconv.Itoa(port) == portText:
		l.refusal = errors.New("the daemon has this port; use another one")
	case c.streams.listeners[l.address] != nil:
		l.refusal = errors.New("the port is in use; close its Streams first, or use another port")
	default:
		c.streams.listeners[l.address] = l
		return l
	}
	c.t.Errorf("streams at %s: %v", l.address, l.refusal)
	return l
}

// A listener implements [replicated.Streams]. The mutex of the cluster guards it.
type listener struct {
	*owner
	address string
	refusal error     // why it does not listen
	pending []*stream // connected, and not accepted
}

func newListener(c *Cluster, machine *daemon, address string) *listener {
	return &listener{owner: &owner{c: c, machine: machine}, address: address}
}

// Addr implements [net.Listener].
func (l *listener) Addr() net.Addr { return addr{"tcp", l.address} }

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	for {
		switch {
		case l.refusal != nil:
			return nil, l.refusal
		case l.c.stopped || l.c.streams.listeners[l.address] != l:
			return nil, net.ErrClosed
		case len(l.pending) > 0:
			s := l.pending[0]
			l.pending = l.pending[1:]
			return s, nil
		}
		l.c.streams.changed.Wait()
	}
}

// Close implements [net.Listener]. Accepted and dialed connections stay open.
func (l *listener) Close() error {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.c.streams.listeners[l.address] == l {
		delete(l.c.streams.listeners, l.address)
	}
	for _, s := range l.pending {
		s.close()
	}
	l.pending = nil
	l.c.streams.changed.Broadcast()
}

// Dial implements [replicated.Streams]. It takes a round trip, and repeats its attempt while a partition lasts.
func (l *listener) Dial(ctx context.Context, address string) (net.Conn, error) {
	s, err := l.dial(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: addr{"tcp", address}, Err: err}
	}
	return s, nil
}

// dialResult is the end of a handshake.
type dialResult struct {
	stream *stream
	err    error
}

func (l *listener) dial(ctx context.Context, address string) (*stream, error) {
	c := l.c
	host, _, _ := net.SplitHostPort(address)
	to := c.named(host)
	if l.refusal != nil {
		return nil, l.refusal
	}
	if to == nil {
		return nil, errors.New("no machine of the test has this address; use DAEMON:PORT")
	}
	result := make(chan dialResult, 1)
	isOver := false
	var attempt func()
	attempt = func() {
		if isOver || l.hasExited {
			return
		}
		c.after(dialAgain, attempt)
		l.handshake(to, func(trip time.Duration) {
			if !isOver && !l.hasExited {
				isOver = true
				result <- l.connect(address, trip)
			}
		})
	}
	c.mu.Lock()
	c.soon(turn{from: l.machine.i, to: to.i}, func() {
		if l.isPaused() {
			l.machine.run(attempt)
		} else {
			attempt()
		}
	})
	c.mu.Unlock()
	var err error
	select {
	case r := <-result:
		return r.stream, r.err
	case <-ctx.Done():
		err = ctx.Err()
	case <-c.clock.done:
		err = errStopped
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	isOver = true
	if len(result) > 0 {
		r := <-result
		return r.stream, r.err
	}
	return nil, err
}

// handshake sends a packet to a machine, and calls done with the round trip if the answer arrives.
func (l *listener) handshake(to *daemon, done func(trip time.Duration)) {
	c, began := l.c, l.c.now()
	c.transmit(l.machine, to, 0, func() {
		c.transmit(to, l.machine, 0, func() { done(c.now() - began) })
	})
}

// connect returns the dialer's end of a new connection, and passes the other end to the listener at an address.
func (l *listener) connect(address string, trip time.Duration) dialResult {
	c, n := l.c, &l.c.streams
	peer := n.listeners[address]
	if peer == nil {
		return dialResult{err: syscall.ECONNREFUSED}
	}
	n.dialed++
	local := net.JoinHostPort(l.machine.name, strconv.Itoa(10000+n.dialed%50000))
	dialed := &stream{owner: l.owner, id: n.dialed, local: local}
	accepted := &stream{owner: peer.owner, id: n.dialed, local: address}
	dialed.out, accepted.out = newFlow(dialed, accepted, trip), newFlow(accepted, dialed, trip)
	dialed.in, accepted.in = accepted.out, dialed.out
	dialed.changed.L, accepted.changed.L = &c.mu, &c.mu
	n.open = append(n.open, dialed, accepted)
	peer.pending = append(peer.pending, accepted)
	n.changed.Broadcast()
	return dialResult{stream: dialed}
}
