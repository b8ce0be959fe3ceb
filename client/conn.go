// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/shared/datalink"
	"evensong/internal/shared/inbox"
)

// Version is the protocol version that a daemon announces.
type Version struct{ Major, Minor, Patch byte }

// String returns the version in the form "4.4.0".
func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Patch) }

// Conn is a session with a daemon. [Dial] opens it. Call Close when you are done. All methods may be called
// concurrently.
//
// A Conn never reconnects. After the session is lost, Next returns the events that arrived before. Then Next and all
// sending methods return an error. A [Roamer] reconnects.
type Conn struct {
	opts         options
	nc           net.Conn
	privateGroup string
	version      Version

	in  inbox.Inbox[Event] // events from the reader goroutine to Next
	out outbox             // frames from Multicast and the like to the writer goroutine

	native *nativeSession   // nil in the Spread protocol
	data   datalink.Handler // nil unless package replicated uses the session

	takeFile atomic.Pointer[func(int)] // see dataSession.TakeFile
	heard    atomic.Bool               // bytes have arrived; for dataSession.Heard or the watchdog

	readerDone, writerDone, beatDone chan struct{}

	closing   atomic.Bool
	closeDone chan struct{}
	closeErr  error
}

// newConn starts the goroutines of a session after its handshake. rest holds bytes received after the handshake.
// native is nil in the Spread protocol.
func newConn(nc net.Conn, o options, privateGroup string, v Version, rest []byte, native *nativeSession) *Conn {
	c := &Conn{
		opts:         o,
		nc:           nc,
		privateGroup: privateGroup,
		version:      v,
		readerDone:   make(chan struct{}),
		writerDone:   make(chan struct{}),
		beatDone:     make(chan struct{}),
		closeDone:    make(chan struct{}),
		native:       native,
	}
	c.in.Init(o.receiveQueue, received, nil)
	c.out.init(o.sendBuffer, directWriter(nc))
	if native != nil && o.data != nil {
		c.data = o.data(dataConn{c})
	}
	go c.readLoop(rest)
	go c.writeLoop()
	go c.beat()
	return c
}

// PrivateGroup returns the name of this session, in the form "#name#daemon". Other members see it as [Message.Sender]
// and in [View.Members]. A message to it reaches only this session.
func (c *Conn) PrivateGroup() string { return c.privateGroup }

// DaemonVersion returns the protocol version that the daemon announced. Spread and Evensong daemons can announce the
// same version.
func (c *Conn) DaemonVersion() Version { return c.version }

// Membership reports whether the session receives views, transitions and self-leaves. See [WithMembership].
func (c *Conn) Membership() bool { return c.opts.membership }

// LocalAddr returns the local address of the connection.
func (c *Conn) LocalAddr() net.Addr { return c.nc.LocalAddr() }

// RemoteAddr returns the daemon's address.
func (c *Conn) RemoteAddr() net.Addr { return c.nc.RemoteAddr() }

// Close ends the session. It writes all accepted messages, informs the daemon, and waits until the daemon has closed
// the connection. [WithCloseTimeout] limits the wait. The other members of the session's groups receive a [View] with
// [CausedByDisconnect].
//
// Events that the program has not received are dropped. Blocked calls return [ErrClosed].
//
// An error means that accepted messages may not have reached the daemon. Close returns nil if the session was lost
// before, because Next and the sending methods report the loss. Further calls wait for the first one and return its
// result.
func (c *Conn) Close() error {
	c.closeOnce(c.opts.closeTimeout, true)
	return c.closeErr
}

// Abort closes the connection at once. Messages in the send buffer are lost. The other members receive the same
// [View] as after Close. In the Evensong protocol its Detail is [DetailLost].
func (c *Conn) Abort() {
	c.closeOnce(0, false)
}

// closeOnce lets further callers wait on a channel. Waiting in a sync.Once would stop the virtual time of
// testing/synctest, which the first caller needs to finish.
func (c *Conn) closeOnce(timeout time.Duration, goodBye bool) {
	if c.closing.CompareAndSwap(false, true) {
		c.closeErr = c.close(timeout, goodBye)
		close(c.closeDone)
	}
	<-c.closeDone
}

func (c *Conn) close(timeout time.Duration, goodBye bool) error {
	lostBefore := !c.out.finish(func(buf []byte) []byte {
		switch {
		case !goodBye: // the writer may be quicker than the end of the connection
			return buf
		case c.native != nil:
			return frame.AppendNativeBye(buf)
		}
		return frame.AppendKill(buf, c.privateGroup)
	})
	if c.native != nil {
		c.native.end(errClosed)
	}
	c.in.Close(received(errClosed))
	if timeout > 0 {
		// Both directions share one time limit. The reader continues for two reasons. A daemon that is writing to this
		// client can only then read the last message. And the end of its stream shows that it has read that message.
		// The private name is free shortly afterwards (client-protocol 2.1, rule 9).
		deadline := time.Now().Add(timeout)
		c.nc.SetDeadline(deadline)
		<-c.writerDone
		if c.out.failure() == nil {
			<-c.readerDone
		}
	}
	c.nc.Close()
	<-c.writerDone
	<-c.readerDone
	<-c.beatDone
	// The daemon can end the session after the last message, before the writer reports success. So only unwritten bytes
	// are an error.
	if err := c.out.failure(); err != nil && c.out.unwritten() && !lostBefore && timeout > 0 {
		return &Error{Op: "close", Code: ErrLost, Detail: "messages in the send buffer are lost", Err: err}
	}
	return nil
}
