// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"evensong/internal/testing/testcert"
)

// withShortDials gives a port a DialShort, whose connections the later options leave alone.
func withShortDials(cfg *Config, _ *RingConfig) { cfg.DialShort = cfg.Dial }

// behindTunnel lets a connection hang at its first long write while isShort is set.
func behindTunnel(isShort *atomic.Bool) option {
	return withConns(func(_ string, c net.Conn) net.Conn {
		hangs := false
		return hooked{c, func(b []byte) (int, error) {
			hangs = hangs || (isShort.Load() && len(b) > ShortSegment)
			if hangs {
				return len(b), nil
			}
			return c.Write(b)
		}}
	})
}

// withAndWithoutTLS runs a check twice, with the first of two unused hosts.
func withAndWithoutTLS(r rule, check func(host int, secure option)) {
	check(1, func(*Config, *RingConfig) {})
	check(3, withTLS(r, tlsOf(nil, testcert.New(r))))
}

// keepSending sends a datagram every 100 ms, and reports whether the last one has arrived.
func keepSending(from, to *end, text string, span time.Duration) bool {
	for range span / dialPause {
		to.take()
		from.send(to.addr, text)
		pass(dialPause)
	}
	return slices.Contains(to.take(), received{from.addr, text})
}

func probesDisturbNothing(r rule, n *network) {
	withAndWithoutTLS(r, func(host int, secure option) {
		a, b := n.start(host, secure, withShortDials), n.start(host+1, secure)
		keepSending(a, b, "x", time.Second)
		found := a.Probe(r.Context(), b.addr)
		r.require(found == Probed{Announced: b.addr, passesLong: true}, "the probe has found %+v", found)
		r.require(len(b.take()) == 0 && b.stats.DropsTruncated.Load() == 0, "the probe has delivered a datagram")
		r.require(keepSending(a, b, "x", 10*time.Second) && a.state(b.addr).Dials == 1, "%+v", a.state(b.addr))
	})
}

func ownStreamsAreClosed(r rule, n *network) {
	balancer, b := address(9), n.start(8)
	for i, own := range []netip.AddrPort{address(1), netip.MustParseAddrPort("[::]:4803")} {
		host := i + 1
		var target atomic.Pointer[netip.AddrPort]
		target.Store(new(address(host)))
		a := n.start(host, func(cfg *Config, _ *RingConfig) {
			cfg.Addr = own
			cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
				return n.dial(ctx, address(7), *target.Load()) // from another address of the host
			}
		})
		a.send(balancer, "x")
		pass(time.Second)
		s := a.state(balancer)
		r.require(!s.IsUp && faultOf(s.Last) == FaultSelf && len(a.take()) == 0, "at %v: %+v", own, s)
		r.require(!s.Last.IsRefusal(), "a starting daemon would not wait for the next pick of the balancer")
		target.Store(&b.addr)
		a.send(balancer, "y")
		pass(time.Second)
		r.require(a.state(balancer).Announced == b.addr, "after another pick: %+v", a.state(balancer))
	}
}

func shortPathsLimitSegments(r rule, n *network) {
	long := strings.Repeat("x", 2*ShortSegment)
	withAndWithoutTLS(r, func(host int, secure option) {
		var isShort atomic.Bool
		isShort.Store(true)
		a, b := n.start(host, secure, withShortDials, behindTunnel(&isShort)), n.start(host+1, secure)
		found := a.Probe(r.Context(), b.addr)
		r.require(found == Probed{Announced: b.addr, DropsLong: true}, "the probe has found %+v", found)
		r.require(keepSending(a, b, long, 5*time.Second) && a.state(b.addr).IsLimited, "%+v", a.state(b.addr))
		dials := a.state(b.addr).Dials
		r.require(keepSending(a, b, long, time.Minute) && a.state(b.addr).Dials == dials, "%+v", a.state(b.addr))

		isShort.Store(false)
		b.Close()
		b = n.start(host+1, secure)
		r.require(keepSending(a, b, long, 5*time.Second), "after the repair: %+v", a.state(b.addr))
		r.require(!a.state(b.addr).IsLimited, "the limit has outlived the repair")
	})
}

// All connections stall, as in a pause or a reboot. The short ones resume a second earlier, as TCP's back-off allows.
func outagesLimitNothing(r rule, n *network) {
	withAndWithoutTLS(r, func(host int, secure option) {
		var until atomic.Int64
		var wasLimited atomic.Bool
		stall := func(longer time.Duration) option {
			return withConns(func(_ string, c net.Conn) net.Conn {
				return hooked{c, func(b []byte) (int, error) {
					time.Sleep(time.Until(time.Unix(0, until.Load()).Add(longer)))
					return c.Write(b)
				}}
			})
		}
		a := n.start(host, secure, stall(0), withShortDials, stall(time.Second), func(_ *Config, ring *RingConfig) {
			ring.Report = func(_ netip.AddrPort, failure *Error) { wasLimited.CompareAndSwap(false, failure == errLongLost) }
		})
		b := n.start(host+1, secure)
		for span := time.Second; span < 12*time.Second; span += 300 * time.Millisecond {
			until.Store(time.Now().Add(span).UnixNano())
			r.require(keepSending(a, b, "x", span+10*time.Second), "no stream after a stall of %v", span)
			r.require(!wasLimited.Load(), "a stall of %v has limited the segments", span)
		}
	})
}

func movedAddressesArePeers(r rule, n *network) {
	var own atomic.Pointer[netip.AddrPort]
	own.Store(new(address(2)))
	a := n.start(1, func(cfg *Config, _ *RingConfig) {
		cfg.Addr = netip.MustParseAddrPort("[::]:4803")
		cfg.Dial = func(ctx context.Context, to string) (net.Conn, error) {
			return n.dial(ctx, *own.Load(), netip.MustParseAddrPort(to))
		}
	})
	found := a.Probe(r.Context(), n.start(3).addr)
	r.require(found.Failure == nil, "before the move: %+v", found)
	own.Store(new(address(1)))
	b := n.start(2)
	r.require(keepSending(a, b, "x", 5*time.Second), "after the move: %+v", a.state(b.addr))
}

// A stream has carried only short datagrams through a tunnel. After a probe, a long one arrives at once.
func probesLimitWithoutLoss(r rule, n *network) {
	var isShort atomic.Bool
	slowDials := func(cfg *Config, _ *RingConfig) {
		cfg.Dial = afterDial(cfg.Dial, func() { time.Sleep(5 * staleAfter) })
	}
	withAndWithoutTLS(r, func(host int, secure option) {
		isShort.Store(false)
		a, b := n.start(host, secure, slowDials, withShortDials, behindTunnel(&isShort)), n.start(host+1, secure)
		keepSending(a, b, "x", 3*time.Second)
		isShort.Store(true)
		r.require(a.Probe(r.Context(), b.addr).DropsLong, "the probe has missed the tunnel")
		long := strings.Repeat("x", 2*ShortSegment)
		a.send(b.addr, long)
		pass(staleAfter)
		r.require(slices.Contains(b.take(), received{a.addr, long}), "the datagram is lost: %+v", a.state(b.addr))
	})
}

// A load balancer passes the first connection to a daemon that pauses before or after its answer.
func balancersLimitNothing(r rule, n *network) {
	paused, healthy := n.start(8), n.start(9)
	for writes := range 2 {
		var isUsed atomic.Bool
		a := n.start(writes+1, func(cfg *Config, _ *RingConfig) {
			cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
				if isUsed.Swap(true) {
					return n.dial(ctx, cfg.Addr, healthy.addr)
				}
				c, err := n.dial(ctx, cfg.Addr, paused.addr)
				left := writes
				return hooked{c, func(b []byte) (int, error) {
					left--
					if left < 0 {
						return len(b), nil
					}
					return c.Write(b)
				}}, err
			}
		}, withShortDials)
		found := a.Probe(r.Context(), address(7))
		r.require(!found.DropsLong, "with a pause after %d writes, the probe has found %+v", writes, found)
	}
}
