// SPDX-License-Identifier: Apache-2.0

package choice

import (
	"cmp"
	"slices"

	"evensong/internal/proto/update"
)

// Copy describes a daemon's copy of the data.
type Copy struct {
	Name    string
	Epoch   update.Epoch // when the data began, in microseconds; zero: the daemon has none
	Updates uint64       // length of its log
	Newest  bool         // no other copy is newer
	Health  Health

	Blank     bool // no user has changed the data
	Unrelated bool // this copy and one of other data have updates that the other lacks
}

// Copies describes the members' copies for an operator who must choose one, sorted by name.
func (d *Decision) Copies() []Copy {
	all := membersOf(d.Reports)
	newest := all.newestCopy()
	copies := make([]Copy, 0, len(all))
	for _, r := range all {
		c := Copy{Name: r.Name, Health: r.Health}
		if r.HasLog {
			c.Epoch, c.Updates = r.Epoch, uint64(r.Length)
			c.Newest = r.compareCopies(newest) == 0
			c.Blank = r.UsedThrough == 0 && r.Health == Sound
			c.Unrelated = all.any(r.isUnrelated)
		}
		copies = append(copies, c)
	}
	slices.SortFunc(copies, func(a, b Copy) int { return cmp.Compare(a.Name, b.Name) })
	return copies
}

// newestCopy returns the log with the most updates, or nil. Quarantined data comes last.
func (ms members) newestCopy() (best *Report) {
	for _, r := range ms.where(hasLog) {
		if best == nil || cmp.Or(compareBools(best.Aside, r.Aside), r.compareCopies(best)) > 0 {
			best = r
		}
	}
	return best
}

// compareCopies orders logs by how many updates they are likely to have. A damaged log can lack any entry, whatever
// term it names. So it beats another log only if it is also longer.
func (r *Report) compareCopies(other *Report) int {
	switch {
	case r.Blank != other.Blank:
		return compareBools(other.Blank, r.Blank)
	case r.ClusterID() != other.ClusterID():
		hasMore := compareBools(r.hasMoreThan(other), other.hasMoreThan(r))
		return cmp.Or(hasMore, cmp.Compare(r.ClusterID(), other.ClusterID()))
	case r.outdates(other) != other.outdates(r):
		return compareBools(r.outdates(other), other.outdates(r))
	case r.Health == Damaged && other.Health == Damaged:
		return cmp.Compare(r.Length, other.Length)
	case r.Health == Damaged && r.Length <= other.Length:
		return -1
	case other.Health == Damaged && other.Length <= r.Length:
		return 1
	}
	return r.compare(other)
}

// isUnrelated reports whether two logs belong to different clusters or have forked with other voters, and each has
// updates of users that the other lacks.
func (r *Report) isUnrelated(other *Report) bool {
	haveForked := (r.outdates(other) && other.DivergesFrom(r)) || (other.outdates(r) && r.DivergesFrom(other))
	areApart := r.ClusterID() != other.ClusterID() || haveForked
	return other.HasLog && areApart && r.hasMoreThan(other) && other.hasMoreThan(r)
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
