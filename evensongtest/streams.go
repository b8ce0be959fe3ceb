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

// streamNetwork has the connections between programs. The mutex of the cluster guards it.
type streamNetwork struct {
	listeners map[string]*listener // by address
	changed   sync.Cond            // signaled when Accept, Read or Write may continue
	dialed    int                  // connections so far
}

// Streams returns the [replicated.Streams] for a program on the machine of a daemon. It listens at an address such as
// "a:4900". After Close, you can call Streams with the same port again, as a restarted program does.
//
// Its connections behave like TCP. They have the delay of [Config.Delay] and [Cluster.SetDelay], and their bytes wait
// while a partition lasts. They belong to the program, so they survive [Cluster.Crash] and [Cluster.Pause].
//
// Any goroutine may call Streams. If the daemon is unknown or the port is in use, it marks the test as failed, and
// returns Streams whose calls fail.
func (c *Cluster) Streams(daemon string, port int) replicated.Streams {
	c.t.Helper()
	l := &listener{c: c, machine: c.named(daemon), address: net.JoinHostPort(daemon, strconv.Itoa(port))}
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
	c       *Cluster
	machine *daemon
	address string
	refusal error     // why it does not listen
	pending []*stream // connected, and not accepted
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
	if l.c.streams.listeners[l.address] == l {
		delete(l.c.streams.listeners, l.address)
	}
	for _, s := range l.pending {
		s.close()
	}
	l.pending = nil
	l.c.streams.changed.Broadcast()
	return nil
}

// Dial implements [replicated.Streams]. It takes a round trip, and repeats its attempt while a partition lasts.
func (l *listener) Dial(ctx context.Context, address string) (net.Conn, error) {
	s, err := l.dial(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: addr{"tcp", address}, Err: err}
	}
	return s, nil
}

func (l *listener) dial(ctx context.Context, address string) (*stream, error) {
	host, _, _ := net.SplitHostPort(address)
	to := l.c.named(host)
	if l.refusal != nil {
		return nil, l.refusal
	}
	if to == nil {
		return nil, errors.New("no machine of the test has this address; use DAEMON:PORT")
	}
	for {
		pause, isAnswered := l.handshake(to)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if isAnswered {
			return l.connect(address)
		}
	}
}

// handshake returns the time until a machine answers, or until the next attempt.
func (l *listener) handshake(to *daemon) (pause time.Duration, isAnswered bool) {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	if l.c.stopped {
		return 0, true
	}
	there, arrives := l.c.transmit(l.machine, to, 0)
	back, returns := l.c.transmit(to, l.machine, 0)
	if !arrives || !returns {
		return dialAgain, false
	}
	return there + back, true
}

// connect returns the dialer's end of a new connection, and passes the other end to the listener at an address.
func (l *listener) connect(address string) (*stream, error) {
	c := l.c
	c.mu.Lock()
	defer c.mu.Unlock()
	peer := c.streams.listeners[address]
	if c.stopped {
		return nil, errStopped
	}
	if peer == nil {
		return nil, syscall.ECONNREFUSED
	}
	c.streams.dialed++
	local := net.JoinHostPort(l.machine.name, strconv.Itoa(10000+c.streams.dialed%50000))
	out, in := newFlow(l.machine, peer.machine), newFlow(peer.machine, l.machine)
	peer.pending = append(peer.pending, &stream{c: c, local: address, remote: local, in: out, out: in})
	c.streams.changed.Broadcast()
	return &stream{c: c, local: local, remote: address, in: in, out: out}, nil
}
