// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"evensong/internal/proto/replica"
	"evensong/internal/server/config"
)

// siteOrder returns a notice if the token of a wide-area ring enters a network more than once in a rotation. Only the
// operator can change that, because daemons of all releases must compute the same ring order.
func siteOrder(c *config.Config) []config.Problem {
	if !c.WideTimers() {
		return nil
	}
	order, hint := slices.Clone(c.Daemons), "list the daemons of each site together in the file"
	if !c.Ranked {
		slices.SortFunc(order, func(a, b config.Daemon) int { return cmp.Compare(a.Name, b.Name) })
		hint = "the ring follows the names of the daemons: begin each name with its site, or use a file"
	}
	var sites []netip.Prefix
	for _, d := range order {
		a := d.Addr.Addr()
		if d.Name == "" {
			return nil // its place in the ring is unknown
		}
		if a.IsValid() && !a.IsUnspecified() && !a.IsLoopback() {
			sites = append(sites, siteOf(a))
		}
	}
	crossings, distinct := 0, map[netip.Prefix]bool{}
	for i, site := range sites {
		distinct[site] = true
		if site != sites[(i+1)%len(sites)] {
			crossings++
		}
	}
	if crossings <= len(distinct) {
		return nil
	}
	text := fmt.Sprintf("the token crosses between networks %d times in each rotation, and %d would be enough",
		crossings, len(distinct))
	return []config.Problem{{Severity: config.Notice, Text: text, Hint: hint}}
}

// siteVoters returns a warning if one of three or more sites has a majority of the default voters. Updates then stop
// with that site, although other voters would survive the loss of any site.
func siteVoters(c *config.Config) []config.Problem {
	if !c.WideTimers() || c.Data.Voters != nil {
		return nil
	}
	voters := c.DataVoters()
	var firsts []string // one daemon of each site
	bySite := map[netip.Prefix][]string{}
	for _, d := range c.Daemons {
		if a := d.Addr.Addr(); d.Name != "" && a.IsValid() && !a.IsUnspecified() && !a.IsLoopback() {
			site := siteOf(a)
			if bySite[site] = append(bySite[site], d.Name); len(bySite[site]) == 1 {
				firsts = append(firsts, d.Name)
			}
		}
	}
	if len(firsts) < 3 {
		return nil
	}
	for site, names := range bySite {
		names = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(voters, name) })
		if 2*len(names) > len(voters) {
			odd := min(len(firsts)-1+len(firsts)%2, replica.MaxVoters)
			text := fmt.Sprintf("%d of the %d default voters are in the network %s, so updates stop if that site fails",
				len(names), len(voters), site)
			hint := fmt.Sprintf("name voters of several sites, such as DataVoters = { %s }. "+
				"If the cluster has data, also change them with: evensong data voters", strings.Join(firsts[:odd], " "))
			return []config.Problem{{Severity: config.Warning, Text: text, Hint: hint}}
		}
	}
	return nil
}

// siteOf returns the network of an address, as for config.Config.Wide.
func siteOf(a netip.Addr) netip.Prefix {
	bits := 48
	if a.Is4() {
		bits = 16
	}
	return netip.PrefixFrom(a, bits).Masked()
}
