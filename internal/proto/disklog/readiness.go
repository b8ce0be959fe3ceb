// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"cmp"
	"slices"
)

// A Daemon describes the daemon that answers a readiness probe.
type Daemon struct {
	Name       string
	Others     []string // the names of the other daemons
	IsEmbedded bool

	// IsNew says that the daemon has just started, so an entry may remain from the previous run of its member.
	IsNew bool
	// IsExpecting says that the daemon's member may not have called OpenDiskMachine yet. That must end after some
	// time, because a program may wait for the daemon first.
	IsExpecting bool
	// HasTried says that the embedding program reports this state machine as waiting or stopped.
	HasTried bool
}

// Owns reports whether a store belongs to the daemon: its program is connected to it, or has its name.
func (d *Daemon) Owns(s *StoreOverview) bool { return s.Local || s.Name == d.Name }

const notOpen = "this member has not opened the store of a disk machine; start its program, or follow the advice in " +
	"that program's log"

// WhyIncomplete says why a rolling restart must wait for the daemon's store. It is empty if it need not. The text has
// no names, because a probe needs no token.
//
// A daemon that fails this probe loses its clients to a load balancer. So the result never depends on the stores of
// other members. It is empty unless the log runs, because the members that the log waits for may start only after this
// one is ready. A daemon in a process of its own does not wait for the stores of arbitrary clients.
func (o *Overview) WhyIncomplete(d *Daemon) string {
	if o.State != LogRunning {
		return ""
	}
	hasLocal := false
	for i := range o.Stores {
		s := &o.Stores[i]
		isMember := s.Name == d.Name || (s.Local && d.IsEmbedded)
		if isMember && s.State != Ready.String() {
			return s.whyNotReady()
		}
		hasLocal = hasLocal || (isMember && s.Local)
	}
	if !hasLocal && (d.HasTried || o.awaitsMember(d)) {
		return notOpen
	}
	return ""
}

// missed returns the absent members. While no store runs, there are none, because all programs may be waiting for their
// daemons' probes.
func (o *Overview) missed() []string {
	if len(o.Stores) == 0 {
		return nil
	}
	return o.Absent
}

// awaitsMember reports whether the daemon's member may still have to open its store.
func (o *Overview) awaitsMember(d *Daemon) bool {
	var doubtful []string
	if d.IsExpecting {
		doubtful = slices.Clone(o.missed())
	}
	if d.IsNew {
		for i := range o.Stores {
			doubtful = append(doubtful, o.Stores[i].Name)
		}
	}
	return slices.ContainsFunc(doubtful, func(name string) bool {
		return name == d.Name || (d.IsEmbedded && !slices.Contains(d.Others, name))
	})
}

// WhyNotReady is WhyIncomplete for the probe of state machines. It covers all stores that the daemon owns, in all
// states of the log, and their faults.
func (o *Overview) WhyNotReady(d *Daemon) string {
	if slices.Contains(o.missed(), d.Name) {
		return notOpen
	}
	why := o.WhyIncomplete(d)
	for i := range o.Stores {
		if d.Owns(&o.Stores[i]) {
			why = cmp.Or(why, o.Stores[i].whyNotReady())
		}
	}
	return why
}

func (s *StoreOverview) whyNotReady() string {
	if s.State == Ready.String() && s.Hung == 0 && len(s.DiffersFrom) == 0 {
		return ""
	}
	return "the store of a disk machine is not usable; its state is: " + s.Condition()
}
