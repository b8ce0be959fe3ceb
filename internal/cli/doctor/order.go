// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
)

const (
	// zoneTrip is the shortest round trip between two zones.
	zoneTrip = 400 * time.Microsecond
	// worthwhileShare is the share of the present rotation below which another ring order is worth a finding.
	worthwhileShare = 0.85
)

// judgeOrder reports a ring whose token enters a zone more than once in a rotation. Only the operator can change that,
// because all daemons must compute the same order.
func judgeOrder(daemons []Daemon) []Finding {
	i := slices.IndexFunc(daemons, func(d Daemon) bool { return d.status != nil })
	if i < 0 {
		return nil
	}
	s := daemons[i].status
	var present []string
	for _, m := range s.Members {
		present = append(present, m.Name)
	}
	trips := shortestTrips(daemons)
	before, isMeasured := rotationOf(present, trips)
	if !isMeasured {
		return nil
	}
	best := present
	after := before
	for limit := zoneTrip; limit < before; limit += limit / 2 { // zones first, and then the regions that contain them
		order := groupBy(best, sitesOf(trips, limit))
		rotation, ok := rotationOf(order, trips)
		if ok && rotation <= after-zoneTrip {
			best = order
			after = rotation
		}
	}
	if after.Seconds() >= worthwhileShare*before.Seconds() {
		return nil
	}
	const precision = 100 * time.Microsecond
	text := fmt.Sprintf("the ring crosses between zones more often than needed, which slows each write. The token "+
		"travels %v in a rotation, and would travel %v in this order: %s",
		before.Round(precision), after.Round(precision), strings.Join(best, " "))
	return []Finding{{Daemon: "all", Text: text, Next: orderAdvice(s) + ". See: evensong help zones"}}
}

// rotationOf returns how long the token travels through a ring, if all its paths are measured.
func rotationOf(ring []string, trips map[[2]string]time.Duration) (rotation time.Duration, isMeasured bool) {
	for i, name := range ring {
		trip, ok := trips[[2]string{name, ring[(i+1)%len(ring)]}]
		if !ok {
			return 0, false
		}
		rotation += trip / 2
	}
	return rotation, true
}

// groupBy returns a ring in which the daemons of each zone follow the first of them.
func groupBy(ring []string, zones [][]string) []string {
	place := map[string]int{}
	for _, zone := range zones {
		first := slices.IndexFunc(ring, func(name string) bool { return slices.Contains(zone, name) })
		for _, name := range zone {
			place[name] = first
		}
	}
	byPlace := func(a, b string) int { return cmp.Compare(place[a], place[b]) }
	return slices.SortedStableFunc(slices.Values(ring), byPlace)
}

// orderAdvice says how to change the ring order of a daemon's cluster.
func orderAdvice(s *api.Status) string {
	const byName = "the ring follows the names, so begin each %s with its zone. " +
		"A daemon with a new name is a new member"
	switch {
	case s.Embedded:
		return fmt.Sprintf(byName, "Config.Name")
	case s.RingByName:
		return fmt.Sprintf(byName, "--name")
	}
	return "list the daemons in that order in the file of all hosts, and restart one after the other"
}
