// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/streams"
	"evensong/internal/shared/jitter"
)

// seek looks up the host names of absent voters every findFirst, until ctx ends (JOIN-10). Each name has a goroutine of
// its own, so that a slow one delays no other.
func (d *Daemon) seek(ctx context.Context) {
	if d.cfg.start != nil && d.cfg.start.Ranked {
		return // a file has the addresses of its daemons
	}
	var lookups sync.WaitGroup
	defer lookups.Wait()
	var pending sync.Map
	for {
		var absent []string
		err := d.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
			absent = m.Order().Gate().AbsentHosts()
			d.steerStreams(m, now)
			if host.LacksData(m) {
				m.Search(now, fx)
			}
		})
		for _, name := range absent {
			if _, isPending := pending.LoadOrStore(name, true); !isPending {
				lookups.Go(func() {
					defer pending.Delete(name)
					d.resolveVoter(ctx, name)
				})
			}
		}
		if err != nil || !jitter.Sleep(ctx, findFirst) {
			return
		}
	}
}

// steerStreams tells the dialer the host names of the members. It also ends the streams that have led to the wrong
// daemon: those for an absent voter, and those to a peer without data (JOIN-6). It must be called in the loop.
func (d *Daemon) steerStreams(m *node.Machine, now time.Duration) {
	if !d.cfg.Streams.Carries {
		return
	}
	gate := m.Order().Gate()
	for _, name := range gate.HeardHosts(now) {
		d.Port().Learn(name)
	}
	for _, name := range gate.AbsentHosts() {
		if key := d.Port().Learn(name); !gate.MayGreet(now, key) {
			d.Redial(key)
		}
	}
	for _, peer := range m.Order().Membership().OtherPeers() {
		if gate.AwaitsDataAt(now, peer) && !gate.IsSource(now, peer) {
			d.Redial(peer)
		}
	}
}

// resolveVoter passes the addresses of HOST:PORT to the machine. After a failed look-up, the name keeps its addresses.
func (d *Daemon) resolveVoter(ctx context.Context, name string) {
	found := []netip.AddrPort{streams.KeyOf(name)}
	if !d.cfg.Streams.DialsNames || !d.cfg.Streams.Carries {
		voter, err := config.ParseHost(name)
		if err != nil {
			return
		}
		within, cancel := context.WithTimeout(ctx, findTimeout)
		defer cancel()
		addrs, err := d.finder.resolver.LookupNetIP(within, "ip", voter.Host)
		if err != nil {
			return
		}
		here, _ := d.finder.here() // without them, the machine recognizes its own datagrams
		found = peersAt(addrs, voter.Addr.Port(), d.finder.bind, here)
	}
	// This fails only if the daemon is ending.
	_ = d.Change(ctx, func(m *node.Machine, _ time.Duration, _ *host.Effects) { m.SetResolved(name, found) })
}

// keyOf returns the address of a peer whose host name only the program's dialer knows, and whether it is this daemon.
func (d *Daemon) keyOf(name string) (key netip.AddrPort, isOwn bool) {
	return d.Port().LearnShared(name), name == d.cfg.Streams.Host
}
