// SPDX-License-Identifier: Apache-2.0

package admit

import (
	"maps"
	"net/netip"
	"slices"

	"evensong/internal/proto/evs"
)

// Lists reports whether this daemon lists another one by itself, under Config.ListedOnly. from is the source of that
// daemon's packets, or invalid if none has come. membership/unlisted.go adds the daemons that other members list.
func (g *Gate) Lists(name string, from netip.AddrPort) bool {
	return g.IsConfigured(name, from) || from.Addr().IsLoopback() || g.IsPeer(from)
}

// SetAlias records that the daemon at the address of a peer sends from source, for example behind a load balancer.
func (g *Gate) SetAlias(peer, source netip.AddrPort) {
	g.aliases[peer] = source
	maps.DeleteFunc(g.aliases, func(a, _ netip.AddrPort) bool { return !slices.Contains(g.cfg.Peers, a) })
}

// IsUnlisted reports whether the sender of a packet stays out under Config.ListedOnly, as far as this daemon knows. Its
// name is empty if the packet lacks it.
func (g *Gate) IsUnlisted(sender evs.ProcID, from netip.AddrPort) bool {
	if c := g.contactByInc[sender.Inc]; c != nil && sender.Name == "" {
		sender.Name = c.id.Name
	}
	r := g.table.Lookup(sender.Inc)
	return g.cfg.ListedOnly && (r == nil || !r.IsListed) && !g.Lists(sender.Name, from)
}

func (g *Gate) isUnlisted(c *contact) bool { return g.IsUnlisted(c.id, c.addr) }
