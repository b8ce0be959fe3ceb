// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"slices"
	"strings"

	"evensong/internal/proto/evs"
)

// WhyWaiting tells operators why the replicas have chosen no log, and what to do. It is empty if they only need time.
func (m *Machine) WhyWaiting() string {
	if m.aside {
		return m.asideText()
	}
	absent := m.Absent()
	undecided, lost := m.Undecided()
	var distrust, rivalry string
	if undecided { // it compares each log with each other one
		distrust = m.distrustText()
		rivalry = m.rivalryText()
	}
	lone := m.Lone()
	isNew := undecided && !m.SeesData()
	switch {
	case undecided && m.lacksChosenData():
		return "an operator has chosen the data of a daemon that is not connected; start it, or " + orCutOff +
			". Only if its data is permanently lost, choose again: evensong data recover"
	case undecided && m.hasOnlyDataSetAside():
		return "the data of " + m.newestCopy().name + " is set aside, and no connected daemon has the cluster's " +
			"data; start its voters, or " + orCutOff
	case len(lone) > 0:
		return loneText(lone, m.Unconnected())
	case rivalry != "":
		return rivalry
	case undecided && m.swapText() != "":
		return m.swapText()
	case distrust != "":
		return distrust
	case !undecided && m.IsMajority(m.members):
		return ""
	case isNew && len(m.differentLists()) > 1:
		return "the daemons have different lists of voters (" + strings.Join(m.differentLists(), "; ") + "); " + sameVoters
	case isNew && len(absent) > 0:
		return "no connected daemon has data, and a new cluster needs all its voters once; start " +
			strings.Join(absent, ", ") + ", or " + orCutOff +
			". Only if no other daemon has data: evensong data recover --empty"
	case len(absent) > 0:
		return absentText(absent)
	case lost:
		return "most voters have lost the data. Choose the copy to continue with: evensong data recover"
	case undecided && m.Few():
		return "the cluster has not created its data yet, because too few of its members are connected, and the " +
			"others may have older data; start " + cmp.Or(evs.Some(m.AbsentNamed(), ", "), "them") + ", or " +
			orCutOff + ". Only if none of them has data: evensong data recover --empty"
	case undecided:
		return "the daemons have different lists of voters; " + sameVoters
	}
	return ""
}

// swapText names the members that have the state directory of a voter with another name. It is empty if there are none.
func (m *Machine) swapText() string {
	var swaps []string
	for _, s := range m.states {
		for _, v := range s.list.Voters {
			if v.ID != 0 && v.ID == s.id && v.Name != s.name {
				swaps = append(swaps, s.name+" has the state directory of "+v.Name)
			}
		}
	}
	if len(swaps) == 0 {
		return ""
	}
	return "too few voters have their data, because " + strings.Join(swaps, ", and ") +
		"; start each daemon with its own directory and its earlier name. Only if that is impossible, " +
		"choose a copy: evensong data recover"
}

const sameVoters = "start all with the same configuration file, or the same --data-voters"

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

// CheckNetwork is the advice that comes before a recovery: a daemon that seems lost is more often cut off.
const CheckNetwork = "check the network and its firewalls with evensong doctor"

// orCutOff follows the advice to start daemons that are silent.
const orCutOff = CheckNetwork + ". This daemon cannot tell a stopped daemon from one that is cut off"

// absentText says what to do about voters that are not connected.
func absentText(absent []string) string {
	return "too few of the voters that have the data are connected, and this daemon cannot tell whether the " +
		"others are stopped or cut off; start " + strings.Join(absent, ", ") + ", or " + CheckNetwork +
		". Only if their data is permanently lost, choose a copy: evensong data recover"
}

// IsMajority reports whether the daemons with these names are a majority of the voters.
func (m *Machine) IsMajority(names []string) bool {
	return m.voters().majority(func(v Voter) bool { return slices.Contains(names, v.Name) })
}

// rivalryText says what to do if the members have data of several families. It is empty if they have one.
func (m *Machine) rivalryText() string {
	sets := slices.DeleteFunc(m.dataSets(), func(d *dataSet) bool { return d.aside })
	if !m.recovery || len(sets) < 2 {
		return ""
	}
	heirs := heirsOf(sets)
	choiceHasAll := len(sets) == 2 && sets[0].supersedes(sets[1]) && sets[1].isContainedIn(sets[0])
	if len(heirs) == 0 && choiceHasAll {
		chosen := sets[0].logs[0].name
		return "the data of " + strings.Join(sets[1].names(), ", ") + " is from before an operator's choice, and has " +
			"resisted it. None of it is replaced. The data of " + chosen + " has all its updates. To go on with that: " +
			"evensong data recover --from " + chosen + " --yes"
	}
	if len(heirs) == 0 {
		var groups []string
		for _, set := range sets {
			groups = append(groups, strings.Join(set.names(), ", "))
		}
		return "programs have changed different data: that of " + strings.Join(groups, ", and that of ") + ". None of it is " +
			"replaced. Save each with evensong data export --all --stale. If a daemon has the wrong state directory, " +
			"stop it. Otherwise, as after a recovery at a daemon that was cut off, choose a copy: " +
			"evensong data recover --from DAEMON"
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
		return ""
	}
	return "too few voters have the data of " + strings.Join(owners, ", ") + "; restart " + strings.Join(displaced, ", ") +
		" with the state directories that have it. Only if there are none, choose a copy: evensong data recover"
}

// loneText says how to continue with the data that daemons have begun alone. It names a choice only when all voters are
// connected: that choice would replace the data of an absent one.
func loneText(lone, absent []string) string {
	names := strings.Join(lone, ", ")
	switch {
	case len(absent) > 0:
		return "the data of " + names + " has begun with other voters. Start " + strings.Join(absent, ", ") +
			", which may have data, too, or " + orCutOff + ". To go on without them: evensong data recover"
	case len(lone) == 1:
		return names + " has data from the time when it ran alone. To carry it into this cluster, run: " +
			"evensong data recover --from " + names + " --yes"
	}
	return names + " have unrelated data, each with a single voter. The cluster can continue with one of them; the " +
		"others keep theirs for an import. To see what each choice gives up: evensong data recover --from " +
		strings.Join(lone, ", or --from ")
}

// WhyBlocked names the voters that cannot write to disk.
func (m *Machine) WhyBlocked() string {
	var list []string
	for _, v := range m.VoterStates() {
		if v.Disk != "" {
			list = append(list, "the disk of "+v.Name+" "+v.Disk)
		}
	}
	return "too few voters can write updates: " + strings.Join(list, ", ") + "; free some space there, or repair the disk"
}

// distrustText names the voters that do not count because of their disks or logs, and says what to do. It is empty if
// there are none.
func (m *Machine) distrustText() string {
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
		return ""
	}
	text := strings.Join(causes, ", and ") + "; "
	if absent := m.Absent(); len(absent) > 0 {
		names := strings.Join(absent, ", ")
		return text + "start " + names + ", which may have more updates, or " + orCutOff +
			". To go on without " + names + ": evensong data recover"
	}
	return text + "too few voters have a whole copy. Choose the copy to continue with: evensong data recover"
}
