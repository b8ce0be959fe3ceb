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
