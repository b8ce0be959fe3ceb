// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/order"
)

// Clients of the Evensong protocol learn where the other daemons of the configuration listen, so that they can
// reconnect there when their daemon fails. Each daemon announces its addresses in an ordered message. It does so when
// the group state of a configuration is complete, and after each change: docs/decisions/0008-listeners-announced.md.
//
//	+0 64 · number of addresses 1 · per address: length 1, bytes
//
// This is not a message of the group layer: the first bytes of those are all below 64.
const announceOp = 64

// MaxListeners bounds the addresses that a daemon announces. It leaves out further ones.
const MaxListeners = 16

// listeners is where the clients of another daemon connect.
type listeners struct {
	proc  evs.ProcID
	addrs []string
}

// SetListeners sets the addresses for new clients, as "host:port". Without addresses the daemon drains: no new clients
// shall come. The clients of the other daemons learn the change in order.
func (m *Machine) SetListeners(now time.Duration, addrs []string, fx *Effects) {
	m.begin()
	m.announced = cutListeners(addrs)
	if m.conf != nil && !m.groups.Exchanging() {
		m.announce(true)
	}
	m.finish(now, fx)
}

func cutListeners(addrs []string) (list []string) {
	for _, a := range addrs {
		if a != "" && len(a) <= frame.MaxNativeName && len(list) < MaxListeners {
			list = append(list, a)
		}
	}
	return list
}

// announce submits the own addresses; none only if that is news.
func (m *Machine) announce(news bool) {
	if len(m.announced) == 0 && !news {
		return
	}
	p, buf := m.order.Begin(order.ControlLane, evs.Agreed)
	buf = append(buf, announceOp, byte(len(m.announced)))
	for _, a := range m.announced {
		buf = append(append(buf, byte(len(a))), a...)
	}
	m.order.End(p, buf)
	m.wake = true
}

// handleAnnounce handles the announcement of a daemon.
func (m *Machine) handleAnnounce(from evs.ProcID, p []byte) {
	addrs, ok := parseAnnounce(p)
	if !ok {
		m.stats.GroupDrops++
		return
	}
	if from == m.cfg.Me {
		return
	}
	i, found := m.listenersOf(from)
	switch {
	case found && slices.Equal(m.daemons[i].addrs, addrs), !found && len(addrs) == 0:
		return
	case found && len(addrs) == 0:
		m.daemons = slices.Delete(m.daemons, i, i+1)
	case found:
		m.daemons[i].addrs = addrs
	default:
		m.daemons = slices.Insert(m.daemons, i, listeners{from, addrs})
	}
	m.daemonsNews = true
}

func parseAnnounce(p []byte) (addrs []string, ok bool) {
	if len(p) < 2 || int(p[1]) > MaxListeners {
		return nil, false
	}
	rest := p[2:]
	for range p[1] {
		if len(rest) == 0 || rest[0] == 0 || len(rest) < 1+int(rest[0]) {
			return nil, false
		}
		end := 1 + int(rest[0])
		addrs = append(addrs, string(rest[1:end]))
		rest = rest[end:]
	}
	return addrs, len(rest) == 0
}

func (m *Machine) listenersOf(p evs.ProcID) (int, bool) {
	return slices.BinarySearchFunc(m.daemons, p, func(l listeners, p evs.ProcID) int { return l.proc.Compare(p) })
}

// forgetDaemons drops those that are not in a new configuration.
func (m *Machine) forgetDaemons(conf *evs.Configuration) {
	n := len(m.daemons)
	m.daemons = slices.DeleteFunc(m.daemons, func(l listeners) bool { return conf.Index(l.proc) < 0 })
	m.daemonsNews = m.daemonsNews || len(m.daemons) < n
}

// others is the list for clients. Clients on another machine (far) get no loopback addresses, which mean their own
// machine.
func (m *Machine) others(far bool) (list []frame.NativeDaemon) {
	for _, l := range m.daemons {
		addrs := l.addrs
		if far {
			addrs = slices.DeleteFunc(slices.Clone(addrs), func(s string) bool {
				a, err := netip.ParseAddrPort(s)
				return err == nil && a.Addr().IsLoopback()
			})
		}
		if len(addrs) > 0 {
			list = append(list, frame.NativeDaemon{Name: l.proc.Name, Addresses: addrs})
		}
	}
	return list
}

// far reports whether the client is on another machine.
func (c *conn) far() bool { return c.peer.IsValid() && !c.peer.Addr().Unmap().IsLoopback() }

// tellDaemons sends clients the changes of the other daemons' addresses.
func (m *Machine) tellDaemons(now time.Duration, fx *Effects) {
	if !m.daemonsNews {
		return
	}
	m.daemonsNews = false
	list := m.nativeSessions()
	if len(list) == 0 {
		return
	}
	for _, far := range []bool{false, true} {
		b := frame.AppendNativeDaemons(nil, m.others(far))
		e := m.arena.End(append(m.arena.Begin(len(b)), b...))
		for _, c := range list {
			if c.far() == far {
				m.push(now, c, e, fx)
			}
		}
	}
	m.endSlow(now, fx)
}

// nativeSessions are the open sessions of the Evensong protocol, by number.
func (m *Machine) nativeSessions() (list []*conn) {
	if m.natives == 0 {
		return nil
	}
	for _, c := range m.conns {
		if c.open && !c.closing && c.session.Native() {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
	return list
}
