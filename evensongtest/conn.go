// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"evensong/internal/sim/network"
)

const (
	// port is the port of each daemon, for programs and for other daemons.
	port     = 4803
	portText = "4803"
	// connBytes is the capacity of a connection in each direction. At the limit, its writer waits.
	connBytes = 64 << 10
)

// conn is the program's end of a connection with a daemon. The mutex of the cluster guards it.
type conn struct {
	network.Endpoint
	c      *Cluster
	from   *daemon // the daemon on the program's machine
	to     *daemon
	remote netip.AddrPort
	kind   string
	rnd    *rand.Rand // separate, so that programs do not change each other's delays
	id     uint64     // from the daemon; zero: none yet
	page   sharedPage

	up      []byte // written by the program, not read by the daemon
	pushing bool   // an event for up is scheduled
	stalled bool   // the daemon reads nothing for the moment

	down     []byte // from the daemon, on its way
	arriving bool   // an event for down is scheduled
	in       []byte // arrived, not read
	blocked  bool   // the daemon has more output than fits
	over     bool   // closed by the daemon
	eof      bool   // and the program has noticed it
}

// dial connects a program on the machine of a daemon.
func (c *Cluster) dial(ctx context.Context, from *daemon, kind, address string) (net.Conn, error) {
	failed := func(err error) error {
		return &net.OpError{Op: "dial", Net: kind, Addr: network.Addr{Kind: kind, Text: address}, Err: err}
	}
	to := from
	if kind != "unix" {
		host, p, err := net.SplitHostPort(address)
		if err == nil && host != "localhost" {
			to = c.named(host)
		}
		if err != nil || to == nil || p != portText {
			return nil, failed(fmt.Errorf("no daemon of the test has this address; use NAME:%d", port))
		}
	}
	pause := network.LocalTime
	for {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, failed(ctx.Err())
		}
		cn, err := c.connect(from, to, kind)
		if cn != nil {
			return cn, nil
		}
		if err != nil {
			return nil, failed(err)
		}
		pause = network.DialAgain
	}
}

// connect opens a connection. It returns nil if the daemon is out of reach.
func (c *Cluster) connect(from, to *daemon, kind string) (*conn, error) {
	c.net.Lock()
	defer c.net.Unlock()
	switch {
	case c.net.Stopped:
		return nil, network.ErrStopped
	case from.Part != to.Part:
		return nil, nil
	case to.node == nil:
		return nil, syscall.ECONNREFUSED
	}
	c.dialed++
	cn := &conn{c: c, from: from, to: to, kind: kind, rnd: rand.New(rand.NewPCG(c.seed, c.dialed))}
	trusted := netip.AddrFrom4([4]byte{127, 0, 0, 1}) // so programs on all hosts get the data
	cn.remote = netip.AddrPortFrom(trusted, uint16(10000+c.dialed%50000))
	cn.Changed.L = c.net
	if kind == "unix" {
		cn.page.reader = to.page.Reader()
	}
	c.conns = append(c.conns, cn)
	to.run(func() {
		cn.id = to.node.HandleAccept(to.clock(), kind == "unix", cn.remote, &to.fx)
		to.conns[cn.id] = cn
		to.perform()
	})
	return cn, nil
}

// isCut reports whether the network is split between the program and the daemon. Bytes then wait until it heals.
func (cn *conn) isCut() bool { return cn.from.Part != cn.to.Part }

// delay returns the delay of bytes.
func (cn *conn) delay() time.Duration {
	if cn.from != cn.to {
		return network.LocalTime + time.Duration(cn.rnd.Int64N(int64(network.LocalTime)))
	}
	return network.LocalTime/4 + time.Duration(cn.rnd.Int64N(int64(network.LocalTime/4)))
}

// push schedules the daemon's read of the program's output.
func (cn *conn) push() {
	if cn.pushing || cn.stalled || cn.over || cn.isCut() || len(cn.up) == 0 && !cn.Closed {
		return
	}
	cn.pushing = true
	cn.to.after(cn.delay(), func() {
		cn.pushing = false
		if cn.over || cn.isCut() {
			return
		}
		d := cn.to
		if len(cn.up) > 0 {
			n := d.node.HandleInput(d.clock(), cn.id, cn.up, &d.fx)
			cn.stalled = n < len(cn.up)
			cn.up = slices.Delete(cn.up, 0, n)
			cn.Changed.Broadcast()
		} else {
			cn.over = true
			delete(d.conns, cn.id)
			cn.forget()
			d.node.HandleClosed(d.clock(), cn.id, &d.fx)
		}
		d.perform()
		cn.push()
	})
}

// write lets the daemon write to the program, as far as the output fits. It reports whether to call it again.
func (cn *conn) write(room int) (again bool) {
	d := cn.to
	room -= len(cn.down) + len(cn.in)
	n, all := 0, true
	out := d.node.Output(cn.id, nil, slicesAtOnce)
	for _, b := range out {
		k := min(len(b), max(room-n, 0))
		cn.down = append(cn.down, b[:k]...)
		n += k
		all = all && k == len(b)
	}
	cn.blocked = !all
	if n > 0 {
		d.node.HandleWritten(d.clock(), cn.id, n, &d.fx)
	}
	cn.pull()
	return all && len(out) == slicesAtOnce
}

// pull schedules the arrival of the daemon's output at the program.
func (cn *conn) pull() {
	if cn.arriving || cn.isCut() || len(cn.down) == 0 && (!cn.over || cn.eof) {
		return
	}
	cn.arriving = true
	cn.c.net.After(cn.delay(), func() {
		cn.arriving = false
		if cn.isCut() {
			return
		}
		cn.in = append(cn.in, cn.down...)
		cn.down, cn.eof = cn.down[:0], cn.over
		cn.forget()
		cn.Changed.Broadcast()
	})
}

// end closes the connection at the daemon.
func (cn *conn) end() {
	if !cn.over {
		cn.over, cn.up = true, nil
		delete(cn.to.conns, cn.id)
		cn.Changed.Broadcast()
		cn.pull()
	}
}

// checkSuspect closes a connection if the machine of its program does not answer.
func (d *daemon) checkSuspect(id uint64) {
	cn := d.conns[id]
	if cn != nil && cn.isCut() {
		cn.end()
		d.node.HandleClosed(d.clock(), id, &d.fx)
		d.perform()
	}
}

// forget removes the connection from the cluster, when both ends know that it is over.
func (cn *conn) forget() {
	if i := slices.Index(cn.c.conns, cn); i >= 0 && cn.over && (cn.eof || cn.Closed) {
		cn.c.conns = slices.Delete(cn.c.conns, i, i+1)
	}
}

// Read implements [net.Conn].
func (cn *conn) Read(b []byte) (int, error) {
	cn.c.net.Lock()
	defer cn.c.net.Unlock()
	for {
		switch {
		case cn.Closed:
			return 0, net.ErrClosed
		case cn.Reads.Passed():
			return 0, os.ErrDeadlineExceeded
		case len(cn.in) > 0 || len(b) == 0:
			n := copy(b, cn.in)
			cn.in = slices.Delete(cn.in, 0, n)
			if cn.blocked && len(cn.in) < connBytes/2 {
				cn.blocked = false
				cn.to.after(cn.delay(), func() {
					cn.to.outputs = append(cn.to.outputs, cn.id)
					cn.to.perform()
				})
			}
			return n, nil
		case cn.eof:
			return 0, io.EOF
		case cn.c.net.Stopped:
			return 0, network.ErrStopped
		}
		cn.Changed.Wait()
	}
}

// Write implements [net.Conn].
func (cn *conn) Write(b []byte) (written int, err error) {
	cn.c.net.Lock()
	defer cn.c.net.Unlock()
	for {
		switch {
		case cn.Closed:
			return written, net.ErrClosed
		case cn.Writes.Passed():
			return written, os.ErrDeadlineExceeded
		case cn.over && !cn.isCut():
			return written, syscall.EPIPE
		case cn.c.net.Stopped:
			return written, network.ErrStopped
		}
		n := min(len(b), max(connBytes-len(cn.up), 0))
		if !cn.over { // else the program notices the end when the network heals
			cn.up = append(cn.up, b[:n]...)
		}
		written, b = written+n, b[n:]
		cn.push()
		if len(b) == 0 {
			return written, nil
		}
		cn.Changed.Wait()
	}
}

// Close implements [net.Conn]. The daemon still receives all written bytes.
func (cn *conn) Close() error {
	cn.c.net.Lock()
	defer cn.c.net.Unlock()
	if !cn.Closed {
		cn.MarkClosed()
		cn.push()
		cn.forget()
	}
	return nil
}

// LocalAddr implements [net.Conn].
func (cn *conn) LocalAddr() net.Addr {
	return network.Addr{Kind: cn.kind, Text: net.JoinHostPort(cn.from.Name, strconv.Itoa(int(cn.remote.Port())))}
}

// RemoteAddr implements [net.Conn].
func (cn *conn) RemoteAddr() net.Addr {
	return network.Addr{Kind: cn.kind, Text: cn.to.Name + ":" + portText}
}
