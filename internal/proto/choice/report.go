// SPDX-License-Identifier: Apache-2.0

package choice

import (
	"cmp"
	"slices"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/lineage"
	"evensong/internal/proto/quorum"
	"evensong/internal/proto/update"
)

// A Report describes a member and its log at the start of a configuration.
type Report struct {
	Name  string
	ID    uint64 // identifies the state directory, or the run of a daemon without one
	Clock uint64 // the wall clock in microseconds

	HasLog    bool
	Health    Health
	Epoch     update.Epoch
	LastTerm  evs.RingID // the newest term whose log the member has adopted
	Length    update.Position
	Committed update.Position // can be too low, because the disk learns of commits late
	Lineage   lineage.Lineage // the recent terms of the log

	List       quorum.List     // the newest voters in the log, or the configured ones without a log
	Previous   quorum.List     // the voters before an uncommitted change from or to two voters
	LastChange update.Position // follows the last committed change of the voters

	Blank       bool            // a new bootstrap would lose nothing
	UsedThrough update.Position // follows the last update of a user
	Stray       bool            // the daemon has bootstrapped alone, and its configuration names other voters
	BoundTo     update.Epoch    // the member has accepted this recovery, and has not adopted its log yet
	Protection

	Configured   uint64 // the daemons that the configuration names; more than are connected if a peer is absent
	LacksMembers bool   // at least half of these are absent
	HasFile      bool   // the configuration is a file
}

// Health says how far a replica can trust the durable state that its owner has read from the disk. The replica is Sound
// again when it has adopted a log.
type Health uint8

const (
	// Sound: the disk shows no sign of a loss.
	Sound Health = iota
	// Doubtful: the log ends with an incomplete record. A loss of power leaves one, but so does a disk that has lost
	// acknowledged updates. A daemon that has lost its ring number, or whose files are copies, reports this, too.
	Doubtful
	// Damaged: the disk has lost data. The durable state has the part that could be read, which may be nothing.
	Damaged
)

// String is the health as operators read it.
func (h Health) String() string { return [...]string{"sound", "doubtful", "damaged"}[h] }

// Protection has the stored facts that keep an operator's choice from replacing data that is in use.
type Protection struct {
	// UsedAt is a time of this daemon's wall clock, in microseconds. No user's update in the log is later. Zero:
	// unknown.
	UsedAt uint64
	// Resisted is the newest choice to which used data did not yield, as far as this daemon has seen; zero: none.
	Resisted update.Epoch
	// Aside says that the data has met other data with a quorum of several voters. It is not served, and not replaced,
	// until an operator decides.
	Aside bool
}

// ClusterID is the first epoch of the data. It stays when the replicas begin another epoch after a conflict.
func (r *Report) ClusterID() update.Epoch { return cmp.Or(r.Lineage.Family, r.Epoch) }

// EpochAfter is the least epoch that may follow this log. Fencing tokens come from the epoch plus a position.
func (r *Report) EpochAfter() update.Epoch { return update.Epoch(r.Epoch.Plus(uint64(r.Length)) + 1) }

// AwaitsThirdVoter reports whether the log adds a third voter, which counts only after both other voters have written
// the addition.
func (r *Report) AwaitsThirdVoter() bool { return r.List.AddsThird(r.Previous) }

func (r *Report) voter() quorum.Voter { return quorum.Voter{Name: r.Name, ID: r.ID} }

// compare orders the logs of one cluster by their last term, and then by their length.
func (r *Report) compare(other *Report) int {
	return cmp.Or(r.LastTerm.Compare(other.LastTerm), cmp.Compare(r.Length, other.Length))
}

// Shared returns the position up to which two logs are known to be equal.
func (r *Report) Shared(other *Report) update.Position {
	endOfTerm := func(x *Report, i int) update.Position {
		if i+1 < len(x.Lineage.Origins) {
			return x.Lineage.Origins[i+1].Position
		}
		return x.Length
	}
	for i, o := range slices.Backward(r.Lineage.Origins) {
		k := other.Lineage.Index(o)
		if k >= 0 && endEqually(r.Lineage.Origins[:i], other.Lineage.Origins[:k]) {
			return min(endOfTerm(r, i), endOfTerm(other, k))
		}
	}
	return 0
}

// endEqually reports whether two lists agree in their recent terms. Equal terms need equal predecessors, because
// the entry that begins an epoch names no ring, so two forks can write the same one.
func endEqually(a, b []lineage.Origin) bool {
	n := min(len(a), len(b), lineage.MaxOrigins)
	return slices.Equal(a[len(a)-n:], b[len(b)-n:])
}

// Conflicts reports whether another log of the cluster is known to lack a committed entry of r.
func (r *Report) Conflicts(other *Report) bool {
	shared := r.Shared(other)
	if shared > 0 {
		return shared < r.Committed
	}
	known := max(r.Lineage.From, other.Lineage.From)
	alone := func(o lineage.Origin) bool { return known <= o.Position && o.Position < r.Committed }
	return r.Committed > other.Length ||
		slices.ContainsFunc(r.Lineage.Origins, alone) || slices.ContainsFunc(other.Lineage.Origins, alone)
}

// outdates reports whether r has committed a change of the voters that another log of the cluster lacks (DATA-28).
// Terms cannot show that, because a restored daemon can be a quorum of its old voters, and begin later terms.
//
// If the logs conflict, and their lineages do not reach back to the fork, each change counts that is not known to be in
// the other log.
func (r *Report) outdates(other *Report) bool {
	lacksEntries := other.List.Since < r.LastChange || r.Conflicts(other)
	if r.LastChange == 0 || !lacksEntries || r.LastChange <= r.Shared(other) {
		return false
	}
	beginsEpoch := func(o lineage.Origin) bool { return o.Position+1 == r.LastChange }
	mayBeNoChange := slices.ContainsFunc(r.Lineage.Origins, beginsEpoch) || r.LastChange == other.LastChange
	return !mayBeNoChange || !slices.Equal(r.List.Voters, other.List.Voters)
}

// DivergesFrom is Conflicts, but also true for an outdated log with a later term than the other one. Such a log has
// continued without the change, which the lineages cannot show if the fork is too old.
func (r *Report) DivergesFrom(other *Report) bool {
	isLater := r.Health != Damaged && r.LastTerm.Compare(other.LastTerm) > 0
	return r.Conflicts(other) || (isLater && other.outdates(r))
}

// hasMoreThan reports whether r may have an update of a user that the other log lacks.
func (r *Report) hasMoreThan(other *Report) bool { return r.UsedThrough > r.Shared(other) }

// members are some reports of one configuration.
type members []*Report

func membersOf(reports []Report) members {
	all := make(members, len(reports))
	for i := range reports {
		all[i] = &reports[i]
	}
	return all
}

func (ms members) any(test func(*Report) bool) bool { return slices.ContainsFunc(ms, test) }

func (ms members) where(test func(*Report) bool) members {
	return slices.DeleteFunc(slices.Clone(ms), func(r *Report) bool { return !test(r) })
}

// find returns the first report that passes a test, or nil.
func (ms members) find(test func(*Report) bool) *Report {
	i := slices.IndexFunc(ms, test)
	if i < 0 {
		return nil
	}
	return ms[i]
}

func (ms members) named(name string) *Report {
	return ms.find(func(r *Report) bool { return r.Name == name })
}

// names returns the sorted names.
func (ms members) names() (names []string) {
	for _, r := range ms {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return names
}

func hasLog(r *Report) bool     { return r.HasLog }
func isNotBlank(r *Report) bool { return !r.Blank }
