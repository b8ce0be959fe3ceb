// SPDX-License-Identifier: Apache-2.0

package membership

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

// SetData tells the machine about the data, whose family or voters have changed. The machine keeps d.Voters.
func (m *Machine) SetData(now time.Duration, d Data) {
	isSuccessor := d.IsRecovered && m.family != 0 // without data, the stored voters may be those of deleted data
	m.family = d.Family
	m.presentVoters = d.Voters
	if d.Family != 0 {
		next := m.knownVoters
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
		m.remember(next)
	}
	m.rememberAddrs()
	m.updateRoster(now)
}

// hasFamily reports whether this daemon has data of a family.
func (m *Machine) hasFamily(family uint64) bool { return family != 0 && family == m.family }

// addPastVoters takes the voters that another daemon with the same data knows, as far as they fit. A member that has
// joined late has never seen the first voters, and would refuse a daemon that all other members admit.
func (m *Machine) addPastVoters(now time.Duration, voters []packet.NameHash) {
	next := m.knownVoters
	for _, h := range slices.Backward(voters) {
		if len(next.Past) < packet.MaxRosterVoters && !slices.Contains(next.Past, h) {
			next.Past = append([]packet.NameHash{h}, next.Past...)
		}
	}
	if len(next.Past) != len(m.knownVoters.Past) {
		m.remember(next)
		m.updateRoster(now)
	}
}

// rememberAddrs takes the addresses of the voters in my configuration. An absent voter keeps its last address.
func (m *Machine) rememberAddrs() {
	if m.family == 0 {
		return
	}
	next := m.knownVoters
	next.Addrs = nil
	for _, name := range m.presentVoters {
		var addr netip.AddrPort
		for _, v := range m.knownVoters.Addrs {
			if v.Name == name {
				addr = v.Addr
			}
		}
		for _, s := range m.order {
			r := m.rows[s]
			isOtherMember := s != 0 && m.confSet.has(s)
			if isOtherMember && r.id.Name == name && r.addrDirect {
				addr = r.addr
			}
		}
		if addr.IsValid() {
			next.Addrs = append(next.Addrs, VoterAddr{name, addr})
		}
	}
	m.remember(next)
}

func (m *Machine) remember(next KnownVoters) {
	was := &m.knownVoters
	next.Peers = m.cfg.PeerDigest
	hasOtherOwner := next.Family != was.Family || next.Peers != was.Peers
	if hasOtherOwner || !slices.Equal(next.Past, was.Past) || !slices.Equal(next.Addrs, was.Addrs) {
		m.knownVoters = next
		m.isUnsaved = true
	}
}

// TakeKnownVoters returns the voters to store, if they have changed since the last call. Otherwise it returns nil.
func (m *Machine) TakeKnownVoters() *KnownVoters {
	if !m.isUnsaved {
		return nil
	}
	m.isUnsaved = false
	return new(m.knownVoters)
}

// shouldSeek reports whether this daemon seeks a voter at its remembered address. A file has the addresses of its
// daemons.
func (m *Machine) shouldSeek(v VoterAddr) bool {
	isConfigured := slices.Contains(m.cfg.Peers, v.Addr) || m.cfg.Listed != nil
	return m.family != 0 && !isConfigured && !slices.ContainsFunc(m.order, func(s int) bool {
		return m.rows[s].id.Name == v.Name && m.rows[s].answered
	})
}

// soughtVoters returns the voters that have not answered since the start.
func (m *Machine) soughtVoters() (sought []VoterAddr) {
	for _, v := range m.knownVoters.Addrs {
		if m.exchangesRosters() && m.established() && m.shouldSeek(v) {
			sought = append(sought, v)
		}
	}
	return sought
}

// seek sends a request to the remembered address of a voter.
func (m *Machine) seek(v VoterAddr, fx *Effects) {
	p := packet.Roster{Asks: true, Family: m.family, Name: m.cfg.Me.Name, Seeks: v.Name}
	b := packet.AppendRoster(make([]byte, packet.HeaderSize), &p)
	m.sealer.Seal(b, packet.KindRoster)
	fx.Sends = append(fx.Sends, packet.Send{To: []netip.AddrPort{v.Addr}, Bytes: b, Kind: packet.KindRoster})
}

// maybeMarkFound lets Joins and probes go to c, if it is a sought voter.
func (m *Machine) maybeMarkFound(now time.Duration, c *contact, fx *Effects) {
	v := VoterAddr{c.id.Name, c.addr}
	isFound := m.hasFamily(c.roster.Family) && slices.Contains(m.knownVoters.Addrs, v) && m.shouldSeek(v)
	if isFound && !c.isFound && m.established() {
		c.isFound = true
		m.sendSoon(now, m.changeGap(), fx)
	}
}

// foundAddrs returns the addresses of the sought voters that have answered a request, and no Join yet.
func (m *Machine) foundAddrs(now time.Duration) (addrs []netip.AddrPort) {
	for _, c := range m.contacts {
		if c.isFound && m.isRecent(now, c) && m.shouldSeek(VoterAddr{c.id.Name, c.addr}) {
			addrs = append(addrs, c.addr)
		}
	}
	return addrs
}
