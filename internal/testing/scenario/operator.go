// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"evensong/daemon"
	"evensong/internal/sim/rig"
)

const (
	mostMembers = 5
	// statusPause is the time between two looks at the status.
	statusPause = 250 * time.Millisecond
)

// An operator runs a service whose members embed a daemon and a state machine on disk. It follows the manual, and
// decides only by the reports of package daemon and the results of calls. Only its ledger sees the stores.
type operator struct {
	*Scenario
	ledger        *ledger
	members       []*member
	names         int         // that it has given out
	times         Times       // of each store
	copies        int         // DiskConfig.Copies
	trustsMayStop bool        // it stops a member when that may stop, and does not wait until all are complete
	isQuiet       atomic.Bool // the members do not write

	backup      *backup  // nil: there is none since the last change of the members or restore of volumes
	sinceRepair []string // the steps since a host has gone to repair
}

// A step is a task of the operator, or an incident with the operator's reaction. do reports false if the operator has
// waited for a signal in vain.
type step struct {
	name    string
	weight  int
	applies bool
	do      func() bool
}

// Operate is a story in which an operator takes random steps, while the members write. The cluster must serve in the
// end, after the remedies that its status names. The type ledger has the other rules.
func (s *Scenario) Operate(steps int) {
	members, copies := []int{1, 3, 3, 3, 3, 5}[s.Rand.IntN(6)], 0
	if members >= 3 && s.Rand.IntN(3) == 0 {
		copies = 3 // more than a minority of the most members
	}
	// The size of the database decides how long a transfer takes.
	o := s.newOperator(members, copies, []time.Duration{1, 5, 20}[s.Rand.IntN(3)]*time.Second)
	o.trustsMayStop = s.Rand.IntN(2) == 0
	// Each run omits some kinds of steps, which makes long sequences of the others more likely. Every other run has no
	// planned tasks.
	isOmitted := map[string]bool{}
	for _, x := range o.tasks() {
		isOmitted[x.name] = s.Seed%2 == 0 || s.Rand.IntN(3) == 0
	}
	for _, x := range o.incidents() {
		isOmitted[x.name] = s.Rand.IntN(8) == 0
	}
	isStuck := false
	for i := 0; i < steps && !isStuck; i++ {
		isStuck = !o.takeNext(isOmitted)
	}
	o.conclude(isStuck)
}

// newOperator installs a cluster, and returns when the stores have the only copy of some operations.
func (s *Scenario) newOperator(members, copies int, transfer time.Duration) *operator {
	o := &operator{Scenario: s, ledger: &ledger{Scenario: s, stores: map[*Store[[]int]]bool{}}, copies: copies}
	s.launch, s.KillPrograms = o.launch, o.kill
	o.times = Times{Sync: s.UpTo(100 * time.Millisecond), Copy: transfer}
	for range members {
		o.install()
	}
	s.Heal()
	s.Require(o.awaitService(), "LIVE", "the new cluster does not serve")
	o.awaitTrims()
	return o
}

// awaitTrims waits until the running members have filled the log about twice.
func (o *operator) awaitTrims() { time.Sleep(15 * time.Second / time.Duration(len(o.running()))) }

// takeNext takes a random step after a random pause, and often after a backup. A repair takes long, and each
// incident can happen once during it.
func (o *operator) takeNext(isOmitted map[string]bool) bool {
	pause := o.UpTo([]time.Duration{time.Second, 5 * time.Second, 25 * time.Second}[o.Rand.IntN(3)])
	if len(o.running()) < len(o.members) {
		pause += 15 * time.Second
	} else {
		o.sinceRepair = nil
		if (o.backup == nil || o.Rand.IntN(4) > 0) && !o.backUp() {
			return false
		}
	}
	time.Sleep(pause)
	var lots []step
	for _, x := range append(o.tasks(), o.incidents()...) {
		if x.applies && !isOmitted[x.name] && !slices.Contains(o.sinceRepair, x.name) {
			lots = append(lots, slices.Repeat([]step{x}, x.weight)...)
		}
	}
	if len(lots) == 0 {
		return o.take(step{name: "all hosts return", do: o.takeBack})
	}
	x := lots[o.Rand.IntN(len(lots))]
	o.sinceRepair = append(o.sinceRepair, x.name)
	return o.take(x)
}

// tasks is the table of planned steps. The manual allows them only while all voters run.
func (o *operator) tasks() []step {
	n := len(o.members)
	isWhole := len(o.running()) == n
	return []step{
		{"add a member", 2, isWhole && n < mostMembers, o.planned(1, func(*member) bool { return o.add() })},
		{"remove members", 2, isWhole && n > 1, o.planned(n-1, o.remove)},
		{"move members", 2, isWhole && n < mostMembers, o.planned(n, func(m *member) bool { return o.add() && o.remove(m) })},
		{"replace members", 4, isWhole && n >= 3, o.planned(n, o.replace)},
		{"rename members", 2, isWhole && n >= 3, o.planned(n, o.rename)},
		{"restart members", 2, isWhole, o.planned(n, o.restart)},
		{"roll back", 1, isWhole && o.backup != nil, o.rollBack},
	}
}

// incidents is the table of steps that bad luck begins.
func (o *operator) incidents() []step {
	n, running := len(o.members), len(o.running())
	isWhole := running == n
	return []step{
		{"storm", 1, isWhole, o.storm},
		{"a host goes to repair", 3, isWhole && n >= 3, o.sendAway},
		{"the storage fails", 1, o.backup != nil, o.restoreVolumes},
		{"hosts are lost", 1, running > 1, o.loseHosts},
	}
}

// take takes a step, sometimes beside a short partition.
func (o *operator) take(x step) bool {
	o.Note("step: %s", x.name)
	o.Count(x.name)
	h, delay, length := o.Hosts[o.Rand.IntN(len(o.Hosts))], o.UpTo(2*time.Second), o.UpTo(2*time.Second)
	if o.Rand.IntN(4) == 0 {
		o.Note("cut %s off in %v, for %v", h.Name, delay, length)
		h.Locked(func() {
			h.Net.After(delay, func() { h.Part = -1 })
			h.Net.After(delay+length, func() { h.Part = 0 })
		})
	}
	isDone := x.do()
	o.ledger.confirm(o.members)
	o.checkCopies()
	return isDone
}

// checkCopies checks the rule COPIES: a chosen number stays, and the default is no more than a majority of the stores.
func (o *operator) checkCopies() {
	if o.ledger.hasRestored.Load() || o.ledger.hasRecovered.Load() { // the roster may then be an earlier one
		return
	}
	for _, m := range o.status(nil).DiskMachines {
		isRight := m.Copies == o.copies || (o.copies == 0 && m.Copies <= len(o.members)/2+1)
		o.Require(isRight, "COPIES", "Copies is %d for %d stores, and %d was chosen", m.Copies, len(o.members), o.copies)
	}
}

// conclude ends the writes when all hosts are back, and judges the stores.
func (o *operator) conclude(isStuck bool) {
	o.Note("the end")
	isExcused := !isStuck || len(o.running()) < len(o.members) || o.ledger.hasRecovered.Load() || o.ledger.hasRestored.Load()
	serves := isExcused && (o.takeBack() || (o.beginAgain() && o.takeBack()))
	o.isQuiet.Store(true)
	time.Sleep(callTime)
	if !serves {
		o.ledger.judge(nil)
		o.Require(false, "LIVE", "the cluster does not serve: %q", o.status(nil).Problems)
	}
	for _, m := range o.members {
		latest := func(ctx context.Context) error { return m.run.db.Load().Latest(ctx) }
		o.Require(o.retry(latest), "LIVE", "%s does not read", m.name)
		o.ledger.judge(m.store.Committed().State)
	}
}

// install adds a member with an empty volume, and does not start it.
func (o *operator) install() *member {
	m := &member{name: o.newName()}
	m.Host = o.addHost(m.name)
	o.members = append(o.members, m)
	o.ledger.swap(m, o.newStore(), "")
	return m
}

func (o *operator) newName() string {
	o.names++
	return fmt.Sprint("m", o.names)
}

func (o *operator) newStore() *Store[[]int] { return &Store[[]int]{times: o.times} }

func (o *operator) memberAt(h *rig.Host) *member { return o.members[slices.Index(o.Hosts, h)] }

// running returns the members that are not being repaired.
func (o *operator) running() []*member {
	return slices.DeleteFunc(slices.Clone(o.members), func(m *member) bool { return m.isAway })
}

// some returns between one and most running members, in a random order.
func (o *operator) some(most int) []*member {
	all := o.running()
	o.Rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:[]int{most, 1 + o.Rand.IntN(most)}[o.Rand.IntN(2)]]
}

// console returns the daemon at which the operator works. It avoids one member if it can.
func (o *operator) console(avoided *member) *daemon.Daemon {
	for _, m := range o.members {
		if m != avoided && m.run != nil {
			return m.run.Daemon
		}
	}
	return avoided.run.Daemon
}

func (o *operator) status(avoided *member) daemon.Status {
	status, err := o.console(avoided).Status(o.ctx)
	o.Require(err == nil, "DAEMONS", "%v", err)
	return status
}

// watch looks at a signal until it holds, and reports whether it does. Its patience allows a transfer to each member.
func (o *operator) watch(what string, holds func() bool) bool {
	for begin := time.Now(); time.Since(begin) < Patience+mostMembers*o.times.Copy; time.Sleep(statusPause) {
		o.check()
		if holds() {
			return true
		}
	}
	o.Note("the operator has waited in vain until %s", what)
	return false
}

// retry repeats a call until it succeeds, and reports whether it does.
func (o *operator) retry(call func(context.Context) error) bool {
	last := ""
	return o.watch("a call succeeds", func() bool {
		ctx, cancel := context.WithTimeout(o.ctx, Patience)
		defer cancel()
		err := call(ctx)
		if err != nil && err.Error() != last {
			last = err.Error()
			o.Note("%s", last)
		}
		return err == nil
	})
}

// awaitComplete waits until another member lists all voters as complete.
func (o *operator) awaitComplete(changed *member) bool {
	return o.watch("all voters are complete", func() bool {
		status := o.status(changed)
		lags := func(v daemon.Voter) bool { return !v.Connected || !v.Complete }
		return status.AcceptsUpdates && !slices.ContainsFunc(status.Voters, lags)
	})
}

func (o *operator) addVoter(m *member) bool {
	o.Note("add the voter %s", m.name)
	return o.retry(func(ctx context.Context) error { return o.console(m).AddVoter(ctx, m.name) })
}

// removeVoter removes a name, if possible at another member than m. The operator gives up at ErrLastCopy.
func (o *operator) removeVoter(m *member, name string) (isAnswered, isRemoved bool) {
	o.Note("remove the voter %s", name)
	isAnswered = o.retry(func(ctx context.Context) error {
		err := o.console(m).RemoveVoter(ctx, name)
		isRemoved = err == nil || errors.Is(err, daemon.ErrNotVoter)
		if errors.Is(err, daemon.ErrLastCopy) {
			o.Note("%v", err)
			o.Count("refused removal")
		} else if !isRemoved {
			return err
		}
		return nil
	})
	return isAnswered, isRemoved
}
