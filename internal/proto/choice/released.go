// SPDX-License-Identifier: Apache-2.0

package choice

import (
	"math"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/quorum"
)

// Beside a daemon of an older release, all members must decide as it does. This file has those frozen rules, and no
// other file asks for a feature.

// rules says which rules all members know.
type rules struct {
	health     bool // from 0.2.0 on, reports can say that a disk is damaged
	rivals     bool // from 0.3.0 on, rivals.go decides between clusters
	dates      bool // from 0.4.0 on, reports say when their data was last used
	quarantine bool // from 0.5.0 on, the data of a single voter can be quarantined
	removal    bool // after 0.6.0, one doubtful log does not prove a removal
}

func rulesOf(features evs.Features) (rs rules) {
	rs.health = features.Has(evs.FeatureDataChecks)
	rs.rivals = rs.health && features.Has(evs.FeatureDataRecovery)
	rs.dates = rs.rivals && features.Has(evs.FeatureRules4)
	rs.quarantine = features.Has(evs.Level1)
	rs.removal = features.Has(evs.Level3)
	return rs
}

// restrict removes the facts about a cluster that not all members know.
func (rs rules) restrict(c *cluster) {
	c.undated = !rs.dates
	if !rs.quarantine {
		c.single, c.quarantined = false, false
	}
}

// isRemovalFinal reports whether both remaining voters have a removal. Up to 0.6.0, the doubtful one suffices.
func (rs rules) isRemovalFinal(list quorum.List, doubtful quorum.Voter, has func(quorum.Voter) bool) bool {
	if !rs.removal {
		return has(doubtful)
	}
	return list.Majority(has)
}

// chooseCluster returns the cluster that continues, or nil. Before 0.3.0, that is the newest one with a quorum. A newer
// one without a quorum blocks it only if that is a recovery.
func (rs rules) chooseCluster(all members, d *Decision) *cluster {
	if rs.rivals {
		return d.chooseAmongRivals(clustersOf(all, rs))
	}
	for _, logs := range all.byCluster() {
		best := bestLog(logs, rs)
		if best != nil && !rs.isContested(best, all) {
			return &cluster{logs: logs, best: best}
		}
		if logs[0].ClusterID().IsRecovered() {
			break
		}
	}
	return nil
}

// isContested is the rule of 0.2.0 that the log of a single voter replaces no updates of another cluster. That cluster
// may have the same voter, which has lost its log. A recovery is never contested.
func (rs rules) isContested(r *Report, all members) bool {
	if !rs.health || len(r.List.Voters) != 1 || r.ClusterID().IsRecovered() {
		return false
	}
	return all.any(func(o *Report) bool { return o.HasLog && !o.Blank && o.ClusterID() != r.ClusterID() })
}

// disguiseShift leads from a recovered epoch to the recovered one just before it.
const disguiseShift = 2

// Disguised returns the report to send beside 0.1.0, which knows no damaged disks. A damaged replica poses as one that
// has updates but no vote, so that it does not count, and no data bootstraps beside it.
//
// Recovered data must also block older data. So its replica reports a slightly older recovered epoch, whose seats are
// all vacant. It reports no last term, so that it is a donor only if an operator chooses it. It also reports a huge
// number of configured daemons, so that no member bootstraps.
func (r *Report) Disguised() Report {
	if r.Health != Damaged {
		return *r
	}
	if !r.Epoch.IsRecovered() {
		return Report{ID: r.ID, Configured: r.Configured, Clock: r.Clock, Length: 2, List: r.List}
	}
	var seats quorum.List
	for _, name := range r.List.Names() {
		seats.Voters = append(seats.Voters, quorum.Voter{Name: name, ID: quorum.Vacant})
	}
	return Report{
		ID: r.ID, Configured: math.MaxUint32, HasLog: true, Clock: r.Clock, Epoch: r.Epoch - disguiseShift,
		Length: r.Length, List: seats,
	}
}

// removeDisguises restores the epoch and the health of damaged replicas with recovered data. Only their reports have a
// list in which no voter counts. It must follow the choice, which 0.1.0 makes from the disguises.
func (rs rules) removeDisguises(all members) {
	for _, r := range all {
		if !rs.health && r.HasLog && r.List.Count() == 0 {
			r.Epoch += disguiseShift
			r.Lineage.Family = r.Epoch
			r.Health, r.Blank = Damaged, false
		}
	}
}

// Unhealthy returns the sorted names of the members with this health, including those that are disguised.
func (d *Decision) Unhealthy(h Health) []string {
	has := func(r *Report) bool { return r.Health == h || (h == Damaged && !r.HasLog && !r.Blank) }
	return membersOf(d.Reports).where(has).names()
}
