// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// A daemon remembers the voters of its data, also across a restart.
//
// Their past names let a removed voter return, and a daemon with an old list join (strangers.go). Snapshots forget
// them. The daemon learns them only from its data, and from daemons with the same data.
//
// Their last addresses and their host names let voters meet whose configured peers are gone (calls.go). A copy of a
// machine must not find the originals, so other settings suspend both (JOIN-11).

// KnownVoters is what a daemon stores about the voters of its data. Its slices are never changed.
type KnownVoters struct {
	Family uint64            // first epoch of the data
	Origin uint64            // see packet.Ancestry; zero: the bootstrap may be incomplete (JOIN-3)
	Past   []packet.NameHash // present and past voters, the newest last; at most packet.MaxRosterVoters
	Peers  uint64            // the Config.PeerDigest with which the daemon has learned Addrs
	Addrs  []VoterAddr       // of the present voters, except this daemon
	Host   string            // the Config.Host with which the daemon has learned Addrs and Hosts
	Hosts  []packet.HostName // of the present voters, except this daemon
}

// VoterAddr is the address from which a voter last sent as a member.
type VoterAddr struct {
	Name string
	Addr netip.AddrPort
}

// Data describes the replicated data of this daemon.
type Data struct {
	Family      uint64   // first epoch; zero: the daemon has no data
	IsRecovered bool     // a recovery has created the family, so daemons of the previous one must still meet it
	IsSettled   bool     // the data has committed, or has an update
	Commits     bool     // this daemon is in a quorum
	Voters      []string // present voters
	Past        []string // all voters that the log has, the newest last
}

// restore takes the stored voters, without the parts that belong to other settings.
func (g *Gate) restore(stored KnownVoters) {
	g.knownVoters = stored
	isCopy := g.isCopy(&stored)
	if isCopy {
		g.knownVoters.Hosts = nil
	}
	if isCopy || (g.cfg.PeerDigest != 0 && stored.Peers != g.cfg.PeerDigest) {
		g.knownVoters.Addrs, g.suspended = nil, &stored
	}
}

// isCopy reports whether a daemon with another host name has stored the voters.
func (g *Gate) isCopy(stored *KnownVoters) bool {
	return stored.Host != "" && g.cfg.Host != "" && stored.Host != g.cfg.Host
}

// SetData tells the gate about the data, whose family or voters have changed. The gate keeps d.Voters.
func (g *Gate) SetData(now time.Duration, d Data) {
	isSuccessor := d.IsRecovered && g.family != 0 // without data, the stored voters may be those of deleted data
	g.family = d.Family
	g.presentVoters = d.Voters
	if d.Family != 0 {
		next := g.knownVoters
		if next.Family != d.Family && !isSuccessor {
			next, g.suspended = KnownVoters{}, nil // those were the voters of other data
		}
		if next.Family != d.Family && g.suspended != nil && g.isCopy(g.suspended) {
			next.Origin = 0 // a recovered copy is another installation
		}
		if d.Commits && g.suspended != nil {
			g.suspended, g.isUnsaved = nil, true
		}
		next.Family = d.Family
		if d.IsSettled {
			next.Origin = cmp.Or(next.Origin, d.Family)
		}
		for _, name := range d.Past {
			h := packet.HashName(name)
			isVoter := func(o packet.NameHash) bool { return o == h }
			next.Past = append(slices.DeleteFunc(slices.Clone(next.Past), isVoter), h)
		}
		next.Past = next.Past[max(len(next.Past)-packet.MaxRosterVoters, 0):]
		g.remember(next)
	}
	g.RememberMembers(now)
}

// hasFamily reports whether this daemon has data of a family.
func (g *Gate) hasFamily(family uint64) bool { return family != 0 && family == g.family }

// addPastVoters takes the voters that another daemon with the same data knows, as far as they fit. A member that has
// joined late has never seen the first voters, and would refuse a daemon that all other members admit.
func (g *Gate) addPastVoters(now time.Duration, voters []packet.NameHash) {
	next := g.knownVoters
	for _, h := range slices.Backward(voters) {
		if len(next.Past) < packet.MaxRosterVoters && !slices.Contains(next.Past, h) {
			next.Past = append([]packet.NameHash{h}, next.Past...)
		}
	}
	if len(next.Past) != len(g.knownVoters.Past) {
		g.remember(next)
		g.updateRoster(now)
	}
}

// RememberMembers takes the addresses of the voters in my configuration, and the host names and the origin that my
// contacts know. An absent voter keeps its last address.
func (g *Gate) RememberMembers(now time.Duration) {
	if g.family != 0 {
		next := g.knownVoters
		next.Origin, next.Addrs, next.Hosts = g.oldestOrigin(), nil, nil
		for _, name := range g.presentVoters {
			if addr := g.addrOfVoter(name); addr.IsValid() {
				next.Addrs = append(next.Addrs, VoterAddr{name, addr})
			}
			if host := g.HostOf(name); host != "" && name != g.cfg.Me.Name {
				next.Hosts = append(next.Hosts, packet.HostName{Name: name, Host: host})
			}
		}
		g.remember(next)
	}
	g.updateRoster(now)
}

// addrOfVoter returns the address of a member, or else the remembered one.
func (g *Gate) addrOfVoter(name string) netip.AddrPort {
	if r := g.member(name); r != nil && r.AddrDirect {
		return r.Addr
	}
	for _, v := range g.knownVoters.Addrs {
		if v.Name == name {
			return v.Addr
		}
	}
	return netip.AddrPort{}
}

// member returns the row of the other member of my configuration that has a name, or nil.
func (g *Gate) member(name string) *peers.Row {
	for _, s := range g.table.Order {
		if r := g.table.Rows[s]; s != 0 && g.table.Members.Has(s) && r.ID.Name == name {
			return r
		}
	}
	return nil
}

func (g *Gate) remember(next KnownVoters) {
	was := &g.knownVoters
	next.Peers, next.Host = cmp.Or(g.cfg.PeerDigest, next.Peers), cmp.Or(g.cfg.Host, next.Host)
	hasOtherData := next.Family != was.Family || next.Origin != was.Origin || !slices.Equal(next.Past, was.Past)
	hasOtherSettings := next.Peers != was.Peers || next.Host != was.Host
	if hasOtherData || hasOtherSettings || !slices.Equal(next.Addrs, was.Addrs) || !slices.Equal(next.Hosts, was.Hosts) {
		g.knownVoters = next
		g.isUnsaved = true
	}
}

// TakeKnownVoters returns the voters to store, if they have changed since the last call. Otherwise it returns nil.
func (g *Gate) TakeKnownVoters() *KnownVoters {
	if !g.isUnsaved {
		return nil
	}
	g.isUnsaved = false
	k := g.knownVoters
	if s := g.suspended; s != nil {
		k.Peers, k.Addrs, k.Host, k.Hosts = s.Peers, s.Addrs, s.Host, s.Hosts
	}
	return &k
}
