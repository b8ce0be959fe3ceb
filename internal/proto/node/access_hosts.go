// SPDX-License-Identifier: Apache-2.0

package node

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Without access rules, programs on the hosts of the cluster's daemons can use the replicated data, so that they can
// fail over. A host counts if the configuration names it, or if its daemon has been a member. It still counts while
// that daemon is down. A daemon that only sends packets is no member, so its host does not count.

// goneHostTime is how long a host counts after its daemon has left, if that is neither configured nor a voter. Its
// address may pass to another machine. The time begins again if a client from there is still connected.
const goneHostTime = time.Hour

// daemonHosts has the hosts of the cluster's daemons.
type daemonHosts struct {
	members []memberHost // present and past ones, the most recent last; at most 2*packet.MaxProcs
	all     []netip.Addr // sorted
}

// memberHost has the addresses that a daemon last had as a member.
type memberHost struct {
	name string
	// addrs begins with the address of its packets. Those of its listeners follow, because programs may have a network
	// of their own.
	addrs []netip.Addr
	until time.Duration // zero while it is a member
}

// hostOf returns the form in which addresses of hosts are compared.
func hostOf(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

func (h *daemonHosts) has(a netip.Addr) bool {
	_, found := slices.BinarySearchFunc(h.all, hostOf(a), netip.Addr.Compare)
	return found
}

// SetHosts replaces Config.Hosts, after a new look-up of the names.
func (m *Machine) SetHosts(now time.Duration, hosts []netip.Addr, fx *Effects) {
	m.begin()
	m.cfg.Hosts = slices.Clone(hosts)
	m.updateHosts(now)
	m.finish(now, fx)
}

// noteMemberHosts remembers the hosts of the members of a new configuration.
func (m *Machine) noteMemberHosts(now time.Duration, conf *evs.Configuration) {
	list := m.hosts.members
	for i := range list {
		if list[i].until == 0 {
			list[i].until = now + goneHostTime
		}
	}
	for _, p := range conf.Members {
		at := m.AddrOf(p)
		if !at.IsValid() {
			continue
		}
		host := memberHost{name: p.Name, addrs: []netip.Addr{hostOf(at.Addr())}}
		if i := slices.IndexFunc(list, func(h memberHost) bool { return h.name == p.Name }); i >= 0 {
			if list[i].addrs[0] == host.addrs[0] {
				host.addrs = list[i].addrs
			}
			list = slices.Delete(list, i, i+1)
		}
		list = append(list, host)
	}
	m.hosts.members = slices.Delete(list, 0, max(len(list)-2*packet.MaxProcs, 0))
	m.updateHosts(now)
}

// noteListenerHosts remembers the addresses that a member has announced. A daemon that drains announces none, and its
// programs then need the old ones.
func (m *Machine) noteListenerHosts(now time.Duration, name string, listeners []string) {
	i := slices.IndexFunc(m.hosts.members, func(h memberHost) bool { return h.name == name })
	if i < 0 || len(listeners) == 0 {
		return
	}
	h := &m.hosts.members[i]
	h.addrs = h.addrs[:1]
	for _, l := range listeners {
		if at, err := netip.ParseAddrPort(l); err == nil {
			h.addrs = append(h.addrs, hostOf(at.Addr()))
		}
	}
	m.updateHosts(now)
}

// updateHosts collects the hosts, and judges the clients again whose host has come or gone.
func (m *Machine) updateHosts(now time.Duration) {
	m.expireHosts(now)
	all := m.collectHosts()
	if slices.Equal(all, m.hosts.all) {
		return
	}
	m.hosts.all = all
	for _, id := range slices.Sorted(maps.Keys(m.conns)) {
		c := m.conns[id]
		if c.session.SetOnDaemonHost(m.hosts.has(c.session.Peer())) && c.data && !c.closing {
			m.tellRights(c)
		}
	}
}

// expireHosts forgets the past members whose time is over.
func (m *Machine) expireHosts(now time.Duration) {
	isOver := func(h memberHost) bool { return h.until != 0 && now >= h.until }
	for i, h := range m.hosts.members {
		if isOver(h) && slices.ContainsFunc(h.addrs, m.hasClientAt) {
			m.hosts.members[i].until = now + goneHostTime
		}
	}
	m.hosts.members = slices.DeleteFunc(m.hosts.members, isOver)
}

func (m *Machine) hasClientAt(host netip.Addr) bool {
	for _, c := range m.conns {
		if c.open && !c.closing && hostOf(c.session.Peer()) == host {
			return true
		}
	}
	return false
}

// collectHosts returns the present hosts, sorted.
func (m *Machine) collectHosts() []netip.Addr {
	all := slices.Clone(m.cfg.Hosts)
	for _, peer := range m.cfg.Peers {
		all = append(all, peer.Addr())
	}
	isRemoved := func(name string) bool { return m.cfg.Listed != nil && !slices.Contains(m.cfg.Listed, name) }
	for _, h := range m.hosts.members {
		if h.until == 0 || !isRemoved(h.name) {
			all = append(all, h.addrs...)
		}
	}
	for _, v := range m.order.Gate().KnownVoters().Addrs { // they survive a restart
		if !isRemoved(v.Name) {
			all = append(all, v.Addr.Addr())
		}
	}
	for i, a := range all {
		all[i] = hostOf(a)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}
