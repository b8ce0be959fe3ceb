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
	start := func(name string, resolve func(context.Context, string)) {
		if _, isPending := pending.LoadOrStore(name, true); !isPending {
			lookups.Go(func() {
				defer pending.Delete(name)
				resolve(ctx, name)
			})
		}
	}
	own := ownHost{Daemon: d, knownAt: time.Now()}
	for turn := 0; ; turn++ {
		var absent []string
		var lacksData bool
		err := d.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
			absent = m.Order().Gate().AbsentHosts()
			d.steerStreams(m, now)
			if lacksData = host.LacksData(m); lacksData {
				m.Search(now, fx)
			}
		})
		for _, name := range absent {
			start(name, d.resolveVoter)
		}
		isDue := lacksData || turn%int(findAlone/findFirst) == 0
		if name := d.cfg.Streams.Host; name != "" && isDue && !d.dialsNames() {
			start(name, own.resolve)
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

// dialsNames reports whether a program's dialer gets the host names, which DNS then need not know.
func (d *Daemon) dialsNames() bool { return d.cfg.Streams.Carries && d.cfg.Streams.DialsNames }

// lookUp returns the addresses of HOST:PORT, except those at which this daemon is bound.
func (d *Daemon) lookUp(ctx context.Context, name string) ([]netip.AddrPort, error) {
	at, err := config.ParseHost(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	addrs, err := d.finder.resolver.LookupNetIP(ctx, "ip", at.Host)
	here, _ := d.finder.here() // without them, the machine recognizes its own datagrams
	return peersAt(addrs, at.Addr.Port(), d.finder.bind, here), err
}

// resolveVoter passes the addresses of a voter's host name to the machine. After a failure, it keeps the last ones.
func (d *Daemon) resolveVoter(ctx context.Context, name string) {
	found := []netip.AddrPort{streams.KeyOf(name)}
	if !d.dialsNames() {
		var err error
		if found, err = d.lookUp(ctx, name); err != nil {
			return
		}
	}
	// This fails only if the daemon is ending.
	_ = d.Change(ctx, func(m *node.Machine, _ time.Duration, _ *host.Effects) { m.SetResolved(name, found) })
}

// unknownTime is how long the host name of this daemon may lack an address. DNS learns of a new container late.
const unknownTime = 30 * time.Second

// ownHost has the state of the look-ups of this daemon's host name, of which one runs at a time.
type ownHost struct {
	*Daemon
	knownAt   time.Time
	isUnknown bool
	peer      netip.AddrPort
}

// resolve tells the machine the daemon's address behind NAT, and reports a name that stays without an address.
func (o *ownHost) resolve(ctx context.Context, name string) {
	found, err := o.lookUp(ctx, name)
	if err == nil {
		o.knownAt, o.peer = time.Now(), netip.AddrPort{}
		if len(found) == 1 { // a name with several addresses is not that of one daemon
			o.peer = found[0]
		}
	}
	isUnknown := time.Since(o.knownAt) >= unknownTime
	if isUnknown && !o.isUnknown {
		o.Config().Logger.Warn("the advertised host name has no address; correct it, or add it to DNS", "address", name,
			"reason", err.Error())
	}
	o.isUnknown = isUnknown
	// This fails only if the daemon is ending.
	_ = o.Change(ctx, func(m *node.Machine, _ time.Duration, _ *host.Effects) { m.SetOwnHost(o.peer, isUnknown) })
}

// keyOf returns the address of a peer whose host name only the program's dialer knows, and whether it is this daemon.
func (d *Daemon) keyOf(name string) (key netip.AddrPort, isOwn bool) {
	return d.Port().LearnShared(name), name == d.cfg.Streams.Host
}
