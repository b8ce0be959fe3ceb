// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"evensong/internal/proto/frame"
)

// The watchdog counts ticks without a sign of life. Ticks do not pass while the program is paused. The Python client
// has the same numbers.
const (
	watchdogTick   = time.Second
	probeTicks     = 10 // until the session sends a probe
	handshakeTicks = 13 // until new handshakes begin
	lateProbeTicks = 27 // until the session sends a probe that the access rules will refuse
	lostTicks      = 31 // until the session is lost

	handshakePatience = 15 * time.Second
)

// A probe is a message from a session to itself, with this type and data.
const (
	probeType = 0x7EAE
	probeData = "evensong: probe"
)

// linkState is the kernel's knowledge of a TCP connection.
type linkState uint8

const (
	// linkUnremarkable means that the kernel reports no problem, or cannot be asked.
	linkUnremarkable linkState = iota
	// linkCongested means that data moves, but through a queue that can delay a handshake beyond its time limit.
	linkCongested
	// linkBroken means that the peer acknowledges nothing. A handshake can still succeed, for example if another host
	// has taken over the address.
	linkBroken
)

// handshakeResult is the outcome of the handshake that confirms a silence.
type handshakeResult uint8

const (
	handshakeTimedOut handshakeResult = iota
	handshakeFailed                   // early, and without a byte from the daemon
	handshakeAnswered                 // perhaps with a refusal
)

// A watchdog ends a Roamer's session in the Spread protocol, which has no pings, if the daemon is silent.
//
// A probe needs the ring, and waits behind the session's messages, so a healthy daemon can return it late. A daemon
// answers the first message of a handshake at once. The session is therefore lost only if both stay unanswered.
type watchdog struct {
	at         endpoint
	serverName string
	socket     net.Conn // of the session, below TLS
	// denied is set if the access rules have refused the last probe. The handshake then comes first, because the
	// daemon reports each refusal to its operator.
	denied atomic.Bool

	// Only run uses the following fields.
	quiet   int                  // ticks since the last sign of life
	probed  bool                 // the session has received nothing since its last probe
	pending chan handshakeResult // nil unless a handshake is under way
	last    handshakeResult      // the outcome of the last handshake that has ended
}

// newWatchdog returns the watchdog for a connection to at, or nil if the session needs none.
func newWatchdog(o *options, socket net.Conn, at endpoint) *watchdog {
	if !o.roams || o.ping == 0 {
		return nil
	}
	w := &watchdog{at: at, socket: socket}
	w.serverName, _, _ = net.SplitHostPort(at.address)
	if at.network == "tcp" && !o.hasDialFunc {
		w.at.address = socket.RemoteAddr().String() // a host name can lead to several daemons
	}
	return w
}

// run watches c until its writer ends.
func (w *watchdog) run(c *Conn) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tick := time.Tick(watchdogTick)
	for {
		select {
		case <-c.writerDone:
			return
		case w.last = <-w.pending:
			w.pending = nil
			if w.last == handshakeAnswered {
				w.quiet = 0
			}
		case <-tick:
			if !w.tick(ctx, c) {
				c.out.fail(&Error{Op: "receive", Code: ErrLost, Detail: silentDetail})
				_ = c.nc.SetDeadline(time.Unix(1, 0)) // wakes the reader and the writer
				return
			}
		}
	}
}

// tick takes the step that is due, and reports whether the session continues.
func (w *watchdog) tick(ctx context.Context, c *Conn) bool {
	if c.heard.Swap(false) {
		w.quiet, w.probed = 0, false
		return true
	}
	switch stateOfLink(w.socket) {
	case linkBroken:
		return false
	case linkCongested:
		w.quiet = 0
	case linkUnremarkable:
		w.quiet++
	}
	if w.quiet >= lostTicks {
		w.quiet = 0
		// A session that does not read cannot see its probe, and a failure such as a deleted socket proves nothing.
		return w.last == handshakeFailed && c.in.Full()
	}
	isDue := w.quiet >= lateProbeTicks || (w.quiet >= probeTicks && !w.denied.Load())
	if isDue && !w.probed {
		w.probed = true
		c.out.push(func(buf []byte) []byte {
			self := []string{c.privateGroup}
			return frame.AppendMulticast(buf, c.privateGroup, frame.TypeReliable, probeType, self, []byte(probeData))
		})
	}
	if w.quiet >= handshakeTicks && w.pending == nil {
		result := make(chan handshakeResult, 1)
		w.pending = result
		go func() { result <- w.confirm(ctx, &c.opts) }()
	}
	return true
}

// confirm tries one handshake.
func (w *watchdog) confirm(ctx context.Context, o *options) handshakeResult {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, handshakePatience)
	defer cancel()
	err := w.greet(ctx, o)
	switch {
	case err == nil, errors.Is(err, ErrAuth), errors.Is(err, errNoTLS):
		return handshakeAnswered
	case time.Since(began) >= handshakePatience:
		return handshakeTimedOut
	}
	return handshakeFailed
}

// greet begins a handshake, and hangs up at the first answer. So it needs no name or password, and opens no session.
func (w *watchdog) greet(ctx context.Context, o *options) error {
	socket, err := o.dial(ctx, w.at.network, w.at.address)
	if err != nil {
		return err
	}
	defer socket.Close()
	stop := context.AfterFunc(ctx, func() { _ = socket.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	talk := socket
	if o.secure {
		talk, err = startTLS(socket, o.tls, w.serverName)
		if err != nil {
			return err
		}
	}
	connect := frame.Connect{Version: frame.Ours}
	_, _ = talk.Write(connect.Append(nil)) // a full daemon answers and closes before it reads
	n, err := talk.Read(make([]byte, maxHandshakeRead))
	if n > 0 {
		return nil
	}
	return tlsError(err, w.serverName) // the refusal of a certificate comes with the first read
}

// takeProbe reports whether m is a probe of the session me, delivered or refused. The reader then drops it.
func (w *watchdog) takeProbe(m *frame.Message, me string) bool {
	if m.Hint.MessType() != probeType || string(m.Data) != probeData {
		return false
	}
	isRefused := m.Type.Kind() == frame.KindReject
	isOwn := isRefused || string(m.Name) == me
	if !isOwn || m.Groups.Len() == 0 || string(m.Groups.At(0)) != me {
		return false
	}
	w.denied.Store(isRefused)
	return true
}
