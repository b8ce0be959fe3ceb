// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
)

// farTrip is the shortest round trip between daemons at different sites. Zones of one cloud region are closer.
const farTrip = 10 * time.Millisecond

// judgeDistance reports the daemons outside the largest site, and the delay that they cause. The token visits each
// daemon. So, unlike in Raft, a nearby majority does not hide a distant daemon.
func judgeDistance(daemons []Daemon, format Format) []Finding {
	trips := shortestTrips(daemons)
	sites := sitesOf(trips, farTrip)
	if len(sites) < 2 {
		return nil
	}
	home := slices.MaxFunc(sites, func(a, b []string) int { return cmp.Compare(len(a), len(b)) })
	var distant []string
	var longest time.Duration
	for pair, trip := range trips {
		if slices.Contains(home, pair[0]) && !slices.Contains(home, pair[1]) {
			distant = append(distant, pair[1])
			longest = max(longest, trip)
		}
	}
	if len(distant) == 0 { // the paths between the sites are cut, and have their own findings
		return nil
	}
	slices.Sort(distant)
	longest = longest.Round(time.Millisecond)
	text := fmt.Sprintf("a round trip from %s takes %v. Each update and each Safe message waits for all daemons, even "+
		"those without a vote: expect %v to %v. A hang there pauses all daemons, and little memory there "+
		"lowers the default limit of the data", format.list(home), longest, longest, 2*longest)
	lease := leaseOf(daemons)
	if lease > 0 {
		text += fmt.Sprintf(". The lease of locks is %v", lease)
	}
	next := "if the cluster need not survive the loss of a site, run all daemons at one site, and let distant " +
		"programs connect to them. See: evensong help zones"
	return []Finding{{Daemon: strings.Join(slices.Compact(distant), ", "), Text: text, Next: next}}
}

// shortestTrips returns the shortest round trip between two daemons, for both orders of their names. It leaves out
// overloaded and late daemons, because their delay does not measure distance.
func shortestTrips(daemons []Daemon) map[[2]string]time.Duration {
	isStarved := func(name string) bool {
		return slices.ContainsFunc(daemons, func(d Daemon) bool { return d.Name == name && d.isStarved() })
	}
	late := lateDaemons(daemons)
	trips := map[[2]string]time.Duration{}
	for _, d := range daemons {
		for _, p := range d.Paths {
			isMeasured := p.Name != "" && p.Name == p.To && !p.OtherCluster
			isLate := late[d.Name] || late[p.To]
			if !isMeasured || isLate || d.isStarved() || isStarved(p.To) {
				continue
			}
			trip := time.Duration(p.Delay * float64(time.Second))
			trip = min(trip, cmp.Or(trips[[2]string{d.Name, p.To}], trip))
			trips[[2]string{d.Name, p.To}] = trip
			trips[[2]string{p.To, d.Name}] = trip
		}
	}
	return trips
}

// sitesOf groups the daemons that round trips below limit connect. The sites and their names are sorted.
func sitesOf(trips map[[2]string]time.Duration, limit time.Duration) (sites [][]string) {
	left := map[string]bool{}
	for pair := range trips {
		left[pair[0]] = true
	}
	for len(left) > 0 {
		site := []string{slices.Min(slices.Collect(maps.Keys(left)))}
		delete(left, site[0])
		for i := 0; i < len(site); i++ {
			for name := range left {
				trip, isMeasured := trips[[2]string{site[i], name}]
				if isMeasured && trip < limit {
					site = append(site, name)
					delete(left, name)
				}
			}
		}
		slices.Sort(site)
		sites = append(sites, site)
	}
	return sites
}

// leaseOf returns the longest lease of locks that a daemon reports; zero: none does.
func leaseOf(daemons []Daemon) (lease api.Duration) {
	for _, d := range daemons {
		if d.status != nil {
			lease = max(lease, d.status.Data.Lease)
		}
	}
	return lease
}
