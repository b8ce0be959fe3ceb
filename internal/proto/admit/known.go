// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// A daemon remembers two things about the voters of its data, also across a restart.
//
// Their past names let a removed voter return, and a daemon with an old list join (strangers.go). Snapshots forget
// them. The daemon learns them only from its data, and from daemons with the same data.
//
// Their last addresses let voters meet whose configured peers are gone. Another program may have taken such an address.
// So the daemon sends it no Join, only a small request that names the voter and the data. All other daemons ignore
// that. The addresses count only with the configured peers of that time: a copy of a machine gets other peers, and must
// not find the originals.

// KnownVoters is what a daemon stores about the voters of its data. Its slices are never changed.
type KnownVoters struct {
	Family uint64            // first epoch of the data
	Past   []packet.NameHash // present and past voters, the newest last; at most packet.MaxRosterVoters
	Peers  uint64            // the Config.PeerDigest with which the daemon has learned Addrs
	Addrs  []VoterAddr       // of the present voters, except this daemon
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
	Voters      []string // present voters
	Past        []string // all voters that the log has, the newest last
}

// forPeers returns k without the addresses that belong to other configured peers.
func (k KnownVoters) forPeers(digest uint64) KnownVoters {
	if k.Peers != digest {
		k.Addrs = nil
	}
	return k
}

// SetData tells the gate about the data, whose family or voters have changed. The gate keeps d.Voters.
func (g *Gate) SetData(now time.Duration, d Data) {
	isSuccessor := d.IsRecovered && g.family != 0 // without data, the stored voters may be those of deleted data
	g.family = d.Family
	g.presentVoters = d.Voters
	if d.Family != 0 {
		next := g.knownVoters
		if next.Family != d.Family && !isSuccessor {
			next = KnownVoters{} // those were the voters of other data
		}
		next.Family = d.Family
		for _, name := range d.Past {
			h := packet.HashName(name)
			isVoter := func(o packet.NameHash) bool { return o == h }
			next.Past = append(slices.DeleteFunc(slices.Clone(next.Past), isVoter), h)
		}
		next.Past = next.Past[max(len(next.Past)-packet.MaxRosterVoters, 0):]
		g.remember(next)
	}
	g.RememberAddrs()
	g.updateRoster(now)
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

// RememberAddrs takes the addresses of the voters in my configuration. An absent voter keeps its last address.
func (g *Gate) RememberAddrs() {
	if g.family == 0 {
		return
	}
	next := g.knownVoters
	next.Addrs = nil
	for _, name := range g.presentVoters {
		var addr netip.AddrPort
		for _, v := range g.knownVoters.Addrs {
			if v.Name == name {
				addr = v.Addr
			}
		}
		for _, s := range g.table.Order {
			r := g.table.Rows[s]
			isOtherMember := s != 0 && g.table.Members.Has(s)
			if isOtherMember && r.ID.Name == name && r.AddrDirect {
				addr = r.Addr
			}
		}
		if addr.IsValid() {
			next.Addrs = append(next.Addrs, VoterAddr{name, addr})
		}
	}
	g.remember(next)
}

func (g *Gate) remember(next KnownVoters) {
	was := &g.knownVoters
	next.Peers = g.cfg.PeerDigest
	hasOtherOwner := next.Family != was.Family || next.Peers != was.Peers
	if hasOtherOwner || !slices.Equal(next.Past, was.Past) || !slices.Equal(next.Addrs, was.Addrs) {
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
	return new(g.knownVoters)
}

// shouldSeek reports whether this daemon seeks a voter at its remembered address. A file has the addresses of its
// daemons.
func (g *Gate) shouldSeek(v VoterAddr) bool {
	isConfigured := slices.Contains(g.cfg.Peers, v.Addr) || g.cfg.Listed != nil
	return g.family != 0 && !isConfigured && !slices.ContainsFunc(g.table.Order, func(s int) bool {
		return g.table.Rows[s].ID.Name == v.Name && g.table.Rows[s].Answered
	})
}

// SoughtVoters returns the voters that have not answered since the start.
func (g *Gate) SoughtVoters() (sought []VoterAddr) {
	for _, v := range g.knownVoters.Addrs {
		if !g.isClosed && g.shouldSeek(v) {
			sought = append(sought, v)
		}
	}
	return sought
}

// RequestFor returns the request for the remembered address of a voter, in the form that Host.Send takes.
func (g *Gate) RequestFor(v VoterAddr) []byte {
	p := packet.Roster{Asks: true, Family: g.family, Name: g.cfg.Me.Name, Seeks: v.Name}
	return packet.AppendRoster(make([]byte, packet.HeaderSize), &p)
}

// maybeMarkFound lets Joins and probes go to c, if it is a sought voter.
func (g *Gate) maybeMarkFound(now time.Duration, c *contact, host Host) {
	v := VoterAddr{c.id.Name, c.addr}
	isFound := g.hasFamily(c.roster.Family) && slices.Contains(g.knownVoters.Addrs, v) && g.shouldSeek(v)
	if isFound && !c.isFound && host.IsEstablished() {
		c.isFound = true
		host.Announce(now)
	}
}

// FoundAddrs returns the addresses of the sought voters that have answered a request, and no Join yet.
func (g *Gate) FoundAddrs(now time.Duration) (addrs []netip.AddrPort) {
	for _, c := range g.contacts {
		if c.isFound && g.isRecent(now, c) && g.shouldSeek(VoterAddr{c.id.Name, c.addr}) {
			addrs = append(addrs, c.addr)
		}
	}
	return addrs
}
