// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"evensong/internal/proto/advice"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
)

// The commit of an exact import replaces all logs of its space, or none. So in a space with the log of a disk machine,
// it replaces none, and ordinary updates then restore the other state machines.

// oldLogs describes the state machines of a space before an exact import.
type oldLogs struct {
	machines map[string]*machine // without snapshots and operations
	sizes    map[string]int64
}

// keptSize returns the size of the logs that stay.
func (o *oldLogs) keptSize() (size int64) {
	for name, m := range o.machines {
		if m.isOnDisk {
			size += o.sizes[name]
		}
	}
	return size
}

// findLogs reads the state machines of the space. That needs an export, because a list has no sizes in bytes.
func (s *space) findLogs(ctx context.Context, t Target) (oldLogs, error) {
	logs, err := listLogs(ctx, t, datajson.Request{Space: s.name})
	if err != nil || len(logs) == 0 {
		return oldLogs{}, err
	}
	stored, sizes := storedMachines{}, map[string]int64{}
	_, err = pages(ctx, t, datajson.Request{Space: s.name, Machines: true}, func(a *datajson.Answer) error {
		s.progress.Add(0)
		for line := range bytes.Lines(a.Lines) {
			if !bytes.HasPrefix(line, []byte(`{"machine":`)) {
				continue
			}
			l, err := datajson.ParseLine(line)
			if err != nil {
				return fail(dataclient.Failed, "the daemon's answer is invalid: %w", err)
			}
			e := store.ExactEntry{Kind: update.Log, Object: l.Map, Key: []byte(l.Key), Value: l.Value}
			sizes[strings.TrimSuffix(l.Map, update.SnapshotSuffix)] += e.Size(s.name)
			if strings.HasPrefix(l.Key, "!") {
				stored.add(&l)
			}
		}
		return nil
	})
	return oldLogs{stored.byName(), sizes}, err
}

// checkNoDiskLog fails if a disk machine has begun since findLogs. The commit can have no condition, so call this
// just before it.
func (x *exact) checkNoDiskLog(ctx context.Context, t Target) error {
	logs, err := listLogs(ctx, t, datajson.Request{Space: x.name})
	for i := range logs {
		disk := logs[i].Disk
		if disk != nil && disk.State != disklog.LogMissing && disk.State != disklog.LogImporting {
			return fail(dataclient.Failed, "the disk machine %q has begun meanwhile", logs[i].Map)
		}
	}
	return err
}

// replaceMachines makes the state machines beside the kept logs equal to the file. Those that free room go first.
func (x *exact) replaceMachines(ctx context.Context, t Target) error {
	failed := func(name string, err error) error {
		return fail(dataclient.KindOf(err), "state machine %q: %w\nthe space %q has the entries of the file, "+
			"but not all of its state machines; repeat %s", name, err, x.name, advice.TheCommand)
	}
	for _, name := range slices.Sorted(maps.Keys(x.old.machines)) {
		old := x.old.machines[name]
		if old.isOnDisk || slices.ContainsFunc(x.machines, func(m *machine) bool { return m.name == name }) {
			continue
		}
		err := t.AskAll(ctx, slices.Values(old.removal(x.name)), needUndisturbed)
		if err != nil {
			return failed(name, err)
		}
	}
	growthOf := func(m *machine) int64 { return x.sizeOfMachine(m) - x.old.sizes[m.name] }
	slices.SortStableFunc(x.machines, func(a, b *machine) int { return cmp.Compare(growthOf(a), growthOf(b)) })
	for _, m := range x.machines {
		err := m.write(ctx, t, x.name, x.old.machines[m.name])
		if err != nil {
			return failed(m.name, err)
		}
	}
	return nil
}
