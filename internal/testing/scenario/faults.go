// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"evensong/internal/sim/network"
	"evensong/internal/sim/rig"
)

// A Workload tells the faults how to treat the programs of a feature. Each function may be nil.
type Workload struct {
	// StartPrograms starts the programs of a host, unless they run.
	StartPrograms func(*rig.Host)
	// StopPrograms ends them in good order.
	StopPrograms func(*rig.Host)
	// KillPrograms ends them at once. If the power fails, their stores lose unsynced commits. The scenario also calls
	// it for each host when the story has ended.
	KillPrograms func(h *rig.Host, losesPower bool)
	// BeforeCrash announces that the programs of a host will lose their daemon.
	BeforeCrash func(*rig.Host)
	// Faults are those that only this feature has. They have the kind Own.
	Faults []Fault
}

// A Fault strikes at a host, and lasts until Heal. It destroys nothing that was synced.
type Fault struct {
	Name   string
	Weight int // how often the fault is chosen, in relation to the others
	Strike func(h *rig.Host)
}

// Kinds is a set of kinds of faults.
type Kinds uint8

// These are the kinds of faults.
const (
	Partitions Kinds = 1 << iota
	Crashes          // of daemons and whole hosts
	Delays           // pauses, loss and slow disks
	Programs         // they stop, die and restart. This needs all three functions of Workload
	Own              // see Workload.Faults
	repairs          // Storm adds them
	All        = Partitions | Crashes | Delays | Programs | Own
)

// table returns the faults of some kinds.
func (s *Scenario) table(kinds Kinds) (faults []Fault) {
	if s.StartPrograms == nil || s.StopPrograms == nil || s.KillPrograms == nil {
		kinds &^= Programs
	}
	for _, group := range []struct {
		kind   Kinds
		faults []Fault
	}{
		{Partitions, []Fault{
			{"cut off", 2, func(h *rig.Host) { s.Partition(h) }},
			{"isolate each host", 1, func(*rig.Host) { s.Partition(s.Hosts...) }},
		}},
		{Partitions | repairs, []Fault{{"heal the network", 3, func(*rig.Host) { s.Partition() }}}},
		{Crashes, []Fault{
			{"crash the daemon", 2, s.Crash},
			{"cut the power", 1, func(h *rig.Host) { s.CutPower(h) }},
			{"cut all power", 1, func(*rig.Host) { s.CutPower(s.Hosts...) }},
		}},
		{Crashes | repairs, []Fault{
			{"start the host", 2, func(h *rig.Host) { s.startHosts(h) }},
			{"start all hosts", 2, func(*rig.Host) { s.startHosts(s.Hosts...) }},
		}},
		{Delays, []Fault{
			{"pause the daemon", 1, (*rig.Host).Pause},
			{"stall the daemon", 1, s.stall},
			{"lose packets and slow the disk down", 1, slowDown},
		}},
		{Programs, []Fault{
			{"kill the programs", 2, func(h *rig.Host) { s.KillPrograms(h, false) }},
			{"restart the programs", 2, s.restartPrograms},
		}},
		{Own, s.Faults},
	} {
		if kinds&group.kind == group.kind {
			faults = append(faults, group.faults...)
		}
	}
	return faults
}

// Strike injects a random fault of some kinds, at a random host.
func (s *Scenario) Strike(kinds Kinds) {
	var lots []Fault
	for _, f := range s.table(kinds) {
		lots = append(lots, slices.Repeat([]Fault{f}, f.Weight)...)
	}
	s.Require(len(lots) > 0 && len(s.Hosts) > 0, "TEST", "no fault can strike; call Start, and check the kinds")
	f, h := lots[s.Rand.IntN(len(lots))], s.Hosts[s.Rand.IntN(len(s.Hosts))]
	s.Note("%s; the chosen host is %s", f.Name, h.Name)
	s.Count(f.Name)
	f.Strike(h)
}

// Storm injects faults that overlap, and repairs between them. Some follow each other within a round trip, and others
// after seconds. Repairs count among the faults. A storm can stop all work, so demand progress after Heal.
func (s *Scenario) Storm(faults int, kinds Kinds) {
	for range faults {
		s.Strike(kinds | repairs)
		time.Sleep(s.UpTo([]time.Duration{20 * time.Millisecond, time.Second, 3 * time.Second}[s.Rand.IntN(3)]))
	}
}

// StrikeAndHeal injects one fault of the daemons at a time. Each fault, and each pause after it, lasts up to a limit.
func (s *Scenario) StrikeAndHeal(faults int, limit time.Duration) {
	for range faults {
		s.Strike(Partitions | Crashes | Delays)
		time.Sleep(s.UpTo(limit))
		s.Heal()
		s.Settle()
		time.Sleep(s.UpTo(limit))
	}
}

// Heal ends all faults, and starts all daemons and programs. It does not wait for them.
func (s *Scenario) Heal() {
	s.Partition()
	for _, h := range s.Hosts {
		h.Locked(func() { h.Drops, h.DiskFaults = nil, network.DiskFaults{} })
	}
	s.startHosts(s.Hosts...)
}

// Partition cuts each of some hosts off from all others, and ends an earlier partition. It does not wait.
func (s *Scenario) Partition(alone ...*rig.Host) {
	var names []string
	for _, h := range s.Hosts {
		part := slices.Index(alone, h) + 1
		h.SetPart(part)
		if part > 0 {
			names = append(names, h.Name+" is cut off")
			s.Count("partition")
		}
	}
	s.Note("%s", cmp.Or(strings.Join(names, ", "), "the network is whole"))
}

// Crash kills the daemon of a host.
func (s *Scenario) Crash(h *rig.Host) {
	s.Note("crash the daemon %s", h.Name)
	if s.BeforeCrash != nil {
		s.BeforeCrash(h)
	}
	h.Crash()
}

// CutPower ends the daemons and the programs of some hosts.
func (s *Scenario) CutPower(hosts ...*rig.Host) {
	for _, h := range hosts {
		s.Note("the power fails at %s", h.Name)
		if s.BeforeCrash != nil {
			s.BeforeCrash(h)
		}
		if s.KillPrograms != nil {
			s.KillPrograms(h, true)
		}
		h.CutPower()
	}
}

func (s *Scenario) startHosts(hosts ...*rig.Host) {
	for _, h := range hosts {
		s.StartDaemon(h)
		if s.StartPrograms != nil {
			s.StartPrograms(h)
		}
	}
}

func (s *Scenario) restartPrograms(h *rig.Host) {
	s.StopPrograms(h)
	s.StartPrograms(h)
}

// endPrograms ends the programs after the story.
func (s *Scenario) endPrograms() {
	for _, h := range s.Hosts {
		h.Resume()
		if s.KillPrograms != nil {
			s.KillPrograms(h, false)
		}
	}
}

// stall pauses a daemon for about as long as the others need to notice that.
func (s *Scenario) stall(h *rig.Host) {
	h.Pause()
	time.Sleep(s.UpTo(600 * time.Millisecond))
	h.Resume()
}

func slowDown(h *rig.Host) {
	h.Locked(func() {
		h.SlowDisk = 300 * time.Millisecond
		h.Drops = func(from, to *network.Machine) bool { return to == h.Machine && from.Rand.Float64() < 0.2 }
	})
}
