// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"evensong/internal/proto/replica"
	"evensong/internal/server/config"
)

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
			site := config.Network(a)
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
