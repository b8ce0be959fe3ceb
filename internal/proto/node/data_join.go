// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
)

// A daemon with Config.Join never bootstraps by itself. While it is empty, it takes data only from a ring with one of
// its configured peers. This file tells the replica about these peers, and the operator about replicas that abstain.

// joinWatch has the texts of the last notes about replicas that wait or abstain.
type joinWatch struct{ waiting, aside string }

// peersIn finds the configured peers in a configuration, by their addresses or their names.
func (m *Machine) peersIn(conf *evs.Configuration) replica.Peers {
	addrs, names := m.otherPeers()
	peers := replica.Peers{None: len(addrs)+len(names)+len(m.cfg.Unresolved) == 0}
	peers.HasAbsent = len(m.absentPeers(conf.Members)) > 0
	for _, p := range conf.Members {
		if slices.Contains(names, p.Name) || slices.Contains(addrs, m.order.Membership().AddrOf(p)) {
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
func (m *Machine) watchPeers() {
	if m.awaitsFirstData() && m.conf != nil {
		m.replica.SetPeers(m.peersIn(m.conf), &m.rfx)
		m.sendReplica()
		m.data.changed = true
	}
}

// SetUnresolved replaces Config.Unresolved, after a new look-up of the names.
func (m *Machine) SetUnresolved(hosts []string) {
	m.cfg.Unresolved = hosts
	m.order.Gate().SetHasUnresolved(len(hosts) > 0)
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
		addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return a == at })
		names = slices.DeleteFunc(names, func(name string) bool { return name == p.Name })
		hosts = slices.DeleteFunc(hosts, func(host string) bool { return m.cfg.DaemonAt[host] == p.Name })
	}
	if m.cfg.Listed != nil {
		return names // a file names each peer
	}
	silent := append(names, hosts...)
	for _, a := range addrs {
		silent = append(silent, a.String())
	}
	return silent
}

// awaitsFirstData reports whether the daemon joins, and its ring has no data that it may take.
func (m *Machine) awaitsFirstData() bool {
	return m.cfg.Join && (m.replica.AwaitsPeer() || (m.replica.Undecided() && m.replica.AllBlank()))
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
	case silent != "":
		return advice.Textf("this daemon joins a cluster, and waits for its peers %s; start them, or %s. %s",
			silent, advice.CheckNetwork, bootstrap)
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
