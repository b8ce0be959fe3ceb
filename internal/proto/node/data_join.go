// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/replica"
)

// A daemon with Config.Join bootstraps only with Config.FirstVoters. While it is empty, it takes data only from a ring
// with one of its configured peers. This file tells the replica about these peers, and the operator about replicas that abstain.

// SearchTime is how long an empty daemon looks for data at other daemons before its start counts as the first one. It
// is several times the period with which a cluster looks up the names of its absent voters.
const SearchTime = 5 * time.Second

// joinWatch has the state of a daemon that joins.
type joinWatch struct {
	waiting, aside string // the last notes about replicas that wait or abstain

	seeker    admit.Stranger            // a daemon whose data has this one as a voter; without a name: there is none
	dialed    map[netip.AddrPort]string // see SetUnresolved
	isUnknown bool                      // see SetOwnHost
	mayBegin  time.Duration             // since when the conditions of JOIN-7 hold; zero: they do not
}

// peersIn finds the configured peers in a configuration, by their addresses or their names.
func (m *Machine) peersIn(conf *evs.Configuration) replica.Peers {
	addrs, names := m.otherPeers()
	gate := m.order.Gate()
	peers := replica.Peers{None: len(addrs)+len(names)+len(m.cfg.Unresolved) == 0}
	peers.HasAbsent = len(m.absentPeers(conf.Members)) > 0
	for _, p := range conf.Members {
		if slices.Contains(names, p.Name) || gate.IsPeer(m.order.Membership().AddrOf(p)) {
			peers.Members = append(peers.Members, p.Name)
		}
	}
	return peers
}

// otherPeers returns the addresses and the names of the other daemons in the configuration of this one.
func (m *Machine) otherPeers() (addrs []netip.AddrPort, names []string) {
	names = slices.DeleteFunc(slices.Clone(m.cfg.named()), func(name string) bool { return name == m.cfg.Me.Name })
	return m.order.Membership().OtherPeers(), names
}

// watchPeers lets a replica take the data when a peer has it, or a late DNS answer shows that a member is a peer.
func (m *Machine) watchPeers(now time.Duration) {
	if m.awaitsFirstData() && m.conf != nil {
		m.offerFirstVoters(now, m.conf)
		m.replica.SetPeers(m.peersIn(m.conf), &m.rfx)
		m.sendReplica()
		m.data.changed = true
	}
}

// offerFirstVoters lets the data begin with Config.FirstVoters, when JOIN-7 has held for the search time.
func (m *Machine) offerFirstVoters(now time.Duration, conf *evs.Configuration) {
	w := &m.data.join
	w.seeker = m.order.Gate().Seeker(now, SearchTime)
	if !slices.Contains(m.cfg.FirstVoters, m.cfg.Me.Name) {
		return
	}
	w.mayBegin = cmp.Or(w.mayBegin, max(now, 1))
	if w.seeker.Name != "" || len(m.absentPeers(conf.Members))+len(m.absentFirstVoters(conf)) > 0 {
		w.mayBegin = 0
	}
	var offer []string
	if w.mayBegin != 0 && now-w.mayBegin >= SearchTime {
		offer = m.cfg.FirstVoters
	}
	m.replica.OfferVoters(offer, &m.rfx)
}

// absentFirstVoters returns the other first voters that are not members at the address of a peer.
func (m *Machine) absentFirstVoters(conf *evs.Configuration) []string {
	return slices.DeleteFunc(slices.Clone(m.cfg.FirstVoters), func(name string) bool {
		return name == m.cfg.Me.Name || slices.ContainsFunc(conf.Members, func(p evs.ProcID) bool {
			at := m.order.Membership().AddrOf(p)
			isBehindProxy := packet.HostKeys.Contains(at.Addr()) && m.order.Gate().IsPeer(at)
			return p.Name == name && (isBehindProxy || slices.Contains(m.cfg.Peers, at))
		})
	})
}

// HasMetPeers reports whether this daemon has peers, and a member at the very address of each. The result is false with
// a host name, because a cluster beside the peers may seek that name (JOIN-8).
func (m *Machine) HasMetPeers() bool {
	addrs, names := m.otherPeers()
	isBalanced := func(a netip.AddrPort) bool { return m.order.Gate().SourceOf(a) != a }
	return m.cfg.Membership.Host == "" && len(addrs)+len(names) > 0 && len(m.SilentPeers()) == 0 &&
		len(m.conf.Members) > 1 && !slices.ContainsFunc(addrs, isBalanced)
}

// SetUnresolved replaces Config.Unresolved, after a new look-up of the names. dialed has the host names of the peers
// that only a program's dialer knows, by their keys.
func (m *Machine) SetUnresolved(hosts []string, dialed map[netip.AddrPort]string) {
	m.cfg.Unresolved, m.data.join.dialed = hosts, dialed
	m.order.Gate().SetHasUnresolved(len(hosts) > 0)
}

// SetOwnHost takes a look-up of this daemon's host name. Behind NAT, peer is the address at which the peers list this
// daemon; otherwise it is invalid. isUnknown says that the name has long had no address.
func (m *Machine) SetOwnHost(peer netip.AddrPort, isUnknown bool) {
	m.cfg.OwnPeer, m.data.join.isUnknown = peer, isUnknown
	if peer.IsValid() {
		m.ObserveNoPeer(peer)
	}
}

// UnknownHost returns the host name of this daemon if it has long had no address, and otherwise nothing.
func (m *Machine) UnknownHost() string {
	if !m.data.join.isUnknown {
		return ""
	}
	return m.cfg.Membership.Host
}

// SilentPeers returns the names, hosts and addresses of the configured peers that are not members.
func (m *Machine) SilentPeers() []string {
	if m.conf == nil {
		return m.absentPeers(nil)
	}
	return m.absentPeers(m.conf.Members)
}

// absentPeers returns the configured peers that are not among the members. A host without an address is present if
// its daemon is, because a new container often connects before the next look-up finds it.
func (m *Machine) absentPeers(members []evs.ProcID) []string {
	addrs, names := m.otherPeers()
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return a == m.cfg.OwnPeer })
	hosts := slices.Clone(m.cfg.Unresolved)
	for _, p := range members {
		at := m.order.Membership().AddrOf(p)
		addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return a == at || m.order.Gate().SourceOf(a) == at })
		names = slices.DeleteFunc(names, func(name string) bool { return name == p.Name })
		hosts = slices.DeleteFunc(hosts, func(host string) bool { return m.cfg.DaemonAt[host] == p.Name })
	}
	if m.cfg.Listed != nil {
		return names // a file names each peer
	}
	silent := append(names, hosts...)
	for _, a := range addrs {
		silent = append(silent, cmp.Or(m.data.join.dialed[a], a.String()))
	}
	return silent
}

// awaitsFirstData reports whether the daemon joins, and its ring has no data that it may take.
func (m *Machine) awaitsFirstData() bool {
	return m.cfg.Join && (m.replica.AwaitsPeer() || (m.replica.Undecided() && m.replica.AllBlank()))
}

// seekerText names a daemon that calls this one.
func seekerText(s admit.Stranger) string {
	return fmt.Sprintf("daemon %s at %v has data with this daemon as a voter", s.Name, s.Addr)
}

// joinText says which peers a daemon without data waits for.
func (m *Machine) joinText() advice.Text {
	bootstrap := advice.Textf("Only if the cluster is new, run at one member: %s", advice.Bootstrap)
	silent := evs.Some(m.SilentPeers(), ", ")
	switch {
	case m.replica.AwaitsPeer():
		return advice.Textf("this daemon does not take the data of the connected daemons, because none of its peers "+
			"has that data (silent peers: %s); if it is the right cluster, add one of its members to the peers",
			cmp.Or(silent, "none"))
	case m.data.join.seeker.Name != "":
		return advice.Textf("%s, but no peer has that data (silent peers: %s); if it is the right cluster, add one "+
			"of its members to the peers", seekerText(m.data.join.seeker), cmp.Or(silent, "none"))
	case len(m.cfg.FirstVoters) > 0:
		bootstrap = advice.Textf("If the cluster is new, its data begins %v after all peers and the first voters %s "+
			"have answered", SearchTime, strings.Join(m.cfg.FirstVoters, ", "))
	}
	if silent != "" {
		return advice.Textf("this daemon joins a cluster, and waits for its peers %s; start them, give them the same "+
			"cluster name and key, or %s. %s", silent, advice.CheckNetwork, bootstrap)
	}
	if absent := m.absentFirstVoters(m.conf); len(absent) > 0 {
		return advice.Textf("this daemon joins a cluster, and no connected daemon has data. %s. No address of the "+
			"peers is that of %s", bootstrap, strings.Join(absent, ", "))
	}
	return advice.Textf("this daemon joins a cluster, and no connected daemon has data. %s", bootstrap)
}

// noteAbstentions logs which peers a daemon without data waits for, and which daemons have set their data aside.
func (m *Machine) noteAbstentions(fx *Effects) {
	w := &m.data.join
	if m.awaitsFirstData() && m.joinText().For(m.cfg.Reader) != w.waiting {
		w.waiting = m.joinText().For(m.cfg.Reader)
		level := evs.Info
		if m.replica.AwaitsPeer() {
			level = evs.Warn
		}
		fx.Notes = append(fx.Notes, evs.Note{Level: level, Text: "waiting for the replicated data",
			Attrs: []evs.Attr{{Key: "reason", Value: w.waiting}}})
	}
	if state := m.replica.State(); state != replica.StateWaiting && state != replica.StateStarted {
		return // the members have not compared their data yet
	}
	aside := strings.Join(m.replica.Aside(), " ")
	if aside != w.aside && aside != "" {
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Attrs: []evs.Attr{{Key: "peer", Value: aside}},
			Text: "a daemon keeps other data, which began with a single voter. It neither votes nor serves " +
				"data until an operator decides; its status says how"})
	}
	w.aside = aside
}
