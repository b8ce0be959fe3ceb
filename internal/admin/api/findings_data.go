// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
)

// DataFindings returns the problems of the replicated data and its voters, as this daemon sees them.
func (s *Status) DataFindings(r advice.Reader) []Finding {
	return slices.Concat(judgeData(r, s), judgeList(r, &s.Data), judgeVoters(r, s))
}

// judgeData reports replicated data that waits, is full, damaged or lost.
func judgeData(r advice.Reader, s *Status) (out []Finding) {
	d := &s.Data
	find := func(isPresent bool, f Finding) {
		if isPresent {
			out = append(out, f)
		}
	}
	why := d.Reason
	if slices.ContainsFunc(d.Voters, func(v DataVoter) bool { return s.IsCutOff(v.Name) }) {
		// The daemon's reason can offer a recovery, which is wrong while voters are only behind an operator's partition.
		why = "this side of the partition has too few voters; " + KindCutOff.Next
	}
	expectsData := len(d.Voters) > 0 || d.Join || d.Stopped
	find(!d.Commits && expectsData && !s.WaitsForTooOld(), KindWaiting.finding().next(why))
	find(d.UnknownHost != "", KindSetup.says("the advertised host name %s has no address, so the others cannot find "+
		"this daemon after a move", d.UnknownHost).next("correct that name, or add it to DNS"))
	find(d.IsReadOnly(), KindReadOnly.finding().next(d.Refusal))
	odd := slices.IndexFunc(d.Voters, func(v DataVoter) bool { return strings.ContainsAny(v.Name, `[]{}()"'$`) })
	if odd >= 0 {
		find(!d.Commits, KindSetup.says("the name of the voter %q has the syntax of a template", d.Voters[odd].Name).
			next("write only the daemons' names in "+advice.VotersAnywhere.For(r)))
	}
	aside := strings.Join(d.Aside, ", ")
	find(d.Commits && aside != "", KindAside.says("the data of %s is set aside, because it was created outside the "+
		"cluster. Such a daemon neither votes nor serves data", aside).next(seeStatus+aside))
	find(d.CanUpgrade(), KindUpgrade.says("the replicated data has format version %d, and the daemons know newer ones",
		d.Rules).next("if you will not go back to an older release, run: "+advice.Upgrade.For(r)))
	for _, t := range d.Transfers {
		find(t.Trouble != "", KindTransfer.says("%s has trouble with its copy of the replicated data", t.Name).
			next(t.Advice()))
	}
	find(d.Full, KindFull.finding())
	find(!d.Full && d.IsNearlyFull(), KindNearlyFull.finding())
	for _, n := range d.Notices {
		find(true, KindLost.with("%s: %s; kept in %s", n.Time.Format(time.DateTime), n.Text, n.Path).
			next(NoticeAdvice(r, n.Path)))
	}
	find(d.Disk != "", KindDiskFails.with("%s", d.Disk))
	find(d.Disk == "" && d.DiskFull,
		KindDiskFull.says("%s. Without a quorum of healthy disks, writes that add data fail", KindDiskFull.Text))
	find(d.Diverged, KindDiverged.finding())
	find(d.Damage != "", KindDamaged.says("%s", d.Damage))
	find(d.Damage == "" && d.Repairs > 0, KindRepaired.says("since its start, %s", KindRepaired.Text))
	return out
}

const seeStatus = "follow the advice in the status of "

// judgeReplicas reports the problems of the data at other daemons, locks that wait, and an unfinished import. It skips
// a loss if the status of that daemon, which has the details, is among all.
func judgeReplicas(s *Status, all []*Status) (out []Finding) {
	d := &s.Data
	hasDetails := func(name string) bool {
		return slices.ContainsFunc(all, func(x *Status) bool { return x.Name == name && len(x.Data.Notices) > 0 })
	}
	if names := strings.Join(slices.DeleteFunc(slices.Clone(d.Unacknowledged), hasDetails), ", "); names != "" {
		out = append(out, KindLost.says("%s at %s", KindLost.Text, names).next(seeStatus+names))
	}
	if d.HasUnknownRules() {
		out = append(out, KindOutdated.finding())
	}
	if !d.Commits { // the rest can be stale
		return out
	}
	for _, v := range d.Voters {
		hasOwnFinding := v.Name == s.Name && (d.Disk != "" || d.DiskFull)
		if v.Disk != "" && !v.CannotWrite() && !hasOwnFinding {
			out = append(out, v.diskFinding())
		}
	}
	if d.LockWait > 0 {
		seconds := (time.Duration(d.LockWait) + time.Second - 1).Truncate(time.Second)
		f := KindLockWait.says("locks wait for %v more", seconds)
		f.topic = f.Kind
		out = append(out, f)
	}
	if d.UnfinishedImport {
		roles := advice.Command("etcdctl --user root role").String()
		next := fmt.Sprintf(`unless the import still runs, %v. To keep the keys as they are, find the role %s-* with `+
			`"%s list", and run: %[3]s delete ROLE`, advice.FinishImport, data.ImportMark, roles)
		out = append(out, KindImport.says("%s to clients without a login. Keys can be missing", KindImport.Text).
			next(next))
	}
	return out
}

func (v DataVoter) diskFinding() Finding {
	return KindVoterDisk.says("the disk of voter %s %s", v.Name, v.Disk)
}

// Acceptance says which updates the data accepts at this daemon.
func (d *DataState) Acceptance() string {
	withSpace := slices.DeleteFunc(slices.Clone(d.Voters), func(v DataVoter) bool { return v.Disk == "is full" })
	switch {
	case !d.Commits || d.Refusal != "":
		return "accepts no updates"
	case d.Full || len(withSpace) < len(d.Voters) && len(withSpace) <= len(d.Voters)/2:
		return "refuses writes that add data"
	}
	return "accepts updates"
}

// judgeList reports a list of voters in the daemon's settings that differs from the data's voters.
func judgeList(r advice.Reader, d *DataState) []Finding {
	if len(d.ListedVoters) == 0 {
		return nil
	}
	var voters []string
	for _, v := range d.Voters {
		voters = append(voters, v.Name)
	}
	text := fmt.Sprintf("the settings list the voters %s, but the data's voters are %s. "+
		"Only these count toward the quorum",
		strings.Join(d.ListedVoters, " "), strings.Join(voters, " "))
	next := "to keep the data's voters, name them in " + advice.VotersAnywhere.For(r)
	if len(d.ListedVoters) <= maxVoters {
		add := voterCommands(advice.AddVoter.For(r), without(d.ListedVoters, voters))
		remove := voterCommands(advice.RemoveVoter.For(r), without(voters, d.ListedVoters))
		next += ". To follow the list: " + strings.Trim(add+"; "+remove, "; ")
	}
	return []Finding{KindVoterList.says("%s", text).next(next)}
}

// maxVoters is the most voters that the data can have: see replica.MaxVoters.
const maxVoters = 7

// CheckApart fails if updates wait while missing voters run. A recovery would split the data.
func (s *Status) CheckApart() error {
	isApart := func(v DataVoter) bool { return s.IsRunningApart(v.Name) }
	mayRun := s.Data.OtherKey != "" || s.WaitsForTooOld() || slices.ContainsFunc(s.Data.Voters, isApart)
	if s.Data.Commits || !mayRun {
		return nil
	}
	return fmt.Errorf("do not recover while missing voters run: %s", s.Data.Reason)
}

// oneByOne is the advice for daemons that are away. A majority of old voters could go on with the old data. It
// names no command, because updates work and the operator must not recover.
const oneByOne = "if the data was recovered earlier, start the old voters one by one. "

// judgeVoters reports the voters that are gone, two voters, and a single voter among several daemons. Only a daemon at
// which updates commit knows the present voters. For other daemons, judgeData says why updates wait.
func judgeVoters(r advice.Reader, s *Status) []Finding {
	voters := s.Data.Voters
	if !s.Data.Commits {
		return nil
	}
	var gone, apart, spare []string
	for _, v := range voters {
		if s.IsRunningApart(v.Name) {
			apart = append(apart, v.Name)
		} else if !slices.ContainsFunc(s.Members, func(m Member) bool { return m.Name == v.Name }) {
			gone = append(gone, v.Name)
		}
	}
	for _, m := range s.Members {
		votes := slices.ContainsFunc(voters, func(v DataVoter) bool { return v.Name == m.Name })
		if !votes && !slices.Contains(s.Data.Aside, m.Name) {
			spare = append(spare, m.Name)
		}
	}
	var out []Finding
	for _, v := range voters {
		if v.CannotWrite() && v.Name != s.Name { // judgeData reports the daemon's own disk
			out = append(out, v.diskFinding())
		}
	}
	connected := len(voters) - len(gone) - len(apart)
	if len(apart) > 0 {
		text := fmt.Sprintf("voters that run, but are not connected: %s. Connected voters: %d of %d",
			strings.Join(apart, ", "), connected, len(voters))
		next := "repair the cause, and they return by themselves: " + advice.Command("evensong explain").For(r)
		out = append(out, KindVoterGone.says("%s", text).next(next))
	}
	if len(gone) > 0 {
		text := fmt.Sprintf("voters that are gone: %s. Connected voters: %d of %d",
			strings.Join(gone, ", "), connected, len(voters))
		text += vacancyText(voters)
		next := "start each of them that can return; " + oneByOne +
			"Replace each other one by a daemon with the same name and an empty state directory. To use a new name: " +
			voterCommands(advice.RemoveVoter.For(r), gone) + "; " + addVoters(r, spare, len(gone))
		return append(out, KindVoterGone.says("%s", text).next(next))
	}
	if len(voters) == 1 && len(s.Members)+len(s.Missing) > 1 {
		text := voters[0].Name + " is the only voter among several daemons, so updates wait when it stops"
		next := "use three voters: "
		if len(s.Missing) > 0 {
			next = oneByOne + "Use three voters: "
		}
		out = append(out, KindSetup.says("%s", text).next(next+addVoters(r, spare, 2)))
	}
	if len(voters) == 2 {
		text := voters[0].Name + " and " + voters[1].Name + " are the only voters, so updates wait when either stops"
		out = append(out, KindSetup.says("%s", text).next("use three voters: "+addVoters(r, spare, 1)))
	}
	return out
}

// vacancyText says which voters count for the majority. It is empty if all do.
func vacancyText(voters []DataVoter) string {
	var counting []string
	for _, v := range voters {
		if !v.Vacant {
			counting = append(counting, v.Name)
		}
	}
	if len(counting) == len(voters) {
		return ""
	}
	return ". Until the others connect, updates need a quorum of " + strings.Join(counting, ", ")
}

// addVoters says how to get n more voters. spare are the connected daemons without a vote.
func addVoters(r advice.Reader, spare []string, n int) string {
	each := ", and " + advice.AddEachVoter.For(r)
	switch lacking := n - len(spare); {
	case lacking == 1:
		return "connect 1 more daemon" + each
	case lacking > 1:
		return fmt.Sprintf("connect %d more daemons", lacking) + each
	}
	return voterCommands(advice.AddVoter.For(r), spare[:n])
}

func voterCommands(command string, names []string) string {
	var commands []string
	for _, name := range names {
		commands = append(commands, command+" "+name)
	}
	return strings.Join(commands, "; ")
}
