// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/cli/udptest"
	"evensong/internal/proto/packet"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/seal"
	"evensong/internal/server/setup"
	"evensong/internal/server/streams"
	"evensong/internal/server/transport"
)

// maxHeard bounds the addresses in memory, because a sender can forge any number of them.
const maxHeard = 1024

// Before measures the paths of a daemon that does not run yet: number self of a resolved configuration.
func Before(ctx context.Context, c *config.Config, self int) ([]Daemon, error) {
	me := c.Daemons[self]
	cfg, _, err := setup.Assemble(c, self, nil)
	if err != nil {
		return nil, err
	}
	bind := me.Addr
	if len(c.Local.Bind) > 0 {
		bind = c.Local.Bind[0]
	}
	if !bind.IsValid() {
		return nil, fmt.Errorf("the file has no address for daemon %s", me.Name)
	}
	var targets []ping.Target
	for i, d := range c.Daemons {
		if i != self && d.Addr.IsValid() && d.Addr != me.Addr && d.Addr.Addr().IsLoopback() == me.Addr.Addr().IsLoopback() {
			targets = append(targets, ping.Target{Name: d.Name, Addr: d.Addr})
		}
	}
	d := Daemon{Name: me.Name, address: me.Addr.String()}
	if cfg.Streams.UsesUDP() {
		d.Paths, err = pingBefore(ctx, &cfg, me, bind, targets)
	} else {
		d.Paths, err = unpinged(me.Name, bind, targets)
	}
	if err != nil {
		return nil, err
	}
	dialBefore(ctx, &cfg.Streams, bind, d.Paths)
	for _, problem := range setup.AddressProblems(c, self) {
		d.beforeStart = append(d.beforeStart, Finding{Daemon: me.Name, Text: problem.Text, Next: problem.Next})
	}
	for _, f := range api.Judge(time.Now(), &api.Status{Name: me.Name, Transport: cfg.Streams.Mode()}) {
		d.beforeStart = append(d.beforeStart, findingOf(f))
	}
	return []Daemon{d}, ctx.Err()
}

func bindError(name string, err error) error {
	return fmt.Errorf("cannot test from the address of daemon %s: %w. If the daemon runs, omit -c", name, err)
}

// unpinged returns the paths of a daemon without UDP, if it could open its TCP port.
func unpinged(name string, bind netip.AddrPort, targets []ping.Target) (paths []ping.Path, err error) {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(bind))
	if err != nil {
		return nil, bindError(name, err)
	}
	for _, t := range targets {
		paths = append(paths, ping.Path{To: t.Name, Address: t.Addr.String()})
	}
	return paths, l.Close()
}

// dialBefore adds the state of TCP to all paths of a daemon with streams, and to the silent paths of other daemons.
func dialBefore(ctx context.Context, cfg *host.StreamConfig, bind netip.AddrPort, paths []ping.Path) {
	var to []netip.AddrPort
	for _, p := range paths {
		if cfg.Carries || p.Name == "" {
			to = append(to, netip.MustParseAddrPort(p.Address))
		}
	}
	source := func(netip.AddrPort) netip.Addr { return bind.Addr() }
	port := streams.NewPort(streams.Config{
		Dial: streams.DialTCP(source), DialShort: streams.DialShortTCP(source),
		Addr: cmp.Or(cfg.Advertise, bind), Trust: cfg.Trust,
	})
	defer port.Close()
	dials := host.DialAll(ctx, port, to)
	for i := range paths {
		p := &paths[i]
		p.TCP = dials[p.Address]
		if !cfg.Carries {
			continue
		}
		p.Transport = cfg.Mode()
		if p.Name == "" && p.TCP.Fault == "" { // the other daemon has finished the switch, and needs no UDP
			p.Sent = 0
		}
	}
}

// pingBefore measures the paths over UDP.
func pingBefore(
	ctx context.Context, cfg *setup.Config, me config.Daemon, bind netip.AddrPort, targets []ping.Target,
) ([]ping.Path, error) {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(bind))
	if err != nil {
		return nil, bindError(me.Name, err)
	}
	defer conn.Close()
	p := prober{conn: conn, start: time.Now(), ignored: map[netip.AddrPort]string{}, heard: map[netip.AddrPort]bool{}}
	overhead := 0
	if cfg.Keys != nil {
		p.box, overhead = seal.New(cfg.Keys), seal.Overhead
	}
	p.run = ping.NewRun(cfg.Cluster, rand.Uint64(), overhead, neverCut(conn), targets)
	if g := cfg.Transport.Groups; len(g) > 0 {
		p.run.Group(g[0].Addr, g[0].Members)
		p.group = g[0].Addr
		_ = udptest.MulticastFrom(conn, me.Addr.Addr(), p.group.Addr()) // else the system chooses the device
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	faults := make(chan map[string]string, 1)
	for step := 0; step < ping.Steps; {
		for due := ping.Due(time.Since(p.start)); step < due; step++ {
			if step == ping.Greetings {
				silent := p.run.Silent()
				for i := range silent {
					silent[i].Bytes = p.sealed(silent[i].Bytes)
				}
				from := func(netip.AddrPort) netip.Addr { return bind.Addr() }
				go func() { faults <- transport.Faults(ctx, from, silent, ping.FaultTime) }()
			}
			for _, s := range p.run.Step(step, time.Since(p.start)) {
				p.send(s)
			}
		}
		if p.receive(time.Now().Add(ping.Interval)); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	for end := time.Now().Add(ping.Patience); !p.run.Complete() && time.Now().Before(end); {
		p.receive(time.Now().Add(ping.Interval))
	}
	paths, found := p.run.Paths(), <-faults
	var to []netip.AddrPort
	for _, t := range targets {
		to = append(to, t.Addr)
	}
	routes := transport.Routes(to)
	for i := range paths {
		x := &paths[i]
		x.Device, x.MTU = routes[i].Device, routes[i].MTU
		x.Ignored = p.ignored[targets[i].Addr]
		x.Heard = p.heard[targets[i].Addr]
		if x.Name == "" {
			x.Fault = found[x.Address]
		}
	}
	return paths, nil
}

// prober sends the pings of a run.
type prober struct {
	conn  *net.UDPConn
	box   *seal.Box // nil: the cluster has no key
	run   *ping.Run
	start time.Time
	group netip.AddrPort // multicast or broadcast address, if the cluster has one
	// heard and ignored are about the source addresses of datagrams, as in ping.Path.
	heard   map[netip.AddrPort]bool
	ignored map[netip.AddrPort]string
	buf     [packet.MaxDatagram]byte
}

// sealed encrypts a datagram if the cluster has a key.
func (p *prober) sealed(b []byte) []byte {
	if p.box == nil {
		return b
	}
	return p.box.Seal(nil, b)
}

func (p *prober) send(s packet.Send) {
	b := p.sealed(s.Bytes)
	if s.Ring {
		s.To = []netip.AddrPort{p.group}
	}
	for _, to := range s.To {
		_, _ = p.conn.WriteToUDPAddrPort(b, to) // a packet that the system refuses counts as lost
	}
}

// receive reads answers until a deadline. It ignores all other datagrams that daemons send to this address.
func (p *prober) receive(deadline time.Time) {
	_ = p.conn.SetReadDeadline(deadline)
	for time.Now().Before(deadline) {
		n, from, err := p.conn.ReadFromUDPAddrPort(p.buf[:])
		if err != nil {
			continue // the deadline, or an earlier datagram was refused
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		b, now := p.buf[:n], time.Since(p.start)
		v := seal.Opened
		if p.box != nil {
			var hello []byte
			if b, hello, v = p.box.Open(now, from, b); hello != nil {
				_, _ = p.conn.WriteToUDPAddrPort(hello, from)
			}
		} else if seal.IsSealed(b) {
			v = seal.Sealed
		}
		switch v {
		case seal.Sealed, seal.Plain, seal.OtherKey:
			if len(p.ignored) < maxHeard {
				p.ignored[from] = v.String()
			}
			continue
		case seal.Opened, seal.Unproven, seal.Silent:
			if len(p.heard) < maxHeard {
				p.heard[from] = true
			}
		}
		p.run.Take(now, time.Now(), b)
	}
}
