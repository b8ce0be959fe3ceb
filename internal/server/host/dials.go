// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"evensong/internal/admin/ping"
	"evensong/internal/server/streams"
	"evensong/internal/shared/termsafe"
)

// maxErrorBytes bounds the text of a failure, because it can quote another machine's certificate.
const maxErrorBytes = 400

// Mode returns the transport as the setting names it.
func (c *StreamConfig) Mode() string {
	switch {
	case !c.Carries:
		return "udp"
	case c.BesideUDP:
		return ping.TCPAndUDP
	}
	return ping.OnlyTCP
}

// DescribeDial describes a connection for operators. announced may be invalid, and failure may be nil.
func DescribeDial(announced netip.AddrPort, failure *streams.Error) (d ping.Dial) {
	if announced.IsValid() {
		d.Announced = announced.String()
	}
	if failure != nil {
		text := strings.Join(strings.Fields(failure.Error()), " ")
		d.Fault, d.Error = string(failure.Fault), termsafe.Escape(text[:min(len(text), maxErrorBytes)])
	}
	return d
}

// DialAll connects to all addresses at once, and returns the results by address. It takes at most three seconds.
func DialAll(ctx context.Context, port *streams.Port, to []netip.AddrPort) map[string]*ping.Dial {
	found := map[string]*ping.Dial{}
	var wg sync.WaitGroup
	for _, a := range to {
		d := new(ping.Dial)
		found[a.String()] = d
		wg.Go(func() { *d = DescribeDial(port.Probe(ctx, a)) })
	}
	wg.Wait()
	return found
}

// toDial returns the addresses whose TCP port a measurement tests: those without a stream, or on UDP the silent ones.
// It must be called in the loop.
func (h *Host) toDial(run *ping.Run) (to []netip.AddrPort) {
	cfg := h.core.cfg
	if cfg.Conn != nil && cfg.Streams.Dial == nil {
		return nil // the operating system does not know this network
	}
	states := h.Streams()
	for _, p := range run.Paths() {
		addr := netip.MustParseAddrPort(p.Address)
		isUp := slices.ContainsFunc(states, func(s streams.State) bool { return s.To == addr && s.IsUp })
		if !isUp && (cfg.Streams.Carries || p.Name == "") {
			to = append(to, addr)
		}
	}
	return to
}

// dial is DialAll with the daemon's port. Without one, it opens no listener.
func (h *Host) dial(ctx context.Context, to []netip.AddrPort) map[string]*ping.Dial {
	if len(to) == 0 {
		return nil
	}
	port := h.Port()
	if port == nil {
		port = streams.NewPort(streams.Config{Dial: streams.DialTCP(h.dialSource), Addr: h.addr})
		defer port.Close()
	}
	return DialAll(ctx, port, to)
}

// addDials adds the state of TCP to the paths of a measurement. It must be called in the loop.
func (h *Host) addDials(paths []ping.Path, dials map[string]*ping.Dial) {
	cfg, states := &h.core.cfg.Streams, h.Streams()
	for i := range paths {
		p := &paths[i]
		if cfg.Carries {
			p.Transport = cfg.Mode()
		}
		if cfg.Carries || p.Name == "" {
			p.TCP = dials[p.Address]
		}
		k := slices.IndexFunc(states, func(s streams.State) bool { return s.To.String() == p.Address })
		switch {
		case k < 0:
		case states[k].IsUp:
			p.TCP = new(DescribeDial(states[k].Announced, nil))
		case p.TCP == nil && states[k].Last != nil: // it has ended during the measurement
			p.TCP = new(DescribeDial(netip.AddrPort{}, states[k].Last))
		}
	}
}

// dialTransfers connects to the targets that have a port in ports, all at once. The results are by the targets'
// addresses. It takes at most three seconds.
func (h *Host) dialTransfers(
	ctx context.Context, targets []ping.Target, ports map[string]uint16,
) map[string]*ping.Transfers {
	found := map[string]*ping.Transfers{}
	port := h.Port()
	var wg sync.WaitGroup
	for _, t := range targets {
		if port == nil || ports[t.Name] == 0 {
			continue
		}
		to := netip.AddrPortFrom(t.Addr.Addr(), ports[t.Name])
		result := &ping.Transfers{Address: to.String()}
		found[t.Addr.String()] = result
		wg.Go(func() {
			d := DescribeDial(netip.AddrPort{}, port.ProbeServices(ctx, to))
			result.Fault, result.Error = d.Fault, d.Error
		})
	}
	wg.Wait()
	return found
}
