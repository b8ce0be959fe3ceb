// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"
)

const (
	// acceptPause follows an error of Accept, such as a lack of descriptors.
	acceptPause = 50 * time.Millisecond
	// lingerBytes of a refused connection are read before it is closed. Unread bytes would turn the close into a reset,
	// which can destroy the reason for the refusal.
	lingerBytes = 16 << 10
)

// An Entrance is a listener with the local addresses at which it admits daemons and clients (STR-13).
type Entrance struct {
	net.Listener
	Daemons Scope // nil: all addresses
	Clients Scope // nil: none
}

// Serve accepts the connections of e until Close, which closes its listener.
func (p *Port) Serve(e Entrance) {
	p.mu.Lock()
	p.listeners = append(p.listeners, e.Listener)
	p.mu.Unlock()
	if !p.run(func() { p.acceptAll(e) }) {
		_ = e.Close()
	}
}

func (p *Port) acceptAll(e Entrance) {
	for {
		raw, err := e.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			select {
			case <-time.After(acceptPause):
				continue
			case <-p.ctx.Done():
				return
			}
		}
		c := newConn(p.ctx, raw)
		g := p.guests.add(c, e.Clients.Has(ipOf(raw.LocalAddr())))
		p.run(func() {
			p.serve(c, g, e)
			if p.guests.remove(g) {
				p.Rejected.Add(1)
			}
			c.fail(net.ErrClosed)
		})
	}
}

// serve passes an accepted connection to the clients, a service or the ring. For the ring, it returns at its end.
func (p *Port) serve(c *conn, g *guest, e Entrance) {
	local := ipOf(c.raw.LocalAddr())
	if e.Clients.Has(local) {
		first, whole, err := peek(c.raw)
		if err != nil {
			return
		}
		if first != FirstByte {
			if p.guests.admit(g) && c.keep() {
				p.cfg.AdmitClient(whole)
			}
			return
		}
		c.below.reader = whole
	}
	if e.Daemons != nil && !e.Daemons.Has(local) {
		return
	}
	h, v, err := p.hear(c, g)
	if errors.Is(err, errNoHello) {
		return
	}
	service := p.service(h.service)
	if v == accepted && h.service != "" && service == nil {
		v = lacksService
	}
	if err == nil {
		_, err = c.plaintext().Write(answer{v, p.announced(c), h.host != "", p.cfg.Host}.append(nil))
	}
	switch {
	case err != nil || v != accepted:
		_, _ = io.CopyN(io.Discard, c.raw, lingerBytes)
	case service != nil:
		service.offer(c, g)
	default:
		p.ring.Load().serve(c, g, p.sourceOf(c, h))
	}
}

// hear reads the beginning of a daemon's connection, and decides about a stream of the ring.
func (p *Port) hear(c *conn, g *guest) (hello, verdict, error) {
	var head [2]byte
	_, err := io.ReadFull(&c.below, head[:1])
	if err == nil && head[0] == FirstByte {
		p.guests.noteDaemon(g)
		_, err = io.ReadFull(&c.below, head[1:])
	}
	if err != nil || head[0] != FirstByte {
		return hello{}, 0, errNoHello
	}
	c.below.reader = io.MultiReader(bytes.NewReader(head[1:]), c.raw)
	trust := p.trust.Load()
	hasRing := p.ring.Load() != nil
	if head[1] == recordHandshake {
		switch {
		case !hasRing:
			return hello{}, lacksRing, nil
		case trust == nil:
			return hello{}, lacksTLS, nil
		}
		gated := p.gate.Wrap(&c.below)
		c.tls = tls.Server(gated, trust.accepts)
		err = gated.Handshake(c.tls)
		if err != nil {
			return hello{}, 0, err
		}
		p.follow(c, trust)
	}
	h, err := readHello(c.plaintext())
	switch {
	case err != nil, h.service != "" && c.tls != nil:
		return hello{}, 0, errNoHello
	case h.service != "":
		return h, accepted, nil
	case !hasRing:
		return h, lacksRing, nil
	case trust != nil && c.tls == nil:
		return h, needsTLS, nil
	}
	return h, accepted, nil
}
