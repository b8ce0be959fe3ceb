// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// IsLarge reports whether so many daemons live that the timers follow their number.
func (t *Table) IsLarge() bool { return t.Aging.Living > LargeAt }

// WindowOf is how long r, which sends probes, may be silent and still count as heard. A slower pace of r extends it.
func (t *Table) WindowOf(r *Row) time.Duration {
	if r.Probe <= t.Aging.Probe {
		return t.Aging.Window
	}
	interval := max(t.Aging.Probe, min(r.Probe, t.Aging.LongestProbe))
	return LongProbes * (interval * time.Duration(t.Aging.Living) / LargeAt)
}

// IsLiving reports whether r's row is recent, and its daemon may be in a ring with this one.
func (t *Table) IsLiving(now time.Duration, r *Row) bool {
	return r.Usable() && !r.KeptOut && now-r.RowAt <= t.WindowOf(r)
}

// Living returns the living daemons, with this one.
func (t *Table) Living(now time.Duration) (c Set) {
	for _, s := range t.Order {
		if s == 0 || t.IsLiving(now, t.Rows[s]) {
			c.Add(s)
		}
	}
	return c
}

// Within reports whether another daemon lives, and it and this one hear each other.
func (t *Table) Within(now time.Duration, r *Row) bool {
	return r.Slot != 0 && r.Answered && r.Usable() && now-r.HeardAt <= t.WindowOf(r)
}

// IsExpected reports whether r is a member, or is living.
func (t *Table) IsExpected(now time.Duration, r *Row) bool {
	return t.Members.Has(r.Slot) || t.IsLiving(now, r)
}

// SendsJoins reports whether r gathers. In a large ring, a member's Join from before the ring does not count. Probes
// are rare there, so after one lost probe that Join can be the newest row for seconds.
func (t *Table) SendsJoins(r *Row) bool {
	isOutdated := t.IsLarge() && t.Members.Has(r.Slot) && r.RingSeq < t.Ring.Seq
	return r.State == packet.StateGather && !isOutdated
}

// Reached returns the daemons that have answered, and those that they hear. Others do not count, because a stranger can
// name any number.
func (t *Table) Reached() (all Set) {
	for _, s := range t.Order {
		if r := t.Rows[s]; r.Answered || (s != 0 && slices.Contains(t.cfg.Peers, r.Addr)) {
			all.Add(s)
			all = all.Union(r.Heard)
		}
	}
	return all
}

// ConfigurationOf is the set of daemons that report the same ring as r.
func (t *Table) ConfigurationOf(now time.Duration, r *Row) (g Set) {
	for _, s := range t.Order {
		if q := t.Rows[s]; s != 0 && q.Ring == r.Ring && q.Usable() && now-q.RowAt <= t.WindowOf(q) {
			g.Add(s)
		}
	}
	return g
}

// ReleaseAddr records that the daemon inc, which belongs to another cluster, sends from an address. Silent daemons at
// that address must answer again before they get Joins.
func (t *Table) ReleaseAddr(now time.Duration, addr netip.AddrPort, inc evs.Incarnation) {
	for _, s := range t.Order {
		r := t.Rows[s]
		sharesAddress := r.Addr == addr && r.ID.Inc != inc
		if sharesAddress && now-r.SpokeAt > t.WindowOf(r) {
			r.Answered = false
		}
	}
}
