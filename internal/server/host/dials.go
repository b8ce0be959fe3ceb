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

// DialAll connects to all addresses at once, and returns the results by address. It takes at most four seconds.
func DialAll(ctx context.Context, port *streams.Port, to []netip.AddrPort) map[string]*ping.Dial {
	found := map[string]*ping.Dial{}
	var wg sync.WaitGroup
	for _, a := range to {
		d := new(ping.Dial)
		found[a.String()] = d
		wg.Go(func() {
			probed := port.Probe(ctx, a)
			*d = DescribeDial(probed.Announced, probed.Failure)
			if probed.DropsLong {
				d.SegmentBytes = streams.ShortSegment
			}
		})
	}
	wg.Wait()
	return found
}

// toDial returns the addresses whose TCP port a measurement tests. On UDP, these are the silent ones. Otherwise they
// are all, because an open stream does not show that the next dial will succeed. It must be called in the loop.
func (h *Host) toDial(run *ping.Run) (to []netip.AddrPort) {
	cfg := h.core.cfg
	if cfg.Conn != nil && cfg.Streams.Dial == nil {
		return nil // the operating system does not know this network
	}
	for _, p := range run.Paths() {
		if cfg.Streams.Carries || p.Name == "" {
			to = append(to, netip.MustParseAddrPort(p.Address))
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

// addDials adds the state of TCP to the paths of a measurement, and removes those to the daemon itself. It must be
// called in the loop.
func (h *Host) addDials(paths []ping.Path, dials map[string]*ping.Dial) []ping.Path {
	cfg, states := &h.core.cfg.Streams, h.Streams()
	for i := range paths {
		p := &paths[i]
		if cfg.Carries {
			p.Transport = cfg.Mode()
		}
		if cfg.Carries || p.Name == "" {
			p.TCP = dials[p.Address]
		}
		isUp := func(s streams.State) bool { return s.IsUp && s.To.String() == p.Address }
		if p.TCP != nil {
			p.TCP.HasStream = slices.ContainsFunc(states, isUp)
		}
	}
	return slices.DeleteFunc(paths, func(p ping.Path) bool { return p.IsToOwnAddress() })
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
