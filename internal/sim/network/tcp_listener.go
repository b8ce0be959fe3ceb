// SPDX-License-Identifier: Apache-2.0

package network

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"time"
)

// DialAgain is the time between two attempts to reach a machine that does not answer.
const DialAgain = time.Second

// A port is one end of a TCP connection, or the place of a listener.
type port struct {
	machine *Machine
	number  uint16
}

// An owner is the process that has a listener and its connections.
type owner struct {
	n          *Network
	machine    *Machine
	isOfDaemon bool // otherwise it is a program
	hasExited  bool
	// Resets makes Close reset a connection, as a daemon does with those of its ring.
	Resets bool
}

// isPaused reports whether the process can neither dial, write nor close. Its reads continue, because they stand for
// the kernel's buffer.
func (o *owner) isPaused() bool { return o.isOfDaemon && !o.hasExited && o.machine.Paused }

// addrOf returns an address as the process sees it. Daemons need IP addresses, and programs get names.
func (o *owner) addrOf(p port) net.Addr {
	if o.isOfDaemon {
		return net.TCPAddrFromAddrPort(netip.AddrPortFrom(p.machine.Addr.Addr(), p.number))
	}
	return Addr{"tcp", net.JoinHostPort(p.machine.Name, strconv.Itoa(int(p.number)))}
}

// A Listener accepts connections at a port, and dials for the same process.
type Listener struct {
	*owner
	at      port
	pending []*stream // connected, and not accepted
}

// Listen opens a port for a program. Its connections survive a pause and the end of the machine's daemon.
func (m *Machine) Listen(number uint16) (*Listener, error) {
	l := &Listener{owner: &owner{n: m.Net, machine: m}, at: port{m, number}}
	if m.Net.listeners[l.at] != nil {
		return nil, syscall.EADDRINUSE
	}
	m.Net.listeners[l.at] = l
	return l, nil
}

// ListenForDaemon opens a port for the machine's daemon. It lasts at most until EndDaemon.
func (m *Machine) ListenForDaemon(number uint16) (*Listener, error) {
	l, err := m.Listen(number)
	if err == nil {
		l.isOfDaemon = true
		m.daemonPorts = append(m.daemonPorts, l)
	}
	return l, err
}

// Dial connects a program on the machine to an address. The caller does not hold the mutex.
func (m *Machine) Dial(ctx context.Context, address string) (net.Conn, error) {
	return (&owner{n: m.Net, machine: m}).Dial(ctx, address)
}

// Addr implements [net.Listener].
func (l *Listener) Addr() net.Addr { return l.addrOf(l.at) }

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	l.n.Lock()
	defer l.n.Unlock()
	for {
		switch {
		case l.n.Stopped || l.n.listeners[l.at] != l:
			return nil, net.ErrClosed
		case len(l.pending) > 0:
			s := l.pending[0]
			l.pending = l.pending[1:]
			return s, nil
		}
		l.n.accepts.Wait()
	}
}

// Close implements [net.Listener]. Accepted and dialed connections stay open.
func (l *Listener) Close() error {
	l.n.Lock()
	defer l.n.Unlock()
	l.close()
	return nil
}

func (l *Listener) close() {
	if l.n.listeners[l.at] == l {
		delete(l.n.listeners, l.at)
	}
	for _, s := range l.pending {
		s.close()
	}
	l.pending = nil
	l.n.accepts.Broadcast()
}

// Dial connects to HOST:PORT, where HOST is the name or the IP address of a machine. It takes a round trip, and repeats
// its attempt while a partition lasts.
func (o *owner) Dial(ctx context.Context, address string) (net.Conn, error) {
	s, err := o.dial(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: Addr{"tcp", address}, Err: err}
	}
	return s, nil
}

// DialAsDaemon is Dial with the timeout of a daemon's own dialer.
func (l *Listener) DialAsDaemon(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return l.Dial(ctx, address)
}

// dialResult is the end of a handshake.
type dialResult struct {
	stream *stream
	err    error
}

func (o *owner) dial(ctx context.Context, address string) (*stream, error) {
	n := o.n
	host, text, _ := net.SplitHostPort(address)
	number, _ := strconv.ParseUint(text, 10, 16) // nothing listens at port 0
	n.Lock()
	to := n.find(host, uint16(number))
	n.Unlock()
	if to == nil {
		return nil, errors.New("no machine of the test has this address; use DAEMON:PORT")
	}
	result := make(chan dialResult, 1)
	isOver := false
	var attempt func()
	attempt = func() {
		if isOver || o.hasExited {
			return
		}
		n.After(DialAgain, attempt)
		o.handshake(to, func(trip time.Duration) {
			if !isOver && !o.hasExited {
				isOver = true
				result <- o.connect(port{to, uint16(number)}, trip)
			}
		})
	}
	n.Lock()
	n.Soon(Turn{From: o.machine.Index, To: to.Index}, func() {
		if o.isPaused() {
			o.machine.Run(attempt)
		} else {
			attempt()
		}
	})
	n.Unlock()
	var err error
	select {
	case r := <-result:
		return r.stream, r.err
	case <-ctx.Done():
		err = ctx.Err()
	case <-n.done:
		err = ErrStopped
	}
	n.Lock()
	defer n.Unlock()
	isOver = true
	if len(result) > 0 {
		r := <-result
		return r.stream, r.err
	}
	return nil, err
}

// handshake sends a packet to a machine, and calls done with the round trip if the answer arrives.
func (o *owner) handshake(to *Machine, done func(trip time.Duration)) {
	began := o.n.Now()
	o.machine.transmit(to, 0, func() {
		to.transmit(o.machine, 0, func() { done(o.n.Now() - began) })
	})
}

// connect returns the dialer's end of a new connection, and passes the other end to the listener at an address.
func (o *owner) connect(address port, trip time.Duration) dialResult {
	n := o.n
	peer := n.listeners[address]
	if peer == nil {
		return dialResult{err: syscall.ECONNREFUSED}
	}
	n.dialed++
	local := port{o.machine, uint16(10000 + n.dialed%50000)}
	dialed := &stream{owner: o, id: n.dialed, local: local}
	accepted := &stream{owner: peer.owner, id: n.dialed, local: address}
	dialed.out, accepted.out = newFlow(dialed, accepted, trip), newFlow(accepted, dialed, trip)
	dialed.in, accepted.in = accepted.out, dialed.out
	dialed.Changed.L, accepted.Changed.L = n, n
	n.open = append(n.open, dialed, accepted)
	peer.pending = append(peer.pending, accepted)
	n.accepts.Broadcast()
	return dialResult{stream: dialed}
}
