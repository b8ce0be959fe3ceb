// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/update"
)

// A daemon's own log does not say who has the data of a disk machine. So each signal that permits an operator to stop
// or to remove a member comes from this file, which counts the voters and the stores together.

// ErrLastCopy is the refusal to remove a member without which too few stores would have the data.
var ErrLastCopy = errors.New("too few other stores have its data")

const errLoading = Pending("the daemon that answers is still loading the data")

// A Cluster is a daemon's view of the voters and of all disk machines.
type Cluster struct {
	Voters []Voter
	Runs   map[string]uint32 // of the connected daemons, by name: see Store.DaemonRun
	Logs   []*Entries
	Epoch  update.Epoch
	// IsLoading says that Logs may be outdated or incomplete, as after a start.
	IsLoading bool
	// Short returns the name that a daemon would have if it were named after a member.
	Short func(member string) string
}

// A Voter is a daemon that counts for the quorum.
type Voter struct {
	Name     string
	HasLog   bool // it has all updates, votes, and can write
	IsVacant bool // the quorum does not include it until it connects
}

// A Standing says whether a voter has all its data, and whether it may stop. Its texts quote the names of users.
type Standing struct {
	Lacking  string // which store keeps the voter from being complete; empty: none
	Copying  string // the same, but only for a store that runs, and can become complete by itself
	MustStay string // why it must keep running; empty: it may stop
}

// A member is a name with its stores.
type member struct {
	name, daemon string // daemon stops with it; empty: unknown
	isReplica    bool   // it counts as no copy
	hasBase      bool
	mayHaveData  bool   // it is not known to lack operations that only stores have
	store        *Store // its least complete one; nil: none runs
}

func (m member) String() string {
	if m.store == nil {
		return fmt.Sprintf("%q does not run", m.name)
	}
	s := StoreOverview{State: m.store.State.String(), Received: m.store.Received}
	if m.store.State == Ready {
		return fmt.Sprintf("%q is behind, or has diverged", m.name)
	}
	return fmt.Sprintf("%q: %s", m.name, s.Condition())
}

// A census is a log with its members.
type census struct {
	*Log
	title   string
	members []member
}

// censuses describes each machine that has a log, or a store that waits for its adoption. It ignores the entry of a
// store that has ended with its embedded daemon.
func (c *Cluster) censuses() (all []census) {
	for _, e := range c.Logs {
		l := e.Log(c.Epoch)
		l.Stores = slices.DeleteFunc(slices.Clone(l.Stores), func(s Store) bool {
			return s.Daemon != "" && c.Runs[s.Daemon] != s.DaemonRun
		})
		if l.Born != 0 || slices.ContainsFunc(l.Stores, func(s Store) bool { return !s.IsEmpty }) {
			all = append(all, census{l, fmt.Sprintf("disk machine %q in space %q", e.Name, e.Space), c.membersOf(l)})
		}
	}
	return all
}

func (c *Cluster) membersOf(l *Log) (members []member) {
	reports, listed := l.reports(), listedBy(l.Stores)
	names := union(l.expected(listed), within(namesOf(reports), listed))
	if slices.ContainsFunc(reports, func(s Store) bool { return s.FollowsVoters }) { // the lists are a second late
		for _, v := range c.Voters {
			isNamed := func(name string) bool { return c.Short(name) == v.Name }
			if !slices.ContainsFunc(slices.Concat(names, l.Roster.Removed), isNamed) {
				names = union(names, []string{v.Name})
			}
		}
	}
	for _, name := range union(names, namesOf(reports)) {
		m := member{name: name, daemon: l.identities[name].Daemon, isReplica: !has(names, name)}
		for i, s := range reports {
			if s.Name == name && (m.store == nil || m.hasBase) {
				m.store, m.daemon, m.hasBase = &reports[i], s.Daemon, l.hasBase(&s, reports)
			}
		}
		isNewEnough := m.store == nil || (!m.store.IsEmpty && m.store.Index >= l.Base.Index)
		m.mayHaveData = isNewEnough && (l.Born == 0 || l.Base.Index > 0)
		if m.daemon == "" && c.knows(c.Short(name)) {
			m.daemon = c.Short(name)
		}
		members = append(members, m)
	}
	return members
}

func (c *Cluster) knows(daemon string) bool { return c.Runs[daemon] != 0 || c.votes(daemon) }

func (c *Cluster) votes(daemon string) bool {
	return slices.ContainsFunc(c.Voters, func(v Voter) bool { return v.Name == daemon })
}

func mayHaveData(m member) bool { return m.mayHaveData }

// hasBase reports whether a store has synced the base, and has undisputed results. After a recovery, the stores wait.
func (l *Log) hasBase(s *Store, reports []Store) bool {
	hasSynced := s.State == Ready || (s.State == Waiting && l.Born != 0 && !l.HasBegun())
	return hasSynced && s.Mark.ID == l.Base.ID && s.Synced >= l.Base.Index && Disputants(s, reports) == nil
}

// split returns the members that stop with a daemon, and the others without the replicas. If no member is known to
// stop with it, its host can have any of the unknown ones.
func (x *census) split(daemon string, short func(string) string) (own, unknown, rest []member) {
	for _, m := range x.members {
		switch {
		case cmp.Or(m.daemon, short(m.name)) == daemon:
			own = append(own, m)
		case !m.isReplica:
			rest = append(rest, m)
		}
	}
	if !slices.ContainsFunc(own, func(m member) bool { return !m.isReplica }) {
		unknown = slices.DeleteFunc(slices.Clone(rest), func(m member) bool { return m.daemon != "" })
	}
	return own, unknown, rest
}

// lacking returns the members without the base.
func lacking(members []member) []member {
	return slices.DeleteFunc(slices.Clone(members), func(m member) bool { return m.hasBase })
}

func holders(members []member) int { return len(members) - len(lacking(members)) }

func describe(members []member) string {
	var texts []string
	for _, m := range members {
		texts = append(texts, m.String())
	}
	return some(texts)
}

// Standings returns the standing of each voter. A voter may stop if the others keep their quorum, and each disk machine
// keeps its copies. A machine that needs all its members must keep all others.
func (c *Cluster) Standings() []Standing {
	all, censuses := make([]Standing, len(c.Voters)), c.censuses()
	seated := slices.DeleteFunc(slices.Clone(c.Voters), func(v Voter) bool { return v.IsVacant })
	for i, v := range c.Voters {
		s := &all[i]
		others := slices.DeleteFunc(slices.Clone(c.Voters), func(o Voter) bool { return o == v || !o.HasLog })
		if len(others) < Majority(len(seated)) {
			s.MustStay = "the quorum needs it"
		}
		if c.IsLoading {
			s.Lacking, s.MustStay = errLoading.Error(), errLoading.Error()
		}
		for _, x := range censuses {
			own, unknown, rest := x.split(v.Name, c.Short)
			for _, m := range slices.Concat(own, unknown) {
				if m.hasBase && m.store.State == Ready {
					continue
				}
				s.Lacking = cmp.Or(s.Lacking, fmt.Sprintf("%s: %v", x.title, m))
				if m.daemon != "" && m.store != nil && x.HasBegun() && x.Restore.Token == 0 {
					s.Copying = cmp.Or(s.Copying, fmt.Sprintf("%s: %v", x.title, m))
				}
			}
			if x.needs(own, unknown, rest) {
				s.MustStay = cmp.Or(s.MustStay, fmt.Sprintf("%s needs its store", x.title))
			}
		}
	}
	return all
}

// needs reports whether a machine depends on the host with the members of split.
func (x *census) needs(own, unknown, rest []member) bool {
	left, size := holders(rest), len(rest)
	if holders(unknown) > 0 {
		left, size = left-1, size-1
	}
	if here := slices.Concat(own, unknown); holders(here) == 0 {
		return left == 0 && slices.ContainsFunc(here, mayHaveData)
	}
	return left < min(x.Base.Copies, max(size, 1))
}

// MayRemove returns why a voter cannot be removed. A Pending error ends by itself. The warnings name the losses that
// a removal accepts.
func (c *Cluster) MayRemove(daemon string) (warnings []string, err error) {
	if c.IsLoading {
		return nil, errLoading
	}
	isLeaving := func(m member) bool { return c.Runs[m.daemon] != 0 && !c.votes(m.daemon) } // after its removal
	for _, x := range c.censuses() {
		own, unknown, rest := x.split(daemon, c.Short)
		own = slices.DeleteFunc(own, func(m member) bool { return m.isReplica })
		var warning string
		var why error
		switch isRunning := func(m member) bool { return m.store != nil }; {
		case x.Born == 0:
			if slices.ContainsFunc(own, mayHaveData) {
				why = fmt.Errorf("%w, because there is no log; adopt a store first", ErrLastCopy)
			}
		case slices.ContainsFunc(own, isRunning):
			why = x.mayLeave(slices.DeleteFunc(rest, isLeaving))
		case len(own) > 0 || (len(unknown) > 0 && c.Runs[daemon] == 0):
			warning, why = x.mayGiveUp(len(rest))
		case holders(unknown) == 1 && holders(rest) == 1 && len(rest) > 1:
			why = Pending("only one store has the data, and it may be on that host: " + describe(lacking(rest)))
		}
		for _, m := range own {
			if m.store != nil && m.store.Saved != "" {
				warning = fmt.Sprintf("%q has the saved store %q; %s", m.name, m.store.Saved, SavedAdvice)
			}
		}
		if warning != "" {
			warnings = append(warnings, x.title+": "+warning)
		}
		if why != nil && (err == nil || errors.Is(why, ErrLastCopy)) {
			err = advice.Errorf("%s: %w", x.title, why)
		}
	}
	return warnings, err
}

// mayLeave decides on the removal of a running member.
func (l *Log) mayLeave(rest []member) error {
	needed := max(Majority(len(rest)), l.Chosen())
	switch {
	case len(rest) == 0:
		return fmt.Errorf("%w, because no other member would remain; add one with a vote first", ErrLastCopy)
	case len(rest) < needed:
		return advice.Errorf("%w, because Copies is %d, and %d members would remain; add a member first, or use %s",
			ErrLastCopy, needed, len(rest), advice.SetCopies)
	case holders(rest) < needed:
		return Pending(fmt.Sprintf("it waits until %d of the remaining stores have the data: %s", needed,
			describe(lacking(rest))))
	}
	return nil
}

// mayGiveUp decides on the removal of a member whose store does not run. So many members would remain.
func (l *Log) mayGiveUp(remaining int) (warning string, err error) {
	reports := l.reports()
	willSync := func(s Store) bool {
		return s.Mark.ID == l.Base.ID && s.Index >= l.Base.Index && Disputants(&s, reports) == nil
	}
	switch {
	case !l.HasBegun():
		return "the removed store may be newer than the recovered data; keep it until you have checked the state", nil
	case l.Base.Index == 0 || slices.ContainsFunc(reports, func(s Store) bool { return l.hasBase(&s, reports) }):
		if l.Chosen() > remaining {
			warning = fmt.Sprintf("Copies is %d for %d members, so writes will stop; add a member, or lower Copies",
				l.Chosen(), remaining)
		}
		return warning, nil
	case slices.ContainsFunc(reports, willSync):
		return "", Pending("it waits until a remaining store has synced")
	}
	return "", fmt.Errorf("%w: no running store has the operations up to %d, so the removed one may have their only "+
		"copy; start it or another member", ErrLastCopy, l.Base.Index)
}

// Leaving returns the sorted members of a log that have stopped or will stop with a daemon.
func (c *Cluster) Leaving(l *Log, daemon string) []string {
	if !l.HasRoster {
		return nil
	}
	return slices.DeleteFunc(l.Members(), func(name string) bool {
		return cmp.Or(l.identities[name].Daemon, c.Short(name)) != daemon
	})
}

// StaysListed reports whether a program lists a member, and will still do so after the removal of its voter.
func (l *Log) StaysListed(name string) bool {
	return slices.ContainsFunc(l.Stores, func(s Store) bool {
		return !s.FollowsVoters && (s.hasLostList() || slices.Contains(s.Members, name))
	})
}
