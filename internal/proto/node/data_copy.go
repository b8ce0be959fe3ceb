// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"math"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/shares"
)

// While a daemon copies the data, new updates wait in its memory, and in the logs of the daemons that keep their
// snapshots for it. The node bounds both.

// backlogLogs is the least limit of these updates, in multiples of logBytes.
const backlogLogs = 8

// backlogLimit returns the bytes of updates that may wait beside a snapshot of some size.
func (m *Machine) backlogLimit(snapshot int) int {
	limit := max(backlogLogs*int64(cmp.Or(m.cfg.DataLog, logBytes)), 2*int64(snapshot))
	memory := m.cfg.Memory
	if shares.IsKnown(memory) {
		besideState := shares.Loading.Of(memory) - 2*int64(snapshot)
		limit = min(limit, shares.Backlog.Of(memory), max(besideState/2, 0))
	}
	return int(min(limit, math.MaxInt))
}

// boundQueued drops the updates that wait for the end of this daemon's copy, if they are too many.
func (m *Machine) boundQueued() {
	if m.replica.Download.Queued() > m.backlogLimit(m.replica.Download.Size().Snapshot) {
		m.replica.Download.DropQueued()
	}
	// A donor with more memory may keep more entries than fit here. A newer snapshot has few after it.
	size := m.replica.Download.Size()
	newer := replica.Size{Snapshot: size.Snapshot, Entries: size.Snapshot / 2}
	if size.Snapshot > 0 && !CanLoad(m.cfg.Memory, size) && CanLoad(m.cfg.Memory, newer) {
		m.replica.Download.Restart()
	}
}

// awaitsCheckpoint reports whether package dataserver must stop at the replica's checkpoint.
func (m *Machine) awaitsCheckpoint() bool {
	at := m.replica.Donor.Checkpoint()
	return at != 0 && at != m.data.checkpoint && m.data.next <= at
}

// maybeCheckpoint asks for a snapshot when package dataserver has the entries up to the checkpoint.
func (m *Machine) maybeCheckpoint() {
	d := &m.data
	if !m.awaitsCheckpoint() || d.next != m.replica.Donor.Checkpoint() {
		return
	}
	d.checkpoint = d.next
	m.askSnapshot()
	m.queueEntries()
}

// troubleTexts are the lines in the log of a donor that has released its snapshot.
var troubleTexts = map[replica.Trouble]string{
	replica.Stalled: "a daemon makes no progress with its copy of the replicated data, so this daemon keeps no snapshot " +
		"for it; check that daemon and the network",
	replica.Outpaced: "updates come faster than a daemon copies the replicated data, so its copy begins again; " +
		"write less for a while, or give the daemons more memory or bandwidth",
	replica.NoRoom: "the disk has no space for the updates that come while a daemon copies the data, so its " +
		"copy begins again; free space on the disk",
}

// noteTroubles logs the copies whose snapshots the replica has released.
func (m *Machine) noteTroubles(fx *Effects) {
	for _, t := range m.rfx.Troubles {
		peer := []evs.Attr{{Key: "peer", Value: t.Name}}
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn, Text: troubleTexts[t.Trouble], Attrs: peer})
	}
	m.rfx.Troubles = nil
}

// DataVoter is the state of a voter.
type DataVoter struct {
	replica.VoterState
	Outdated bool // its release cannot apply the data's rules. It stores the log for a while, but is not complete
}

// DataVoters lists the voters by name.
func (m *Machine) DataVoters() (voters []DataVoter) {
	for _, state := range m.replica.VoterStates() {
		v := DataVoter{VoterState: state, Outdated: m.isOutdated(state.Name)}
		failed := v.Name == m.cfg.Me.Name && m.data.fault != dataserver.NoFault
		v.Complete = v.Complete && !v.Outdated && !failed
		voters = append(voters, v)
	}
	return voters
}

// isOutdated reports whether a member does not know the rules of the data.
func (m *Machine) isOutdated(name string) bool {
	p, ok := m.Member(name)
	return ok && replica.RulesOf(m.order.Membership().LevelOf(p)) < min(m.DataRules(), data.Rules)
}
