// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"evensong/daemon"
	"evensong/replicated"
)

// The reactions in this file follow docs/recovery.md, and "A refused store" in docs/disk-machines.md. The operator
// departs from them in two ways. It starts restored volumes in any order, and it never adopts a refused store.

// outageTime is how long the operator watches a cluster without a quorum before it recovers.
const outageTime = 15 * time.Second

func (o *operator) storm() bool {
	o.Storm(6, Partitions|Crashes|Delays)
	o.Heal()
	return o.awaitService()
}

// sendAway takes a host out of service for a while. Its volume stays intact.
func (o *operator) sendAway() bool {
	m := o.some(1)[0]
	o.CutPower(m.Host)
	m.isAway = true
	return true
}

// takeBack starts the repaired hosts, and makes them voters again.
func (o *operator) takeBack() bool {
	for _, m := range o.members {
		m.isAway = false
	}
	o.Heal()
	return o.awaitService() && !slices.ContainsFunc(o.members, func(m *member) bool { return !o.addVoter(m) })
}

// restoreVolumes restores some volumes, either from files or from snapshots of their devices.
func (o *operator) restoreVolumes() bool {
	o.ledger.hasRestored.Store(true)
	failed, isDevice := o.some(len(o.running())), o.Rand.IntN(2) == 0
	for _, m := range failed {
		o.CutPower(m.Host)
	}
	for _, m := range failed {
		saved := o.backup.volumes[m]
		o.ledger.swap(m, saved.store.AfterPowerFailure(), "")
		if isDevice { // a daemon cannot notice that, so the promise does not cover it
			o.Note("restore the device of %s", m.name)
			m.RestoreDevice(o.Dir(m.Host), saved.files)
			o.ledger.accept(m)
		} else {
			o.Note("restore the files of %s", m.name)
			m.RestoreFiles(o.Dir(m.Host), saved.files)
		}
	}
	o.Count(map[bool]string{true: "restored devices", false: "restored files"}[isDevice])
	o.backup = nil
	o.ledger.accept(o.members...)
	if !isDevice {
		o.ledger.blame(failed[0], "a cluster that continues with directories from files")
	}
	o.startHosts(o.Hosts...)
	return o.awaitService()
}

// loseHosts destroys some hosts, and replaces them under their names.
func (o *operator) loseHosts() bool {
	return o.lose(o.some(len(o.running()) - 1)...)
}

func (o *operator) lose(lost ...*member) bool {
	for _, m := range lost {
		o.CutPower(m.Host)
		o.wipe(m, "the loss of a minority of the hosts")
	}
	if left := len(o.running()) - len(lost); left <= len(o.members)/2 && !o.recover() {
		return false
	}
	for _, m := range lost {
		o.StartDaemon(m.Host)
		if !o.addVoter(m) {
			return false
		}
	}
	return o.awaitService()
}

// recover continues with the newest copy, and removes the voters that will not return soon.
func (o *operator) recover() bool {
	o.ledger.hasRecovered.Store(true)
	time.Sleep(5 * time.Second) // until the daemons have noticed the failure
	isRecovered := o.retry(func(ctx context.Context) error {
		status := o.status(nil)
		copies := status.Copies
		i := slices.IndexFunc(copies, func(c daemon.Copy) bool { return c.Newest })
		switch {
		case status.AcceptsUpdates:
			return nil
		case i < 0:
			return errors.New("the status lists no copy yet")
		}
		o.Note("recover from %s", copies[i].Name)
		o.ledger.accept(o.survivors(copies, copies[i])...)
		return o.console(nil).Recover(ctx, daemon.Recovery{From: copies[i].Name})
	})
	o.Count("recovery")
	// The voters now come from the settings of the running daemons, which can have old names.
	return isRecovered && !slices.ContainsFunc(o.status(nil).Voters, func(v daemon.Voter) bool {
		if slices.ContainsFunc(o.running(), func(m *member) bool { return m.name == v.Name }) {
			return false
		}
		isAnswered, _ := o.removeVoter(nil, v.Name)
		return !isAnswered
	})
}

// survivors returns the members whose operations a recovery from the newest copy must keep. These are all running ones,
// unless the status says that other copies have updates that the chosen one lacks.
func (o *operator) survivors(copies []daemon.Copy, chosen daemon.Copy) []*member {
	if !chosen.Unrelated {
		return o.running()
	}
	o.Count("recovery from a fork")
	return slices.DeleteFunc(o.running(), func(m *member) bool {
		isGivenUp := func(c daemon.Copy) bool { return c.Name == m.name && c.Unrelated && !c.Newest }
		return slices.ContainsFunc(copies, isGivenUp)
	})
}

// beginAgain deletes the state machine, and adopts the newest store, as far as the status names these steps. Only a
// loss that the operator knows of may lead there.
func (o *operator) beginAgain() bool {
	status := o.status(nil)
	names := func(step string) bool { return strings.Contains(strings.Join(status.Problems, "\n"), step) }
	adopts := names("AdoptStore")
	if !(adopts || names("begins without data")) || !(o.ledger.hasRecovered.Load() || o.ledger.hasRestored.Load()) {
		return false
	}
	space, err := o.console(nil).Open(o.ctx, "shop")
	o.Require(err == nil, "DAEMONS", "%v", err)
	defer space.Close()
	remove := func(ctx context.Context) error { return space.DeleteMachine(ctx, "db") }
	if !adopts {
		o.Note("begin without data")
		o.Count("empty beginning")
		o.ledger.accept(o.members...)
		return o.retry(remove)
	}
	newest := slices.MaxFunc(status.DiskMachines[0].Stores, func(a, b replicated.StoreStatus) int {
		return cmp.Compare(a.Index, b.Index)
	})
	o.Note("adopt the store of %s", newest.Name)
	o.Count("adoption")
	o.ledger.accept(o.members[slices.IndexFunc(o.members, func(m *member) bool { return m.name == newest.Name })])
	return o.retry(remove) && o.retry(func(ctx context.Context) error {
		return space.AdoptStore(ctx, "db", newest.Name, replicated.AdoptOptions{Force: true})
	})
}

// awaitService applies the remedies that the status asks for, until each running member has written.
func (o *operator) awaitService() bool {
	writes := map[*memberRun]int64{}
	for _, m := range o.running() {
		writes[m.run] = m.run.writes.Load()
	}
	accepted := time.Now()
	return o.watch("each member writes", func() bool {
		status := o.status(nil)
		if status.AcceptsUpdates {
			accepted = time.Now()
		}
		if o.ledger.hasRestored.Load() && time.Since(accepted) > outageTime {
			o.recover()
		}
		for _, m := range o.running() {
			if m.run.isRefused.Load() {
				o.moveAside(m)
			}
		}
		return !slices.ContainsFunc(o.running(), func(m *member) bool { return m.run.writes.Load() == writes[m.run] })
	})
}

// moveAside continues without a refused store. It keeps the store, but after a recovery it gives its operations up.
func (o *operator) moveAside(m *member) {
	o.Note("move the store of %s aside", m.name)
	o.Count("refused store")
	o.end(m, false)
	o.ledger.keep(m.store)
	o.ledger.swap(m, o.newStore(), "")
	if o.ledger.hasRecovered.Load() {
		o.ledger.accept(o.members...)
	}
	o.StartDaemon(m.Host)
}
