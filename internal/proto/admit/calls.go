// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// A call is a small roster for an address at which any program may be. It asks for the receiver's roster, so that the
// gate can judge that daemon before a Join goes there. A call for a voter names it, and all other daemons ignore it.

// AbsentHosts returns the host names of the voters that are not in my configuration. The owner looks them up.
func (g *Gate) AbsentHosts() (hosts []string) {
	for _, v := range g.knownVoters.Hosts {
		if g.seeks() && g.member(v.Name) == nil {
			hosts = append(hosts, v.Host)
		}
	}
	return hosts
}

// seeks reports whether this daemon calls absent voters. A file has the addresses of its daemons.
func (g *Gate) seeks() bool { return g.family != 0 && g.cfg.Listed == nil && !g.isClosed }

// SetResolved takes the addresses of one of AbsentHosts.
func (g *Gate) SetResolved(host string, addrs []netip.AddrPort) {
	g.resolved[host] = addrs
	absent := g.AbsentHosts()
	maps.DeleteFunc(g.resolved, func(host string, _ []netip.AddrPort) bool { return !slices.Contains(absent, host) })
}

// SoughtVoters returns the addresses at which this daemon calls absent voters (JOIN-10). It omits a remembered address
// that gets probes.
func (g *Gate) SoughtVoters() (sought []VoterAddr) {
	if !g.seeks() {
		return nil
	}
	for _, v := range g.knownVoters.Addrs {
		isTarget := func(s int) bool {
			r := g.table.Rows[s]
			return r.ID.Name == v.Name && r.Usable() && r.IsTrusted()
		}
		getsProbes := slices.Contains(g.cfg.Peers, v.Addr) || slices.ContainsFunc(g.table.Order, isTarget)
		if g.member(v.Name) == nil && (g.isGuarded() || !getsProbes) {
			sought = append(sought, v)
		}
	}
	for _, v := range g.knownVoters.Hosts {
		for _, addr := range g.resolved[v.Host] {
			if at := (VoterAddr{v.Name, addr}); g.member(v.Name) == nil && !slices.Contains(sought, at) {
				sought = append(sought, at)
			}
		}
	}
	return sought
}

// CallTo returns the call for an address, in the form that Host.Send takes. Without a name, any daemon answers it. A
// voter without a host name may know only the short form.
func (g *Gate) CallTo(v VoterAddr) []byte {
	p := packet.Roster{
		Asks: true, Family: g.family, Name: g.cfg.Me.Name, Seeks: v.Name,
		Ancestry: g.roster.Ancestry, Called: v.Addr, Host: g.cfg.Host, SeeksHost: hostIn(g.knownVoters.Hosts, v.Name),
	}
	p.IsLong = v.Name == "" || p.SeeksHost != ""
	return packet.AppendRoster(make([]byte, packet.HeaderSize), &p)
}

// takeCall reports whether this daemon answers a call. An empty member without peers can find its cluster in no other
// way. takeCall also notes that a cluster has this daemon as a voter.
func (g *Gate) takeCall(now time.Duration, from netip.AddrPort, p *packet.Roster) bool {
	if p.Seeks != g.cfg.Me.Name {
		return p.Seeks == ""
	}
	theirs := ancestryOf(p)
	hasMyHost := p.SeeksHost != "" && p.SeeksHost == g.cfg.Host
	if p.Family != 0 && theirs.Origin != 0 && (hasMyHost || p.SeeksHost == "" || g.cfg.Host == "") {
		g.seeker, g.soughtAt = Stranger{p.Name, from}, now
	}
	isRelated := p.IsLong && g.hasOrigin() && theirs.Origin == g.knownVoters.Origin
	takesAny := g.family == 0 && g.cfg.Join && g.cfg.PeerDigest == 0 && (p.SeeksHost == "" || g.cfg.Host == "")
	return hasMyHost || g.hasFamily(p.Family) || isRelated || takesAny
}

// Seeker returns a daemon outside my configuration whose data has this one as a voter, and that has said so within some
// time (JOIN-7, JOIN-8). Its name is empty if there is none.
func (g *Gate) Seeker(now, within time.Duration) Stranger {
	if now-g.soughtAt < within {
		return g.seeker
	}
	me := packet.HashName(g.cfg.Me.Name)
	for _, c := range g.contacts {
		hasData := c.roster.Family != 0 && ancestryOf(&c.roster).Origin != 0
		if hasData && now-c.spokeAt < within && !g.isMember(c) && slices.Contains(c.roster.Stored, me) {
			return Stranger{c.id.Name, c.addr}
		}
	}
	return Stranger{}
}

// SourceOf returns the source of the daemon that has last answered at a peer's address (JOIN-5).
func (g *Gate) SourceOf(peer netip.AddrPort) netip.AddrPort { return cmp.Or(g.aliases[peer], peer) }

// IsPeer reports whether the daemon with a source is at the address of a peer, or has answered there.
func (g *Gate) IsPeer(source netip.AddrPort) bool {
	return source.IsValid() &&
		slices.ContainsFunc(g.cfg.Peers, func(a netip.AddrPort) bool { return a == source || g.aliases[a] == source })
}

// WantedPeers returns the configured addresses that get probes or calls (JOIN-2).
func (g *Gate) WantedPeers() []netip.AddrPort {
	isAbsent := func(name string) bool { return name != g.cfg.Me.Name && g.member(name) == nil }
	if g.cfg.Join && g.cfg.Host != "" && g.hasOrigin() && !slices.ContainsFunc(g.presentVoters, isAbsent) {
		return nil
	}
	return g.cfg.Peers
}

// AwaitsDataAt reports whether this daemon joins, and no daemon with data answers at the address of a peer (JOIN-6).
func (g *Gate) AwaitsDataAt(now time.Duration, peer netip.AddrPort) bool {
	if g.family != 0 || (!g.cfg.Join && g.cfg.Host == "") || !slices.Contains(g.cfg.Peers, peer) {
		return false
	}
	c := g.lastAt(g.SourceOf(peer))
	return c == nil || c.roster.Family == 0 || !g.isRecent(now, c)
}

// IsSource reports whether a daemon has recently sent from an address, which is therefore no load balancer.
func (g *Gate) IsSource(now time.Duration, a netip.AddrPort) bool {
	c := g.lastAt(a)
	return c != nil && g.isRecent(now, c)
}

// maybeMarkFound lets Joins and probes go to an admitted contact that is a sought voter. Under JOIN-2, they go to each
// admitted contact.
func (g *Gate) maybeMarkFound(now time.Duration, c *contact, host Host) {
	if c.isFound || !c.answered || !g.table.Lists(c.id.Name) || g.isUnlisted(c) {
		return
	}
	isSought := func(v VoterAddr) bool { return v.Name == c.id.Name }
	hasItsHost := c.roster.Host != "" && c.roster.Host == g.HostOf(c.id.Name)
	mayBeVoter := g.hasFamily(c.roster.Family) || c.roster.Family == 0 || hasItsHost
	c.isFound = g.isGuarded() || (mayBeVoter && slices.ContainsFunc(g.SoughtVoters(), isSought))
	if r := g.table.Lookup(c.id.Inc); c.isFound && host.IsEstablished() && (r == nil || !g.table.Within(now, r)) {
		host.Announce(now)
	}
}

// FoundAddrs returns the addresses of the daemons that have answered a call, and no Join yet.
func (g *Gate) FoundAddrs(now time.Duration) (addrs []netip.AddrPort) {
	isDecided := func(r *peers.Row) bool { return r != nil && (r.Answered || !r.Usable() || r.KeptOut) }
	for _, c := range g.contacts {
		if c.isFound && c.isAdmitted && g.isRecent(now, c) && !isDecided(g.table.Lookup(c.id.Inc)) {
			addrs = append(addrs, c.addr)
		}
	}
	return addrs
}
