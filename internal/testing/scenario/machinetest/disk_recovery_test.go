// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"context"
	"errors"
	"slices"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/testing/scenario"
	"evensong/replicated"
)

// operate calls a function with the space of an operator's program.
func (x *diskTrial) operate(call func(context.Context, *replicated.Space) error) error {
	ctx, cancel := context.WithTimeout(x.T.Context(), scenario.Patience)
	defer cancel()
	s := x.Open(x.Hosts[x.Rand.IntN(len(x.Hosts))], diskSpace)
	return errors.Join(call(ctx, s), s.Close())
}

func (x *diskTrial) tryAdopting(m *diskMember, isForced bool) error {
	x.Note("adopt the store of %s; forced: %t", m.name, isForced)
	return x.operate(func(ctx context.Context, s *replicated.Space) error {
		return s.AdoptStore(ctx, diskName, m.name, replicated.AdoptOptions{Force: isForced})
	})
}

// adopt begins the state machine anew with a store, and moves the other stores aside once they are refused.
func (x *diskTrial) adopt(chosen *diskMember) {
	isForced := false
	var others []*diskMember
	x.Locked(func() {
		x.adopted = chosen.volume
		x.truncate(chosen.count())
		mark := disklog.ParseMark(chosen.volume.committed.mark)
		for _, m := range x.members {
			if m != chosen && m.volume.committed.mark != "" {
				others = append(others, m)
				m.run.mayStop = true
				isForced = isForced || disklog.ParseMark(m.volume.committed.mark).Epoch != mark.Epoch
			}
		}
	})
	err := x.tryAdopting(chosen, isForced)
	x.Require(err == nil, "LIVE", "%v", err)
	for _, m := range others {
		x.awaitStop("FOREIGN", m, "move this store aside")
		x.moveAside(m)
	}
	x.Count("adoption")
}

// startWaiting starts some members, and demands for a while that no member serves.
func (x *diskTrial) startWaiting(members ...*diskMember) {
	for _, m := range members {
		x.start(m, false)
	}
	time.Sleep(time.Second + x.UpTo(4*time.Second))
	x.Locked(func() {
		for _, m := range members {
			if m.run.isOpen {
				x.Violate("NEWEST", "%s serves with the store %q", m.name, m.volume.committed.mark)
			}
		}
	})
}

// beginUnmarked lets empty members race a member with a database from before its replication.
func (x *diskTrial) beginUnmarked(m []*diskMember) {
	x.Locked(func() {
		state := ledgerState{mark: replicated.Unmarked, last: x.extend(m[0].name, x.history[0], 0, 0)}
		m[0].volume.committed, m[0].volume.synced = state, state
		x.show(1)
	})
	x.startWaiting(m[1:]...)
	x.startWaiting(m...)
	x.adopt(m[0])
	x.Count("unmarked store")
}

// recoverFrom does what "evensong data recover" does, unless the daemons begin by themselves.
func (x *diskTrial) recoverFrom(name string) {
	for _, h := range x.Hosts {
		x.StartDaemon(h)
	}
	x.Settle()
	x.Note("recover the data from %q", name)
	x.Require(x.Within(scenario.Patience, func() (commits bool) {
		err := x.Hosts[0].Daemon().Change(x.T.Context(), func(m *node.Machine, now time.Duration, fx *node.Effects) {
			if commits = m.DataStatus().Commits; !commits {
				_ = m.RecoverData(now, name, fx) // it refuses while the daemons compare their data
			}
		})
		if !commits {
			time.Sleep(time.Second)
		}
		return commits && err == nil
	}), "DAEMONS", "the daemons do not recover the data")
	x.AwaitDaemons("the data is recovered", func(m *node.Machine) bool { return m.DataStatus().Commits })
	x.Settle()
}

// wipeAllDaemons loses the log. The member with the newest store starts last.
func (x *diskTrial) wipeAllDaemons(m []*diskMember) {
	x.stop(m[0])
	x.awaitService("LIVE", m[1:]...)
	x.stop(m[1])
	survives := x.Rand.IntN(2) == 0
	x.Locked(func() { m[2].run.mayStop = true })
	if !survives {
		x.cutPower(m[2])
	}
	for _, member := range m {
		x.Wipe(member.Host)
	}
	x.recoverFrom("")
	if survives {
		x.awaitStop("NEWEST", m[2], "reopen the space")
	}
	slices.SortStableFunc(m, func(a, b *diskMember) int { return b.count() - a.count() })
	for _, member := range m[1+x.Rand.IntN(3):] {
		x.moveAside(member)
	}
	x.startWaiting(m[1:]...)
	x.startWaiting(m...)
	if m[2].count() < m[0].count() {
		err := x.tryAdopting(m[2], false)
		x.Require(err != nil, "NEWEST", "the older store of %s is adopted", m[2].name)
		x.Count("older store refused")
	}
	x.adopt(m[0])
}

// recoverData loses two voters, and continues with the data of the third one, which is often behind their stores.
func (x *diskTrial) recoverData(m []*diskMember) {
	x.Locked(func() { m[0].run.mayStop = true })
	if x.Rand.IntN(4) > 0 {
		x.Partition(m[0].Host)
		x.awaitService("LIVE", m[1:]...)
		time.Sleep(x.UpTo(2 * time.Second))
	}
	x.stop(m[1])
	x.cutPower(m[1:]...)
	x.Wipe(m[1].Host)
	x.Wipe(m[2].Host)
	x.Partition()
	x.recoverFrom(m[0].name)
	x.awaitStop("NEWEST", m[0], "replaced the data")
	head := x.keptBy(m[0].Host)
	isBehind := false // a program at another daemon can receive that daemon's last bytes when the network heals
	x.Locked(func() { isBehind = m[0].count() <= head })
	m[0].onlyJoins = x.Rand.IntN(2) == 0
	if isBehind {
		x.startWaiting(m[0])
	}
	m[0].onlyJoins = false
	var ahead []*diskMember
	x.Locked(func() {
		ahead = slices.DeleteFunc(slices.Clone(m), func(m *diskMember) bool { return m.count() <= head })
		if len(ahead) == 0 {
			x.truncate(head)
			x.Count("no store ahead")
		}
	})
	if len(ahead) == 0 {
		return
	}
	x.Count("store ahead")
	for _, member := range ahead {
		x.start(member, true)
		x.awaitStop("NEWEST", member, "move this store aside")
	}
	x.startWaiting(slices.DeleteFunc(slices.Clone(m), func(m *diskMember) bool { return slices.Contains(ahead, m) })...)
	if x.Rand.IntN(2) == 0 {
		x.keepStoreAhead(ahead)
	} else {
		x.keepLog(ahead, head)
	}
}

// keepStoreAhead follows the second remedy of a refusal.
func (x *diskTrial) keepStoreAhead(ahead []*diskMember) {
	x.Note("delete the state machine")
	err := x.operate(func(ctx context.Context, s *replicated.Space) error { return s.DeleteMachine(ctx, diskName) })
	x.Require(err == nil, "DAEMONS", "%v", err)
	x.startWaiting(x.members...)
	x.adopt(slices.MaxFunc(ahead, func(a, b *diskMember) int { return a.count() - b.count() }))
	x.Count("store ahead adopted")
}

// keepLog follows the first remedy of a refusal. The refused store later returns, when the log has passed its index.
func (x *diskTrial) keepLog(ahead []*diskMember, head int) {
	m, old := ahead[0], ahead[0].volume
	lost := old.committed.last.count - head
	x.Locked(func() { x.truncate(head) })
	for _, member := range ahead {
		x.moveAside(member)
	}
	x.heal()
	if x.Rand.IntN(3) > 0 {
		x.awaitTrims("LIVE", lost)
	}
	x.stop(m)
	fresh := m.volume
	m.volume = old
	if x.Rand.IntN(2) == 0 || old.dir == fresh.dir { // a backup of the store, without the notes of its refusal
		old.dir += "-backup"
	}
	x.start(m, true)
	x.awaitStop("FOREIGN", m, "move this store aside")
	m.volume = fresh
	x.Count("store ahead returns")
}
