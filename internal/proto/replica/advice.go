// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
)

// WhyWaiting tells operators why the replicas have chosen no log, and what to do. It is empty if they only need time.
func (m *Machine) WhyWaiting() advice.Text {
	absent := absentees{voters: m.Absent(), configured: m.absentOf(m.cfg.Voters), named: m.AbsentNamed()}
	switch {
	case m.aside:
		return m.asideText()
	case m.state == StateWaiting && m.decision.Reason == choice.UntrustedLogs && m.isInDoubtAsCopy():
		return distrustText(&m.decision, absent.voters, m.cfg.Me)
	case m.state == StateWaiting:
		return reasonText(&m.decision, absent)
	case len(absent.voters) > 0 && !m.IsMajority(m.members):
		return absentText(absent.voters)
	}
	return advice.Text{}
}

// absentees are the daemons that this replica misses. Other members can miss others, so no decision depends on them.
type absentees struct {
	voters     []string // of its data
	configured []string // of Config.Voters
	named      []string // of Config.Named
}

// reasonText words the reason for a wait.
func reasonText(d *choice.Decision, absent absentees) advice.Text {
	owners, missing := strings.Join(d.Owners, ", "), strings.Join(d.Missing, ", ")
	switch d.Reason {
	case choice.Undecided, choice.Continue, choice.NewEpoch, choice.Bootstrap:
		return advice.Text{}
	case choice.RecoveryAbsent:
		return advice.Textf("an operator has chosen the data of a daemon that is not connected; start it, or %s. "+
			"Only if its data is permanently lost, choose again: %s", orCutOff, advice.Recover)
	case choice.OnlyQuarantined:
		return advice.Textf("the data of %s is set aside, and no connected daemon has the cluster's data; start its "+
			"voters, or %s", d.Newest.Name, orCutOff)
	case choice.ForkedVoters:
		return advice.Textf("two parts of the cluster seem to have changed the voters independently, as after a "+
			"restored state directory (%s). No data is replaced. Save each part with %s. Then stop the daemons with "+
			"the wrong directory, or choose a copy: %s DAEMON", listsText(d), advice.ExportStale, advice.RecoverFrom)
	case choice.OutdatedQuorum:
		remedy := "restart that daemon with its newest directory"
		if missing != "" {
			remedy += ", or start " + missing
		}
		return advice.Textf("the data of %s is from before a change of the voters, as after a restored state "+
			"directory, and the newer data has no quorum. Save the older data with %s. Then %s. "+
			"Only if that is impossible, choose the newer data: %s %s",
			owners, advice.ExportStale, remedy, advice.RecoverFrom, d.Preferred)
	case choice.SingleVoters:
		return loneText(d.Singles, absent.configured)
	case choice.RecoveryBlocked:
		return advice.Textf("the data of %s is from before an operator's choice, and was kept. None of it is "+
			"replaced. The data of %s has all its updates. To continue with that: %s %s%s",
			owners, d.Preferred, advice.RecoverFrom, d.Preferred, advice.Yes)
	case choice.RivalClusters:
		rivals := joinEach(d.Rivals, ", and that of ", func(names []string) string { return strings.Join(names, ", ") })
		return advice.Textf("programs have changed different data: that of %s. None of it is replaced. Save each "+
			"with %s. If a daemon has the wrong state directory, stop it. Otherwise, as after a recovery at a "+
			"daemon that was cut off, choose a copy: %s DAEMON", rivals, advice.ExportStale, advice.RecoverFrom)
	case choice.WinnerAbsent:
		return absentText(d.Missing)
	case choice.WinnerDisplaced:
		return advice.Textf("too few voters have the data of %s; restart %s with the state directories that have it. "+
			"Only if there are none, choose a copy: %s", owners, missing, advice.Recover)
	case choice.SwappedDirectory:
		swapText := func(s [2]string) string { return s[0] + " has the state directory of " + s[1] }
		swaps := joinEach(d.Swaps, ", and ", swapText)
		return advice.Textf("too few voters have their data, because %s; start each daemon with its own directory and "+
			"its earlier name. Only if that is impossible, choose a copy: %s", swaps, advice.Recover)
	case choice.UntrustedLogs:
		return distrustText(d, absent.voters, "")
	case choice.DifferentVoters:
		return advice.Textf("the daemons have different lists of voters (%s); start all with %s",
			listsText(d), advice.SameVoters)
	case choice.NoQuorum, choice.TooFewMembers, choice.VotersMissing:
		return shortageText(d, absent)
	}
	panic(fmt.Sprint("replica: unhandled reason ", d.Reason))
}

// shortageText words a lack of voters or members. To start an absent voter is always the first remedy.
func shortageText(d *choice.Decision, absent absentees) advice.Text {
	switch {
	case len(absent.voters) > 0 && d.Newest == nil:
		return advice.Textf("no connected daemon has data, and a new cluster needs all its voters once; start %s, "+
			"or %s. Only if no other daemon has data: %s",
			strings.Join(absent.voters, ", "), orCutOff, advice.RecoverEmpty)
	case len(absent.voters) > 0:
		return absentText(absent.voters)
	case d.Reason == choice.NoQuorum:
		return advice.Textf("too many voters have lost the data. Choose the copy to continue with: %s", advice.Recover)
	case d.Reason == choice.TooFewMembers:
		return advice.Textf("the cluster has not created its data yet, because too few of its members are "+
			"connected, and the others may have older data; start %s, or %s. Only if none of them has data: %s",
			cmp.Or(evs.Some(absent.named, ", "), "them"), orCutOff, advice.RecoverEmpty)
	}
	return advice.Textf("the daemons have different lists of voters; start all with %s", advice.SameVoters)
}

func listsText(d *choice.Decision) string {
	return joinEach(d.Lists, "; ", func(r *choice.Report) string {
		return r.Name + " lists " + strings.Join(r.List.Counting(), " ")
	})
}

func joinEach[T any](items []T, separator string, text func(T) string) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, text(item))
	}
	return strings.Join(texts, separator)
}

// orCutOff follows the advice to start daemons that are silent. It comes before a recovery, because a daemon that
// seems lost is more often cut off.
var orCutOff = advice.Textf("%s. This daemon cannot tell a stopped daemon from one that is cut off",
	advice.CheckNetwork)

// absentText says what to do about voters that are not connected.
func absentText(absent []string) advice.Text {
	return advice.Textf("too few of the voters that have the data are connected, and this daemon cannot tell "+
		"whether the others are stopped or cut off; start %s, or %s. Only if their data is permanently lost, choose "+
		"a copy: %s", strings.Join(absent, ", "), advice.CheckNetwork, advice.Recover)
}

// IsMajority reports whether the daemons with these names are a majority of the voters.
func (m *Machine) IsMajority(names []string) bool {
	return m.deciders().Majority(func(v Voter) bool { return slices.Contains(names, v.Name) })
}

// loneText says how to continue with the data that daemons have begun alone. It names a choice only when all voters are
// connected: that choice would replace the data of an absent one.
func loneText(lone, absent []string) advice.Text {
	names := strings.Join(lone, ", ")
	switch {
	case len(absent) > 0:
		return advice.Textf("the data of %s has begun with other voters. Start %s, which may have data, too, or %s. "+
			"To continue without them: %s", names, strings.Join(absent, ", "), orCutOff, advice.Recover)
	case len(lone) == 1:
		return advice.Textf("%s has data from the time when it ran alone. To carry it into this cluster, run: "+
			"%s %s%s", names, advice.RecoverFrom, names, advice.Yes)
	}
	choices := advice.Textf("%s %s", advice.CompareFrom, lone[0])
	for _, name := range lone[1:] {
		choices = advice.Textf("%s, or %s %s", choices, advice.From, name)
	}
	return advice.Textf("%s have unrelated data, each with a single voter. The cluster can continue with one of "+
		"them; the others keep theirs for an import. %s", names, choices)
}

// WhyBlocked names the voters that cannot write to disk.
func (m *Machine) WhyBlocked() advice.Text {
	list := m.voters()
	if m.state == StateCopying {
		list = m.best.List
	}
	text := advice.Textf("too few voters can write updates: %s; %s", m.diskFaults(list), m.diskRemedy())
	if !m.awaitsThirdVoter() {
		return text
	}
	both := m.previous()
	failing := slices.DeleteFunc(both.Counting(), func(name string) bool { return m.canWrite(Voter{Name: name}) })
	return advice.Textf("%s. The third voter counts only after %s have written its addition. If the disk is lost, "+
		"stop %s, and choose a copy: %s",
		text, strings.Join(both.Counting(), " and "), strings.Join(failing, " and "), advice.Recover)
}

// diskRemedy says what to do about disks that cannot write. It names a voter whose removal would let updates commit.
func (m *Machine) diskRemedy() advice.Text {
	const repair = "repair the disk, or free space if it is full"
	now := m.voters()
	mayRemove := m.state == StateStarted && m.Agreed() && m.Blocked()
	for i, v := range now.Voters {
		rest := List{Voters: slices.Delete(slices.Clone(now.Voters), i, i+1)}
		if mayRemove && rest.Majority(m.canWrite) && rest.Majority(m.holders.has) {
			return advice.Textf("%s. If the disk is lost, keep its daemon running, and continue with fewer voters: %s %s",
				repair, advice.RemoveVoter, v.Name)
		}
	}
	return advice.Plain(repair)
}

// diskFaults describes the disk errors of the daemons in a list.
func (m *Machine) diskFaults(list List) string {
	var faults []string
	for _, name := range list.Names() {
		fault := m.diskErrorOf(name)
		if fault != NoDiskError {
			faults = append(faults, "the disk of "+name+" "+diskErrorTexts[fault])
		}
	}
	return strings.Join(faults, ", ")
}

// distrustText names the voters that do not count because of their disks or logs, and says what to do.
// A report does not tell the cause of a doubt, so copied names only this daemon, if its own files are copies.
func distrustText(d *choice.Decision, absent []string, copied string) advice.Text {
	var causes []string
	names := d.Unhealthy(Damaged)
	if len(names) > 0 {
		causes = append(causes, "the data on the disk of "+strings.Join(names, ", ")+" is damaged, or needs more memory, "+
			"or a restart after an internal error")
	}
	names = d.Unhealthy(Doubtful)
	if i := slices.Index(names, copied); i >= 0 {
		names = slices.Delete(names, i, i+1)
		causes = append(causes, "the files of "+copied+" are copies, as after a restore or a move to another disk")
	}
	if len(names) > 0 {
		causes = append(causes, "the log of "+strings.Join(names, ", ")+" is a restored or moved copy, or has lost its "+
			"end, as after a loss of power, or its ring number")
	}
	if d.Conflict {
		causes = append(causes, "the daemons have different updates, as after a restored disk")
	}
	text := strings.Join(causes, ", and ")
	if len(absent) > 0 {
		names := strings.Join(absent, ", ")
		return advice.Textf("%s; start %s, which may have more updates, or %s. To continue without %s: %s",
			text, names, orCutOff, names, advice.Recover)
	}
	return advice.Textf("%s; too few voters have a whole copy. Choose the copy to continue with: %s",
		text, advice.Recover)
}
