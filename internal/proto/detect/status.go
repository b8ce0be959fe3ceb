// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"time"

	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// ConditionOf returns the last condition of a daemon; none if its row is old.
func (d *Detector) ConditionOf(now time.Duration, slot int) packet.Condition {
	r := d.table.Rows[slot]
	switch {
	case slot == 0:
		return d.Condition(now)
	case !r.Usable() || now-r.RowAt > d.table.WindowOf(r):
		return 0
	}
	return r.Condition
}

// Lossy returns the names of the daemons that stay out because most of their links lose packets, this one included.
func (d *Detector) Lossy(now time.Duration) (names []string) {
	const both = packet.StaysOut | packet.Lossy
	for _, s := range d.table.Order {
		if d.ConditionOf(now, s)&both == both {
			names = append(names, d.table.Rows[s].ID.Name)
		}
	}
	return names
}

// Flapping returns the names of the daemons that stay out because they stall again and again, this one included.
func (d *Detector) Flapping(now time.Duration) (names []string) {
	for _, s := range d.table.Order {
		r := d.table.Rows[s]
		c := r.Condition
		memory := max(d.table.WindowOf(r), health.Memory*d.cfg.TokenTimeout) // it may be in a long stall
		isAlive := r.Usable() && !r.Refused && now-r.SpokeAt <= memory
		if s == 0 {
			c = d.Condition(now)
			isAlive = true
		}
		if isAlive && c&packet.StaysOut != 0 && d.FaultOf(now, r) == FaultFlapping {
			names = append(names, r.ID.Name)
		}
	}
	return names
}

// Overloaded returns the names of the other daemons that are heard, and whose timers overload has stretched.
func (d *Detector) Overloaded(now time.Duration) (names []string) {
	for _, s := range d.table.Order {
		r := d.table.Rows[s]
		if s != 0 && d.hasSlowedDown(r) && r.Usable() && now-r.SpokeAt <= d.table.WindowOf(r) {
			names = append(names, r.ID.Name)
		}
	}
	return names
}
