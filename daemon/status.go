// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"slices"
	"time"

	"evensong/internal/shared/termsafe"
)

// Status is the state of a daemon and its replicated data, as this daemon sees it. It has the names of
// daemons as they are written in [Config], also long ones.
type Status struct {
	// Members are the names of the connected daemons, including this one.
	Members []string
	// Voters are the daemons that count for the data's majority, sorted by name. A daemon that accepts no updates shows
	// the last voters that it knew, or those with which the data will begin.
	Voters []Voter
	// MayStop names the voters of which any one may stop: the others keep their quorum, and each disk machine its
	// copies. It is empty without a quorum.
	MayStop []string
	// VotersDiffer says that the data has other voters than [Config.Voters] lists.
	VotersDiffer bool

	// AcceptsUpdates says that the daemon is connected to a majority of the voters, so updates take effect.
	AcceptsUpdates bool
	// Complete says that the daemon also has all updates. A voter must have its vote, and a disk that neither fails nor
	// hangs. Wait for Complete before you restart the next member. It says nothing about the state machines of
	// replicated.OpenMachine: see [Daemon.MetricsHandler] for their probe.
	//
	// If this member has a store of a running disk machine, that store must be ready, too. After a restart, Complete
	// waits up to a minute for the call of replicated.OpenDiskMachine, so make that call without waiting for Complete.
	Complete bool
	// Reason says why Complete or AcceptsUpdates is false, and what to do.
	Reason string
	// Problems are the findings of "evensong doctor" about the data, each with advice. Examples are lost voters, a full
	// disk, lost updates, diverged replicas, late members, timers that are too short, and VotersDiffer. The texts are
	// for people, and can change.
	//
	// The list names each other member without a vote that is so far away that it sets the latency of all writes.
	//
	// Without a key, the list has the daemons that this one refuses because no member lists them, and those that refuse
	// this one.
	//
	// On TCP, the list has each member that this one cannot connect to because of a certificate, because only one of
	// them has PeerTLS, or because the other one uses UDP.
	//
	// The list also has the state machines in the spaces of [Daemon.Open] whose copy has stopped, whose snapshots fail,
	// or whose capacity is running out. These texts can quote an operation, and the log has the stack of a panic. A
	// stopped copy stays listed until the program opens the state machine again, deletes it, or closes the space.
	//
	// For disk machines, the list covers all members: stores that wait, lag, hang, diverge or are absent, and logs that
	// cannot be trimmed.
	Problems []string
	// DiskMachines describes up to 100 disk machines, those with problems first. It is empty unless AcceptsUpdates.
	DiskMachines []DiskMachine

	// RoundTrips are the measured round trips to the other daemons, by name.
	RoundTrips map[string]time.Duration
	// TokenTimeout and Lease are the token timeout and the default lease of locks that are in force. Both follow the
	// round trips, unless [Config.TokenTimeout] is set.
	TokenTimeout, Lease time.Duration
	// Late are the daemons that stay out because their link or their program delays them. This daemon can be one.
	Late []string

	// OnDisk says that an update takes effect only when it is on the disks of a majority.
	OnDisk bool
	// Bytes is the size of all data, and Limit the size at which writes fail: see [Config.DataLimit].
	Bytes, Limit int64
	// Copies are the choices for [Daemon.Recover]. The list is empty while the daemon accepts updates.
	Copies []Copy
}

// Voter is a daemon that counts for the majority of the replicated data.
type Voter struct {
	Name      string
	Connected bool   // it is in Status.Members
	Complete  bool   // it has all updates, votes and can write, and its stores of disk machines have their data
	Address   string // its AdvertiseHost, with the port; empty: it has none, or this daemon has not learned it
}

// Copy describes the replicated data of a connected daemon.
type Copy struct {
	Name    string    // of the daemon
	Began   time.Time // when the data began; zero: the daemon has none
	Updates uint64    // the number of updates that it has
	Newest  bool      // no connected daemon has a newer copy
	Damaged bool      // it lacks the updates after the damage
	// Unrelated says that this copy and another one each have updates that the other lacks.
	Unrelated bool
}

// Status returns the daemon's state at once, also without a majority. It fails if ctx ends or the daemon has ended.
func (d *Daemon) Status(ctx context.Context) (Status, error) {
	all, err := d.host.Control().StatusFor(ctx, d.reader)
	if err != nil {
		return Status{}, d.failure("status", err)
	}
	data := &all.Data
	withLongNames := d.host.Control().WithLongNames
	s := Status{
		VotersDiffer:   len(data.ListedVoters) > 0,
		AcceptsUpdates: data.Commits && data.Refusal == "",
		Reason:         withLongNames(cmp.Or(all.WhyIncomplete(), all.NotReady)),
		OnDisk:         data.Durability == "disk",
		Bytes:          data.Bytes,
		Limit:          data.Limit,
		RoundTrips:     map[string]time.Duration{},
		TokenTimeout:   time.Duration(all.Host.TokenTimeout),
		Lease:          time.Duration(data.Lease),
	}
	s.Complete = s.Reason == ""
	s.Reason = cmp.Or(s.Reason, withLongNames(data.Refusal))
	long := d.host.Control().LongName
	for _, m := range all.Members {
		s.Members = append(s.Members, long(m.Name))
	}
	for _, v := range data.Voters {
		name := long(v.Name)
		s.Voters = append(s.Voters, Voter{name, slices.Contains(s.Members, name), v.Complete, v.Address})
	}
	for _, name := range data.MayStop() {
		s.MayStop = append(s.MayStop, long(name))
	}
	slices.Sort(s.MayStop)
	for name, trip := range all.RoundTrips {
		s.RoundTrips[long(name)] = time.Duration(trip)
	}
	for _, name := range all.Late {
		s.Late = append(s.Late, long(name))
	}
	for _, f := range all.ProgramFindings(d.reader) {
		s.Problems = append(s.Problems, withLongNames(f.String()))
	}
	for _, text := range d.host.Control().Machines.Texts() {
		s.Problems = append(s.Problems, termsafe.Escape(text))
	}
	d.addDiskMachines(&s, data)
	slices.SortFunc(s.Voters, func(a, b Voter) int { return cmp.Compare(a.Name, b.Name) })
	for _, c := range data.Choices {
		s.Copies = append(s.Copies, Copy{
			Name: long(c.Name), Began: c.Began, Updates: c.Updates,
			Newest: c.Newest, Damaged: c.Health == "damaged", Unrelated: c.Unrelated,
		})
	}
	return s, nil
}
