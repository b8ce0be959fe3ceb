// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"fmt"
	"net"
	"net/netip"
)

// A Service has the connections of a program that carry a name in their hello. They are neither authenticated nor
// encrypted, and no timer of the ring applies to them (STR-15). Its methods may be called concurrently.
type Service struct {
	port   *Port
	name   string
	ctx    context.Context
	cancel context.CancelFunc
	offers chan offer
}

// An offer is a connection that waits for Accept. It stays a guest meanwhile, which bounds their number and time.
type offer struct {
	conn  *conn
	guest *guest
	taken chan struct{}
}

// Open opens the service of a name. After its Close, the name is free again.
func (p *Port) Open(name string) (*Service, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.ctx.Err() != nil:
		return nil, net.ErrClosed
	case p.services[name] != nil:
		return nil, fmt.Errorf("the name %q is in use; close its Streams first, or choose another name", name)
	}
	s := &Service{port: p, name: name, offers: make(chan offer)}
	s.ctx, s.cancel = context.WithCancel(p.ctx)
	p.services[name] = s
	return s, nil
}

// service returns the open service of a name, or nil.
func (p *Port) service(name string) *Service {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.services[name]
}

// offer waits until Accept has taken a connection, or that or the service has ended.
func (s *Service) offer(c *conn, g *guest) {
	o := offer{c, g, make(chan struct{})}
	select {
	case s.offers <- o:
		<-o.taken
	case <-c.ctx.Done():
	case <-s.ctx.Done():
	}
}

// Accept returns the next connection that another daemon has dialed.
func (s *Service) Accept() (net.Conn, error) {
	for {
		select {
		case o := <-s.offers:
			isOpen := s.port.guests.admit(o.guest) && o.conn.keep()
			close(o.taken)
			if isOpen {
				return o.conn.raw, nil
			}
		case <-s.ctx.Done():
			return nil, net.ErrClosed
		}
	}
}

// Dial connects to the service of the same name at another daemon.
func (s *Service) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	if s.ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	c, _, failure := s.port.connect(ctx, s.port.cfg.Dial, to, "", s.name)
	if failure != nil {
		return nil, failure
	}
	defer c.fail(net.ErrClosed) // releases the context
	if !c.keep() {
		return nil, net.ErrClosed
	}
	return c.raw, nil
}

// Close ends Accept. The accepted and dialed connections stay open.
func (s *Service) Close() error {
	s.port.mu.Lock()
	defer s.port.mu.Unlock()
	if s.port.services[s.name] == s {
		delete(s.port.services, s.name)
	}
	s.cancel()
	return nil
}
