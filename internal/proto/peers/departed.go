// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"net/netip"
	"slices"
	"time"
)

// departureTime is the silence after which a daemon that is neither listed nor a voter counts for no majority.
const departureTime = 20 * time.Second

// NoteDepartures marks the daemons that have departed without a good-bye. Only a ring that can go on does that, because
// otherwise both sides of a partition would become majorities. Call it only while the ring is operational.
func (t *Table) NoteDepartures(now time.Duration) {
	if t.cfg.Listed != nil {
		return
	}
	for _, s := range t.Order {
		r := t.Rows[s]
		isSilent := !t.Members.Has(s) && now-r.RowAt > max(departureTime, t.WindowOf(r))
		if !isSilent || !r.IsListed || r.HasDeparted || slices.Contains(t.DataVoters, r.ID.Name) {
			continue
		}
		if !t.IsMajority(t.Members) {
			return
		}
		r.HasDeparted = true
	}
}

// A Departure is a daemon that has ended without a good-bye, and counts for no majority.
type Departure struct {
	Name string
	Addr netip.AddrPort
}

// Departed returns the departed daemons, in ring order.
func (t *Table) Departed() (all []Departure) {
	for _, s := range t.Order {
		if r := t.Rows[s]; r.HasDeparted && r.Usable() {
			all = append(all, Departure{r.ID.Name, r.Addr})
		}
	}
	return all
}
