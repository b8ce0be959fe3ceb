// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/admin/ping"
	"evensong/internal/server/listener"
	"evensong/internal/server/streams"
)

// The TCP port for other daemons can be the clients' port, too. Then package streams owns its listeners, and passes the
// clients to the loop. In the other order, the limit on clients or a drain would lock daemons out.

// Port returns the port for other daemons, or nil while none is open.
func (h *Host) Port() *streams.Port { return h.core.port.Load() }

// OpenPort returns the port for other daemons. On UDP, the first call opens it.
func (h *Host) OpenPort(ctx context.Context) (port *streams.Port, err error) {
	c := h.core
	stopped := h.Do(ctx, func(time.Duration) {
		if c.port.Load() == nil {
			err = h.bindPort()
			c.servePort()
		}
	})
	return c.port.Load(), cmp.Or(stopped, err)
}

// bindPort creates the port with its listeners. It accepts nothing before servePort.
func (h *Host) bindPort() error {
	c := h.core
	cfg := &c.cfg.Streams
	own := h.addr
	if cfg.Listener != nil {
		c.entrances = []streams.Entrance{{Listener: cfg.Listener}}
	} else {
		port, err := h.listenForDaemons()
		if err != nil {
			return err
		}
		own = netip.AddrPortFrom(own.Addr(), port)
	}
	if !cfg.UsesUDP() {
		h.addr = own
	}
	dial, dialShort := cfg.Dial, streams.DialFunc(nil)
	if dial == nil {
		dial, dialShort = streams.DialTCP(h.dialSource), streams.DialShortTCP(h.dialSource)
	}
	c.publishSessionLimit()
	c.port.Store(streams.NewPort(streams.Config{
		Dial: dial, DialShort: dialShort, Addr: cmp.Or(cfg.Advertise, own), Trust: cfg.Trust, MaxGuests: guestLimit(),
		Host: cfg.Host, DialsNames: cfg.DialsNames,
		FreeSessions: func() int { return int(c.maxSessions.Load() - c.stats.Sessions.Load()) },
		AdmitClient: func(nc net.Conn) {
			if !c.mail.post(func() { c.admitShared(nc) }) {
				_ = nc.Close()
			}
		},
	}))
	return nil
}

// dialSource returns the local address of a connection to another daemon. It is invalid if the kernel chooses.
func (h *Host) dialSource(to netip.AddrPort) netip.Addr {
	if len(h.Config().Transport.Also) > 0 {
		return netip.Addr{} // only the kernel knows which of the networks reaches the other daemon
	}
	return h.sourceToward(to)
}

// listenForDaemons opens the listeners of the port, and returns its number. They replace the clients' listeners with
// which they would collide.
func (h *Host) listenForDaemons() (port uint16, err error) {
	c := h.core
	sockets := c.cfg.Transport
	sockets.Bind = h.addr
	daemons := streams.Scope(sockets.Addrs())
	clients := daemons.Sharing(h.tcp)
	if clients != nil {
		if c.cfg.NoReuse && !c.cfg.Streams.Carries {
			return 0, errors.New("the clients' port cannot be shared with SocketPortReuse = off; remove that setting")
		}
		c.shell.closeListenersAt(clients[0].Port())
	}
	ls, err := c.listen(daemons.Union(clients))
	isAnyPort := c.cfg.Transport.Bind.Port() == 0 && !c.cfg.Streams.Carries
	if err != nil && isAnyPort && clients == nil { // the system has chosen a port that is free only for UDP
		ls, err = c.listen(streams.Scope{c.cfg.Transport.Bind})
	}
	if err != nil {
		c.restoreListeners(clients)
		return 0, fmt.Errorf("TCP port for other daemons: %w", err)
	}
	for _, l := range ls {
		c.entrances = append(c.entrances, streams.Entrance{Listener: l, Daemons: daemons, Clients: clients})
	}
	return ls[0].Addr().(*net.TCPAddr).AddrPort().Port(), nil
}

func (c *core) listen(at streams.Scope) ([]*listener.Listener, error) {
	return listener.Bind(&listener.Config{TCP: at, NoReuse: c.cfg.NoReuse})
}

// restoreListeners gives the clients their listeners back after the port could not be opened.
func (c *core) restoreListeners(clients streams.Scope) {
	ls, err := c.listen(clients)
	for _, l := range ls {
		err = errors.Join(err, c.shell.addListener(l))
	}
	if err != nil {
		c.cfg.Logger.Error("cannot listen for clients again; restart the daemon", "reason", err.Error())
	}
}

// servePort begins to accept at the listeners of bindPort.
func (c *core) servePort() {
	for _, e := range c.entrances {
		c.port.Load().Serve(e)
	}
	c.entrances = nil
}

// publishSessionLimit tells the port how many sessions are possible, so that silent connections leave descriptors for
// the daemons.
func (c *core) publishSessionLimit() {
	c.maxSessions.Store(int64(min(c.cfg.MaxSessions, sessionFiles(c.cfg.TLS != nil, true))))
}

// admitShared makes a client's connection from the port a session.
func (c *core) admitShared(nc net.Conn) {
	if c.draining || c.leaving {
		_ = nc.Close()
		return
	}
	c.shell.admitConn(nc)
}

// noteStrayDaemon occasionally logs that a daemon has dialed a port for clients. Its session fails as a client's would.
func (c *core) noteStrayDaemon() {
	if c.strayAt != 0 && c.now-c.strayAt < refusedNote {
		return
	}
	c.strayAt = max(c.now, 1)
	c.note(slog.LevelWarn, "another daemon dials this one over TCP, at a port for clients, and is refused as an old "+
		"client. Unless the cluster is switching, give all daemons the same Transport, or correct their addresses")
}

// closePort ends the streams and services. The loop must have ended, and must not be released yet.
func (c *core) closePort() {
	for _, e := range c.entrances {
		if c.cfg.Streams.Listener == nil {
			_ = e.Close()
		}
	}
	if c.ring != nil {
		c.ring.Flush()
	}
	if port := c.port.Load(); port != nil {
		port.Close()
	}
}

// isAtPort reports whether a listener for clients has a TCP port.
func isAtPort(l *listener.Listener, port uint16) bool {
	a, ok := l.Addr().(*net.TCPAddr)
	return ok && a.AddrPort().Port() == port
}

// AddrOf returns the address of another daemon. It is invalid if this one does not know it.
func (h *Host) AddrOf(ctx context.Context, name string) (addr netip.AddrPort, err error) {
	err = h.Do(ctx, func(time.Duration) {
		targets := h.core.targets()
		if i := slices.IndexFunc(targets, func(t ping.Target) bool { return t.Name == name }); i >= 0 {
			addr = targets[i].Addr
		}
	})
	return addr, err
}
