// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strings"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/serve"
)

// dataStatus says whether updates commit, and if not, why and what to do.
func (m *Machine) dataStatus() serve.Status {
	switch {
	case m.data.fault != serve.NoFault:
		return serve.Status{Text: m.faultText()}
	case m.conf == nil:
		return serve.Status{Text: "this daemon has just started, and is searching for the other daemons"}
	case !m.conf.Features.Has(evs.FeatureData):
		return serve.Status{Text: "a connected daemon runs an older release without replicated data; upgrade or stop it to resume updates"}
	}
	if m.replica.Blocked() {
		return serve.Status{Text: m.blockedText()}
	}
	switch m.replica.State() {
	case replica.StateStarted:
		if m.data.full {
			return serve.Status{Text: "most voters cannot write updates to disk, or are slow; free space on their disks"}
		}
		return serve.Status{Commits: true, Disk: m.replica.OnDisk()}
	case replica.StateCopying, replica.StateHolding:
		return serve.Status{Text: serve.Synchronizing}
	case replica.StateIdle, replica.StateComparing, replica.StateWaiting, replica.StateDraining:
	}
	if len(m.cfg.DataVoters) == 0 && m.replica.Epoch() == 0 {
		return serve.Status{Text: "this daemon has no list of voters, so it keeps no data; start all daemons with the same configuration file, or with --data-voters"}
	}
	absent := m.replica.Absent()
	undecided, lost := m.replica.Undecided()
	distrust := m.distrustText()
	lone := m.replica.Lone()
	switch {
	case len(lone) > 0:
		return serve.Status{Text: loneText(lone, m.replica.Unconnected())}
	case undecided && distrust != "":
		return serve.Status{Text: distrust}
	case len(absent) > 0:
		return serve.Status{Text: "too few of the voters that have the data are connected; start " + strings.Join(absent, ", ") + ", or repair the network; if their data is permanently lost, choose a copy: evensong data recover"}
	case lost:
		return serve.Status{Text: dataLost}
	case undecided && m.replica.Few():
		return serve.Status{Text: "the cluster has not created its data yet, because most daemons in the file are not connected and may have older data; start them, or start without data: evensong data recover --empty"}
	case undecided:
		return serve.Status{Text: "the daemons have different lists of voters; start all with the same configuration file, or the same --data-voters"}
	}
	return serve.Status{Text: serve.Synchronizing}
}

// loneText says how to continue with the data that daemons have begun alone. It names a choice only when all voters are
// connected: that choice would replace the data of an absent one.
func loneText(lone, absent []string) string {
	names := strings.Join(lone, ", ")
	switch {
	case len(absent) > 0:
		return "the data of " + names + " has begun with other voters. Start " + strings.Join(absent, ", ") +
			", which may have data, too. To go on without them: evensong data recover"
	case len(lone) == 1:
		return names + " has data from the time when it ran alone. To carry it into this cluster, run: " +
			"evensong data recover --from " + names + " --yes"
	}
	return names + " have unrelated data, each with a single voter. The cluster can continue with one of them; the " +
		"others keep theirs for an import. To see what each choice gives up: evensong data recover --from " +
		strings.Join(lone, ", or --from ")
}

// searchTime is how long an empty daemon looks for data at other daemons before its start counts as the first one.
const searchTime = 5 * time.Second

// DataUnready says why an operator must not stop the next daemon yet; empty: the copy of this daemon is complete, or
// the cluster starts for the first time. Daemons that start one after the other would otherwise wait forever.
func (m *Machine) DataUnready(now time.Duration) string {
	s := m.dataStatus()
	waiting, _ := m.replica.Undecided()
	switch {
	case s.Commits && m.replica.Complete():
		return ""
	case s.Commits:
		return "this daemon is still storing its copy of the data"
	case !waiting || m.data.seen || m.data.fault != serve.NoFault || len(m.cfg.DataVoters) == 0:
		return s.Text
	case now-m.data.searching < searchTime:
		return "this daemon has no data, and is searching for daemons that have it"
	}
	return ""
}

// blockedText names the voters that cannot write to disk.
func (m *Machine) blockedText() string {
	var list []string
	for _, v := range m.replica.VoterStates() {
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
	if names := m.replica.Unsound(replica.Damaged); len(names) > 0 {
		causes = append(causes, "the data on the disk of "+strings.Join(names, ", ")+" is damaged, or needs more memory")
	}
	if names := m.replica.Unsound(replica.Doubtful); len(names) > 0 {
		causes = append(causes, "the log of "+strings.Join(names, ", ")+" has lost its end, as after a loss of power")
	}
	if m.replica.Conflicting() {
		causes = append(causes, "the daemons have different updates, as after a restored disk")
	}
	if len(causes) == 0 {
		return ""
	}
	text := strings.Join(causes, ", and ") + "; "
	if absent := m.replica.Absent(); len(absent) > 0 {
		names := strings.Join(absent, ", ")
		return text + "start " + names + ", which may have more updates. To go on without " + names + ": evensong data recover"
	}
	return text + "too few voters have a whole copy. Choose the copy to continue with: evensong data recover"
}

const dataLost = "most voters have lost the data. Choose the copy to continue with: evensong data recover"

// noteDiverged logs the daemons whose logs conflict with the chosen one.
func (m *Machine) noteDiverged(fx *Effects) {
	for _, name := range m.rfx.Diverged {
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Attrs: []evs.Attr{{Key: "peer", Value: name}},
			Text: "a daemon has acknowledged updates that the majority lacks, because a disk was damaged or restored. The data of the majority goes on, and programs open their copies again. That daemon keeps its old data in its state directory"})
	}
	m.rfx.Diverged = nil
}
