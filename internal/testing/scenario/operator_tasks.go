// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"bytes"
	"context"
	"slices"
	"time"

	"evensong/internal/sim/rig"
)

// The tasks in this file follow docs/change-a-cluster.md and docs/disk-machines.md.

// planned returns a step that changes up to so many members in turn, each after the signal that permits that.
func (o *operator) planned(most int, change func(*member) bool) func() bool {
	return func() bool {
		for _, m := range o.some(most) {
			if !o.awaitPermission(m) || !change(m) {
				return false
			}
		}
		return !o.trustsMayStop || o.awaitComplete(nil)
	}
}

func (o *operator) awaitPermission(m *member) bool {
	if !o.trustsMayStop || len(o.members) < 3 { // otherwise no member may ever stop
		return o.awaitComplete(nil)
	}
	return o.watch(m.name+" may stop", func() bool { return slices.Contains(o.status(m).MayStop, m.name) })
}

func (o *operator) add() bool {
	o.backup = nil
	m := o.install()
	o.StartDaemon(m.Host)
	return o.addVoter(m)
}

// remove removes a running member, and gives its host back.
func (o *operator) remove(m *member) bool {
	o.backup = nil
	if isAnswered, isRemoved := o.removeVoter(m, m.name); !isRemoved {
		return isAnswered && o.copies >= len(o.members)
	}
	o.end(m, false)
	o.ledger.swap(m, nil, "a removal after RemoveVoter has succeeded")
	i := slices.Index(o.members, m)
	o.members, o.Hosts = slices.Delete(o.members, i, i+1), slices.Delete(o.Hosts, i, i+1)
	return true
}

// replace gives a member an empty volume.
func (o *operator) replace(m *member) bool {
	o.stop(m)
	o.wipe(m, "a replacement that the status had permitted")
	o.StartDaemon(m.Host)
	return o.trustsMayStop || o.awaitComplete(m)
}

func (o *operator) wipe(m *member, step string) {
	o.Wipe(m.Host)
	o.ledger.swap(m, o.newStore(), step)
}

// stop stops a member, and waits until the others have noticed.
func (o *operator) stop(m *member) {
	o.Note("stop %s", m.name)
	o.end(m, false)
	if len(o.members) > 1 {
		o.watch("it has left", func() bool { return !slices.Contains(o.status(m).Members, m.name) })
	}
}

// rename gives a member another name, and keeps its volume.
func (o *operator) rename(m *member) bool {
	o.backup = nil
	o.stop(m)
	old := m.name
	m.name = o.newName()
	o.StartDaemon(m.Host)
	if !o.addVoter(m) {
		return false
	}
	_, isRemoved := o.removeVoter(m, old)
	return isRemoved
}

func (o *operator) restart(m *member) bool {
	o.stop(m)
	o.StartDaemon(m.Host)
	return o.watch(m.name+" is complete", func() bool {
		status, err := m.run.Status(o.ctx)
		return err == nil && status.Complete
	})
}

// A backup has the database, and a copy of each volume.
type backup struct {
	file    []byte
	volumes map[*member]volumeCopy
}

type volumeCopy struct {
	files rig.Snapshot
	store *Store[[]int]
}

func (o *operator) backUp() bool {
	var file bytes.Buffer
	m := o.some(1)[0]
	if !o.watch(m.name+" is open", func() bool { return m.run.db.Load() != nil }) {
		return false
	}
	if !o.retry(func(ctx context.Context) error {
		file.Reset()
		return m.run.db.Load().Backup(ctx, &file)
	}) {
		return false
	}
	o.backup = &backup{file.Bytes(), map[*member]volumeCopy{}}
	for _, m := range o.members {
		time.Sleep(o.UpTo(time.Second / 4))
		o.backup.volumes[m] = volumeCopy{m.Snapshot(o.Dir(m.Host)), m.store.AfterPowerFailure()}
	}
	return true
}

// rollBack restores the database of the backup.
func (o *operator) rollBack() bool {
	saved, err := readBackup(o.backup.file)
	o.Require(err == nil, "BACKUP", "%v", err)
	m := o.some(1)[0]
	if !o.watch(m.name+" is open", func() bool { return m.run.db.Load() != nil }) {
		return false
	}
	defer o.ledger.rollBack(saved)()
	return o.retry(func(ctx context.Context) error {
		return m.run.db.Load().Restore(ctx, bytes.NewReader(o.backup.file))
	})
}
