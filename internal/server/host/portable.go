// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/node"
	"evensong/internal/server/listener"
	"evensong/internal/server/transport"
	"evensong/internal/shared/inproc"
)

// eventSlots bounds the clients' events that wait for the loop. At the bound readers wait, which is back-pressure.
const eventSlots = 256

// portableLoop is one goroutine that owns the machine, and others that wait in the net package for it: one per datagram
// source and listener, two per connection.
type portableLoop struct {
	clients[*pclient]
	conn      transport.Conn
	listeners []*listener.Listener
	wg        sync.WaitGroup
	over      chan struct{} // closed when the loop has ended and receives no events
	ended     bool

	udp   chan datagram
	in    chan event
	mailc chan struct{} // capacity for one: the mailbox has a function

	slices [][]byte
	outs   [][]byte // memory of finished writes
}

type eventKind uint8

const (
	eventAccepted eventKind = iota
	eventInput
	eventEnd // end of the input
	eventWritten
	eventAcceptError
	eventTLS // the outcome of a handshake: cert, or err
)

// event is a report from the goroutine of a connection or listener.
type event struct {
	kind  eventKind
	c     *pclient
	b     []byte // input; the reader waits for more before it uses the buffer again
	n     int    // written
	err   error
	local bool
	nc    net.Conn
	cert  access.CertName
}

func newPortableLoop(c *core, ls []*listener.Listener) (loop, error) {
	conn := c.cfg.Conn
	if conn == nil && !c.cfg.Streams.UsesUDP() {
		conn, _ = new(transport.Mem).Open(c.cfg.Transport.Bind) // an empty network, so the address is free
	}
	if conn == nil {
		p, err := transport.OpenPortable(c.cfg.Transport)
		if err != nil {
			return nil, err
		}
		conn = p
	}
	c.stats.Transport, c.busy = conn.Stats(), true
	l := &portableLoop{clients: newClients[*pclient](c), conn: conn, listeners: ls, over: make(chan struct{}), udp: make(chan datagram, udpSlots),
		in: make(chan event, eventSlots), mailc: make(chan struct{}, 1)}
	l.loop = l
	return l, nil
}

// localAddr implements loop.
func (l *portableLoop) localAddr() netip.AddrPort { return l.conn.LocalAddr() }

// pollStreams implements loop. Goroutines read them.
func (l *portableLoop) pollStreams() error { return nil }

// admitConn implements shell.
func (l *portableLoop) admitConn(nc net.Conn) { l.admit(nc, false) }

// addListener implements shell.
func (l *portableLoop) addListener(ln *listener.Listener) error {
	l.listeners = append(l.listeners, ln)
	l.wg.Go(func() { l.acceptAll(ln) })
	return nil
}

// closeListenersAt implements shell.
func (l *portableLoop) closeListenersAt(port uint16) {
	l.listeners = slices.DeleteFunc(slices.Clone(l.listeners), func(ln *listener.Listener) bool {
		isClosed := isAtPort(ln, port)
		if isClosed {
			_ = ln.Close()
		}
		return isClosed
	})
}

// wake implements loop.
func (l *portableLoop) wake() {
	select {
	case l.mailc <- struct{}{}:
	default: // it has a wake-up already
	}
}

// release implements loop.
func (l *portableLoop) release() {
	if l.ended {
		return
	}
	l.ended = true
	close(l.over)
	l.conn.Close()
	listener.CloseAll(l.listeners)
	l.closePipes()
	for _, c := range slices.AppendSeq(l.closing, maps.Values(l.sessions)) { // those that close may be in both
		if c.state < clientClosed {
			c.state = clientClosed
			c.nc.Close()
			close(c.more)
			close(c.jobs)
		}
	}
	l.wg.Wait()
	for { // accepted connections that the loop has not handled
		select {
		case ev := <-l.in:
			if ev.kind == eventAccepted {
				ev.nc.Close()
			}
		default:
			return
		}
	}
}

// markSuspect implements shell. This loop cannot tell a program that is cut off from one that hangs.
func (l *portableLoop) markSuspect(uint64) {}

// bindProcess implements shell. This loop takes no handles of processes.
func (l *portableLoop) bindProcess(node.Binding) {}

// passPage implements shell. Without a page, programs ask the daemon.
func (l *portableLoop) passPage(uint64) {}

// sharePage implements shell.
func (l *portableLoop) sharePage() {}

// admitPipe implements shell.
func (l *portableLoop) admitPipe(p *inproc.Pipe) uint64 { return l.joinPipe(&pclient{}, p) }

// post passes an event to the loop. False means that the loop has ended.
func (l *portableLoop) post(ev event) bool {
	select {
	case l.in <- ev:
		return true
	case <-l.over:
		return false
	}
}

// run implements loop.
func (l *portableLoop) run() error {
	for _, s := range l.conn.Sources() {
		l.wg.Go(func() { l.readDatagrams(s) })
	}
	for _, ln := range l.listeners {
		l.wg.Go(func() { l.acceptAll(ln) })
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for l.begin(); ; {
		l.settle()
		if l.draining || l.leaving {
			listener.CloseAll(l.listeners)
			l.listeners = nil
		}
		if over, err := l.isOver(); over {
			return err
		}
		until := l.next()
		if !l.mail.listen() || l.queued() {
			until = 0
		}
		l.tick()
		timer.Reset(max(until-l.now, 0))
		select {
		case d := <-l.udp:
			l.tick()
			l.datagram(d)
		case ev := <-l.in:
			l.tick()
			l.event(ev)
		case <-l.mailc:
			l.tick()
			l.readMail()
		case <-timer.C:
			l.tick()
		}
		l.stats.Wakeups.Add(1)
		l.drainDatagrams()
		l.timers()
		l.servePipes()
	}
}

// event handles a report from a goroutine.
func (l *portableLoop) event(ev event) {
	c := ev.c
	switch ev.kind {
	case eventAccepted:
		l.admit(ev.nc, ev.local)
	case eventAcceptError:
		l.note(slog.LevelWarn, "cannot accept a client", slog.String("reason", ev.err.Error()))
	case eventInput:
		l.input(c, ev.b)
	case eventEnd:
		switch c.state {
		case clientOpen:
			c.ended = ev.err == nil // it may still read
			if !c.ended {
				l.lost(c)
				return
			}
			l.m.HandleEnd(l.now, c.id, &l.fx)
			l.perform()
			l.beginClose(c)
		case clientFlushing, clientDraining:
			if ev.err != nil || c.state == clientDraining {
				l.cut(c)
			}
			c.ended = true // an orderly end with bytes left to write: the peer may still read
		}
	case eventWritten:
		l.written(c, ev.n, ev.err)
	case eventTLS:
		if c.state == clientOpen {
			if ev.err != nil {
				l.m.RefuseTLS(l.now, c.id, handshakeText(ev.err), &l.fx)
				l.perform()
			} else {
				l.m.HandleTLS(c.id, ev.cert)
			}
		}
		if c.state < clientClosed {
			c.more <- struct{}{}
		}
	}
}
