// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/shared/storedir"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestOperator") }

// TestOperator checks KEPT, SPARED, ONCE, COPIES and LIVE while an operator follows the manual.
func TestOperator(t *testing.T) {
	testlong.Test(t, "a long simulation")
	seen := map[string]int{}
	for seed := range testseed.Of(t, 6, 500) {
		cfg := Config{Seed: seed, Seen: seen, TCP: seed%8 == 0, Delay: time.Duration(1+seed%3) * 5 * time.Millisecond}
		Run(t, cfg, func(s *Scenario) { s.Operate(7) })
	}
	t.Log(seen)
}

// restoreDevices starts all hosts but the absent ones from snapshots of their devices.
func (o *operator) restoreDevices(b *backup) {
	for _, m := range o.running() {
		o.ledger.swap(m, b.volumes[m].store.AfterPowerFailure(), "")
		m.RestoreDevice(o.Dir(m.Host), b.volumes[m].files)
	}
	o.ledger.accept(o.running()...)
	o.Heal()
}

// rollBackUnnoticed lets two members continue from restored devices, while a host with later writes is away. No daemon
// can notice that, because that host also loses its daemon's data.
func rollBackUnnoticed(s *Scenario) (*operator, *member) {
	o := s.newOperator(3, 0, time.Second)
	late := o.members[2]
	o.backUp()
	o.awaitTrims()
	o.CutPower(o.Hosts...)
	late.isAway = true
	o.restoreDevices(o.backup)
	for range 4 {
		o.awaitTrims()
	}
	o.Require(os.RemoveAll(filepath.Join(o.Dir(late.Host), "daemon")) == nil, "TEST", "cannot delete")
	return o, late
}

func TestUnnoticedRollbackSavesStore(t *testing.T) {
	testlong.Test(t, "a long simulation")
	Run(t, Config{Seed: 1}, func(s *Scenario) {
		o, late := rollBackUnnoticed(s)
		o.conclude(false)
		isTold := func() bool { return strings.Contains(fmt.Sprint(o.status(nil).Problems), ".backup") }
		o.Require(o.Seen["saved store"] == 1 && isTold(), "SPARED", "the problems are %q", o.status(nil).Problems)
		files, _ := filepath.Glob(filepath.Join(o.Dir(late.Host), "*.backup"))
		o.Require(os.Remove(files[0]) == nil && o.Within(Patience, func() bool { return !isTold() }), "TOLD", "it stays")
	})
}

// Each write to the file of the backup fails.
func TestUnsavedStoreIsRefused(t *testing.T) {
	testlong.Test(t, "a long simulation")
	Run(t, Config{Seed: 1}, func(s *Scenario) {
		o, late := rollBackUnnoticed(s)
		next := strings.TrimSuffix(storedir.Path(o.Dir(late.Host), "shop", "db"), "json") + "next"
		o.Require(os.MkdirAll(filepath.Join(next, "obstacle"), 0o700) == nil, "TEST", "cannot block the file")
		before := late.store.Committed().Mark
		late.isAway = false
		o.Heal()
		o.Require(o.Within(Patience, late.run.isRefused.Load) && late.store.Committed().Mark == before, "SPARED",
			"the store is not refused")
		o.Require(os.RemoveAll(next) == nil, "TEST", "cannot free the file")
		o.Require(o.Within(Patience, func() bool { return late.run.writes.Load() > 0 }), "LIVE", "it stays refused")
	})
}

// A member that was merely absent needs no space for a backup, also after restarts of the others.
func TestAbsentStoreIsNotSaved(t *testing.T) {
	testlong.Test(t, "a long simulation")
	Run(t, Config{Seed: 1}, func(s *Scenario) {
		o := s.newOperator(3, 0, time.Second)
		o.sendAway()
		for _, m := range o.running() {
			o.awaitTrims()
			o.restart(m)
		}
		o.conclude(false)
		o.Require(o.Seen["transfer"] > 0 && o.Seen["needlessly saved store"] == 0, "LIVE", "the events are %v", o.Seen)
	})
}

// The operator replaces all hosts in turn, as soon as one of the two signals permits it.
func TestReplacementsKeepData(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, trustsMayStop := range []bool{false, true} {
		Run(t, Config{Seed: 1}, func(s *Scenario) {
			o := s.newOperator(3, 0, 20*time.Second)
			o.trustsMayStop = trustsMayStop
			for _, m := range o.members {
				o.Require(o.awaitPermission(m) && o.replace(m), "LIVE", "%s is not replaced", m.name)
			}
			o.conclude(false)
		})
	}
}

// The operator replaces a host by one with another name, so the roster has four names for a moment.
func TestChosenCopiesStay(t *testing.T) {
	testlong.Test(t, "a long simulation")
	Run(t, Config{Seed: 1}, func(s *Scenario) {
		o := s.newOperator(3, 3, time.Second)
		o.Require(o.add() && o.awaitComplete(nil) && o.remove(o.members[0]), "LIVE", "the move fails")
		o.checkCopies()
		o.Require(o.remove(o.members[0]) && len(o.members) == 3, "COPIES", "two members remain")
		o.conclude(false)
	})
}

// The operator moves a database to a new host, and tries each step too early.
func TestRemovalKeepsLastCopy(t *testing.T) {
	Run(t, Config{Seed: 1}, func(s *Scenario) {
		o := s.newOperator(1, 0, 10*time.Second)
		old, d := o.members[0], o.console(nil)
		remove := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(o.ctx, limit)
			defer cancel()
			return d.RemoveVoter(ctx, old.name)
		}
		fresh := o.install()
		o.StartDaemon(fresh.Host)
		added := make(chan error, 1)
		o.Go(func(ctx context.Context) { added <- d.AddVoter(ctx, fresh.name) })
		time.Sleep(3 * time.Second)
		err, status := remove(time.Second), o.status(nil)
		o.Require(errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), `"m2": receiving`), "KEPT",
			"RemoveVoter returns %v", err)
		o.Require(len(status.Voters) == 2 && !status.Voters[1].Complete && len(added) == 0, "KEPT", "%+v", status.Voters)
		err = cmp.Or(remove(Patience), <-added)
		roster := o.status(nil).DiskMachines[0].Roster
		o.Require(err == nil && slices.Equal(roster, []string{fresh.name}), "KEPT", "the roster is %q: %v", roster, err)
		o.Require(o.remove(old), "LIVE", "a repeated removal fails")
		o.conclude(false)
	})
}

// The only store is lost while it is being copied. The status then names the steps that bring a backup into service.
func TestAllStoresAreLost(t *testing.T) {
	testlong.Test(t, "a long simulation")
	Run(t, Config{Seed: 1}, func(s *Scenario) {
		o := s.newOperator(1, 0, 10*time.Second)
		o.backUp()
		saved, fresh := o.backup, o.install()
		o.StartDaemon(fresh.Host)
		o.Go(func(ctx context.Context) { _ = fresh.run.AddVoter(ctx, fresh.name) })
		time.Sleep(3 * time.Second)
		o.Require(!o.lose(o.members[0]), "KEPT", "the cluster serves without its data")
		o.Require(o.beginAgain() && o.awaitService(), "LIVE", "the problems are %q", o.status(nil).Problems)
		o.backup = saved
		o.Require(o.rollBack(), "LIVE", "the backup is not restored")
		o.conclude(false)
	})
}

// Two devices return to a time before a change of the voters, and accept writes. The status then marks the copies as
// unrelated, which is the only excuse for the loss of these writes.
func TestRecoveryNamesFork(t *testing.T) {
	testlong.Test(t, "a long simulation")
	Run(t, Config{Seed: 1}, func(s *Scenario) {
		o := s.newOperator(3, 0, time.Second)
		o.backUp()
		saved, late := o.backup, o.members[2]
		o.Require(o.add() && o.awaitComplete(nil) && o.remove(o.members[3]), "LIVE", "the voters do not change")
		time.Sleep(30 * time.Second) // so that the log passes the restored stores, which are then not refused
		o.CutPower(o.Hosts...)
		late.isAway = true
		o.ledger.hasRestored.Store(true)
		o.restoreDevices(saved)
		o.awaitTrims()
		o.conclude(false)
		o.Require(o.Seen["saved store"] > 0, "TEST", "the events are %v", o.Seen)
	})
}
