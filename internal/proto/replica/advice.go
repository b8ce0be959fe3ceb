// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"slices"
	"strings"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
)

// WhyWaiting tells operators why the replicas have chosen no log, and what to do. It is empty if they only need time.
func (m *Machine) WhyWaiting() advice.Text {
	if m.aside {
		return m.asideText()
	}
	absent := m.Absent()
	undecided, lost := m.Undecided()
	var distrust, rivalry, outdated advice.Text
	if undecided { // it compares each log with each other one
		distrust = m.distrustText()
		rivalry = m.rivalryText()
		outdated = m.outdatedText()
	}
	lone := m.Lone()
	isNew := undecided && !m.SeesData()
	switch {
	case undecided && m.lacksChosenData():
		return advice.Textf("an operator has chosen the data of a daemon that is not connected; start it, or %s. "+
			"Only if its data is permanently lost, choose again: %s", orCutOff, advice.Recover)
	case undecided && m.hasOnlyDataSetAside():
		return advice.Textf("the data of %s is set aside, and no connected daemon has the cluster's data; start its "+
			"voters, or %s", m.newestCopy().name, orCutOff)
	case !outdated.IsZero():
		return outdated
	case len(lone) > 0:
		return loneText(lone, m.Unconnected())
	case !rivalry.IsZero():
		return rivalry
	case undecided && !m.swapText().IsZero():
		return m.swapText()
	case !distrust.IsZero():
		return distrust
	case !undecided && m.IsMajority(m.members):
		return advice.Text{}
	case isNew && len(m.differentLists()) > 1:
		return advice.Textf("the daemons have different lists of voters (%s); start all with %s",
			strings.Join(m.differentLists(), "; "), advice.SameVoters)
	case isNew && len(absent) > 0:
		return advice.Textf("no connected daemon has data, and a new cluster needs all its voters once; start %s, "+
			"or %s. Only if no other daemon has data: %s", strings.Join(absent, ", "), orCutOff, advice.RecoverEmpty)
	case len(absent) > 0:
		return absentText(absent)
	case lost:
		return advice.Textf("too many voters have lost the data. Choose the copy to continue with: %s", advice.Recover)
	case undecided && m.Few():
		return advice.Textf("the cluster has not created its data yet, because too few of its members are "+
			"connected, and the others may have older data; start %s, or %s. Only if none of them has data: %s",
			cmp.Or(evs.Some(m.AbsentNamed(), ", "), "them"), orCutOff, advice.RecoverEmpty)
	case undecided:
		return advice.Textf("the daemons have different lists of voters; start all with %s", advice.SameVoters)
	}
	return advice.Text{}
}

// swapText names the members that have the state directory of a voter with another name. It is empty if there are none.
func (m *Machine) swapText() advice.Text {
	var swaps []string
	for _, s := range m.states {
		for _, v := range s.list.Voters {
			if v.ID != 0 && v.ID == s.id && v.Name != s.name {
				swaps = append(swaps, s.name+" has the state directory of "+v.Name)
			}
		}
	}
	if len(swaps) == 0 {
		return advice.Text{}
	}
	return advice.Textf("too few voters have their data, because %s; start each daemon with its own directory and "+
		"its earlier name. Only if that is impossible, choose a copy: %s",
		strings.Join(swaps, ", and "), advice.Recover)
}

// differentLists describes each list of voters that a member has, and names the first member with it.
func (m *Machine) differentLists() (texts []string) {
	var seen []string
	for i := range m.states {
		s := &m.states[i]
		list := strings.Join(s.list.Counting(), " ")
		if list != "" && !slices.Contains(seen, list) {
			seen = append(seen, list)
			texts = append(texts, s.name+" lists "+list)
		}
	}
	return texts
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
	return m.voters().majority(func(v Voter) bool { return slices.Contains(names, v.Name) })
}

// rivalryText says what to do if the members have data of several families. It is empty if they have one.
func (m *Machine) rivalryText() advice.Text {
	sets := slices.DeleteFunc(m.dataSets(), func(d *dataSet) bool { return d.aside })
	if !m.recovery || len(sets) < 2 {
		return advice.Text{}
	}
	heirs := heirsOf(sets)
	choiceHasAll := len(sets) == 2 && sets[0].supersedes(sets[1]) && sets[1].isContainedIn(sets[0])
	if len(heirs) == 0 && choiceHasAll {
		chosen := sets[0].logs[0].name
		return advice.Textf("the data of %s is from before an operator's choice, and was kept. None of it is "+
			"replaced. The data of %s has all its updates. To continue with that: %s %s%s",
			strings.Join(sets[1].names(), ", "), chosen, advice.RecoverFrom, chosen, advice.Yes)
	}
	if len(heirs) == 0 {
		var groups []string
		for _, set := range sets {
			groups = append(groups, strings.Join(set.names(), ", "))
		}
		return advice.Textf("programs have changed different data: that of %s. None of it is replaced. Save each "+
			"with %s. If a daemon has the wrong state directory, stop it. Otherwise, as after a recovery at a "+
			"daemon that was cut off, choose a copy: %s DAEMON",
			strings.Join(groups, ", and that of "), advice.ExportStale, advice.RecoverFrom)
	}
	heir := heirs[0]
	owners := heir.names()
	var absent, displaced []string
	for _, v := range heir.logs[0].list.Voters {
		switch {
		case v.ID == vacant || slices.Contains(owners, v.Name):
		case slices.Contains(m.members, v.Name):
			displaced = append(displaced, v.Name)
		default:
			absent = append(absent, v.Name)
		}
	}
	switch {
	case len(absent) > 0:
		return absentText(absent)
	case len(displaced) == 0:
		return advice.Text{}
	}
	return advice.Textf("too few voters have the data of %s; restart %s with the state directories that have it. "+
		"Only if there are none, choose a copy: %s",
		strings.Join(owners, ", "), strings.Join(displaced, ", "), advice.Recover)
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
func (m *Machine) WhyBlocked() string {
	var list []string
	for _, v := range m.VoterStates() {
		if v.Disk != "" {
			list = append(list, "the disk of "+v.Name+" "+v.Disk)
		}
	}
	return "too few voters can write updates: " + strings.Join(list, ", ") +
		"; repair the disk, or free space if it is full"
}

// distrustText names the voters that do not count because of their disks or logs, and says what to do. It is empty if
// there are none.
func (m *Machine) distrustText() advice.Text {
	var causes []string
	if names := m.Unsound(Damaged); len(names) > 0 {
		causes = append(causes, "the data on the disk of "+strings.Join(names, ", ")+" is damaged, or needs more memory")
	}
	if names := m.Unsound(Doubtful); len(names) > 0 {
		causes = append(causes, "the log of "+strings.Join(names, ", ")+" has lost its end, as after a loss of power")
	}
	if m.Conflicting() {
		causes = append(causes, "the daemons have different updates, as after a restored disk")
	}
	if len(causes) == 0 {
		return advice.Text{}
	}
	text := strings.Join(causes, ", and ")
	if absent := m.Absent(); len(absent) > 0 {
		names := strings.Join(absent, ", ")
		return advice.Textf("%s; start %s, which may have more updates, or %s. To continue without %s: %s",
			text, names, orCutOff, names, advice.Recover)
	}
	return advice.Textf("%s; too few voters have a whole copy. Choose the copy to continue with: %s",
		text, advice.Recover)
}
