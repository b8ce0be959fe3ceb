// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"evensong/internal/proto/packet"
)

// A write in the net package always waits for space in the socket's buffer. These constants bound one wait, and the
// number of waits in one Send.
const (
	portableSendWait  = time.Millisecond
	portableSendWaits = 5
)

// Portable is a transport on the net package: one system call per datagram, any operating system.
type Portable struct {
	main   *net.UDPConn
	local  netip.AddrPort
	is4    bool           // main is an IPv4 socket
	conns  []*net.UDPConn // main, one for each further address, then one for each group that needs its own
	ipv6   *net.UDPConn   // of Config.AddIPv6; nil: there is none
	homes  *homes
	source sourceCache
	plan   planner
	loss   float64
	stats  Stats
}

var _ Conn = (*Portable)(nil)

// OpenPortable binds the sockets of a valid cfg and joins its groups.
func OpenPortable(cfg Config) (*Portable, error) {
	if cfg.Path == PathSegment || cfg.Path == PathBatch {
		return nil, fmt.Errorf("%v: %w", cfg.Path, ErrPath)
	}
	network := "udp4"
	if cfg.Bind.Addr().Is6() {
		network = "udp6"
		if cfg.Bind.Addr().IsUnspecified() {
			network = "udp" // serves IPv4, too
		}
	}
	p := &Portable{is4: cfg.Bind.Addr().Is4(), loss: cfg.Loss}
	p.stats.path.Store(uint32(PathSingle))
	if err := p.open(cfg, network); err != nil {
		p.Close()
		return nil, err
	}
	p.setBuffers(cfg)
	return p, nil
}

func (p *Portable) open(cfg Config, network string) (err error) {
	if p.main, err = p.listen(network, cfg.Bind); err != nil {
		return err
	}
	p.local = p.main.LocalAddr().(*net.UDPAddr).AddrPort()
	for _, a := range cfg.Also {
		if _, err = p.listen(network, a); err != nil {
			return err
		}
	}
	p.source.listed = cfg.Listed
	if cfg.AddIPv6 {
		p.ipv6, _ = p.listen("udp6", anyIPv6(p.local.Port())) // see Config.AddIPv6
	}
	if p.homes, err = newHomes(cfg); err != nil {
		return err
	}
	return p.plan.join(cfg, &p.stats, p.group)
}

// listen adds a socket.
func (p *Portable) listen(network string, a netip.AddrPort) (*net.UDPConn, error) {
	c, err := net.ListenUDP(network, net.UDPAddrFromAddrPort(a))
	if err == nil {
		_ = c.SetWriteDeadline(time.Now().Add(portableSendWait))
		p.conns = append(p.conns, c)
	}
	return c, err
}

// group makes the datagrams of a group arrive, and says how ours leave.
func (p *Portable) group(cfg Config, g Group, ifi *net.Interface) (err error) {
	p4, p6 := ipv4.NewPacketConn(p.main), ipv6.NewPacketConn(p.main)
	addr := net.UDPAddrFromAddrPort(g.Addr)
	if g.Addr.Addr().IsMulticast() {
		if p.is4 {
			err = errors.Join(p4.SetMulticastTTL(multicastTTL), p4.SetMulticastLoopback(cfg.Loop))
			if ifi != nil {
				err = errors.Join(err, p4.SetMulticastInterface(ifi))
			}
		} else {
			err = errors.Join(p6.SetMulticastHopLimit(multicastTTL), p6.SetMulticastLoopback(cfg.Loop))
			if ifi != nil {
				err = errors.Join(err, p6.SetMulticastInterface(ifi))
			}
		}
		if err != nil {
			return fmt.Errorf("prepare to send to group %v: %w", g.Addr, err)
		}
	}
	if !g.Join {
		return nil
	}
	switch {
	case cfg.joinsOnMain(g, p.local) && !g.Addr.Addr().IsMulticast():
		// A socket on the wildcard address receives broadcasts without a join.
	case cfg.joinsOnMain(g, p.local) && p.is4:
		err = p4.JoinGroup(ifi, addr)
	case cfg.joinsOnMain(g, p.local):
		err = p6.JoinGroup(ifi, addr)
	case g.Addr.Addr().IsMulticast():
		network := "udp6"
		if p.is4 {
			network = "udp4"
		}
		// The net package listens on the wildcard address for this; the kernel must let it stand beside the main
		// socket.
		allowNeighbor(p.main)
		var c *net.UDPConn
		if c, err = net.ListenMulticastUDP(network, ifi, addr); err == nil {
			p.conns = append(p.conns, c)
		}
	default:
		_, err = p.listen("udp4", g.Addr)
	}
	if err != nil {
		return fmt.Errorf("join group %v: %w", g.Addr, err)
	}
	return nil
}

// multicastInterface is the interface that cfg names, or that has the bound address; nil leaves it to the system.
func multicastInterface(cfg Config) (*net.Interface, error) {
	if cfg.Interface != "" {
		ifi, err := net.InterfaceByName(cfg.Interface)
		if err != nil {
			return nil, fmt.Errorf("interface %q: %w", cfg.Interface, err)
		}
		return ifi, nil
	}
	if cfg.Bind.Addr().IsUnspecified() {
		return nil, nil
	}
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	for _, ifi := range all {
		addrs, err := ifi.Addrs()
		if err != nil {
			continue // the interface went away meanwhile
		}
		for _, a := range addrs {
			n, ok := a.(*net.IPNet)
			if !ok {
				continue
			}
			// All of 127/8 is local though the interface lists one address of it.
			if n.IP.Equal(cfg.Bind.Addr().AsSlice()) || n.IP.IsLoopback() && n.Contains(cfg.Bind.Addr().AsSlice()) {
				return &ifi, nil
			}
		}
	}
	return nil, nil
}

// Send implements Conn. Sends that must stay Whole are left out.
func (p *Portable) Send(sends []packet.Send) {
	waits := portableSendWaits
	for i := range sends {
		s := &sends[i]
		if s.Whole {
			continue
		}
		to, groups := p.plan.destinations(s)
		for j, a := range to {
			p.stats.SendCalls.Add(1)
			from := p.source.control(a)
			err := p.write(s.Bytes, from, a, &waits)
			isFull := errors.Is(err, os.ErrDeadlineExceeded) || isNoBuffers(err)
			if err != nil && !isFull && from != nil {
				err = p.write(s.Bytes, nil, a, &waits)
				if err == nil {
					p.source.giveUp(a)
				}
			}
			switch {
			case err == nil:
				p.stats.DatagramsOut.Add(1)
				p.stats.BytesOut.Add(uint64(len(s.Bytes)))
				if j < groups {
					p.stats.GroupSends.Add(1)
				}
			case errors.Is(err, os.ErrDeadlineExceeded) || isNoBuffers(err):
				p.stats.DropsFull.Add(1)
			case errors.Is(err, net.ErrClosed):
				return
			default:
				p.stats.dropError(err)
			}
		}
	}
}

// write sends one datagram with a control message, which may be nil. It counts down the waits that have timed out.
func (p *Portable) write(b, control []byte, to netip.AddrPort, waits *int) error {
	c := p.conns[p.homes.from(to.Addr())]
	if p.ipv6 != nil && isIPv6(to.Addr()) {
		c = p.ipv6
	}
	_, _, err := c.WriteMsgUDPAddrPort(b, control, to)
	for errors.Is(err, os.ErrDeadlineExceeded) && *waits > 0 {
		// Usually the deadline of an earlier wait has passed, and the write was not tried. On a busy machine, the new
		// deadline may also pass before the write.
		_ = c.SetWriteDeadline(time.Now().Add(portableSendWait))
		if _, _, err = c.WriteMsgUDPAddrPort(b, control, to); err != nil {
			*waits--
		}
	}
	return err
}

// Sources implements Conn: one for each socket.
func (p *Portable) Sources() []Source {
	s := make([]Source, len(p.conns))
	for i, c := range p.conns {
		s[i] = &portableSource{c: c, stats: &p.stats, loss: newLossy(p.loss, p.local, i, &p.stats)}
	}
	return s
}

// LocalAddr implements Conn.
func (p *Portable) LocalAddr() netip.AddrPort { return unmap(p.local) }

// Stats implements Conn.
func (p *Portable) Stats() *Stats { return &p.stats }

// Close implements Conn.
func (p *Portable) Close() error {
	var errs []error
	for _, c := range p.conns {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

type portableSource struct {
	c     *net.UDPConn
	stats *Stats
	loss  *lossy
}

// Receive implements Source. Errors that the network caused (an ICMP answer to something sent before) are passed over.
func (s *portableSource) Receive(b []byte) (int, netip.AddrPort, error) {
	for {
		n, _, _, from, err := s.c.ReadMsgUDPAddrPort(b, nil)
		s.stats.ReceiveCalls.Add(1)
		switch {
		case err == nil && n > 0:
			s.stats.DatagramsIn.Add(1)
			s.stats.BytesIn.Add(uint64(n))
			if s.loss.takes() {
				continue
			}
			return n, unmap(from), nil
		case err == nil:
			// An empty datagram is not a packet.
		case isNetworkError(err):
		default:
			return 0, netip.AddrPort{}, err
		}
	}
}

// unmap gives an IPv4 address that came through an IPv6 socket its usual form, so that equal peers compare equal.
func unmap(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}
