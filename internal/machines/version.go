// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
)

// The version of a state machine's rules rises with the first operation that has a higher one. Its sender chooses the
// highest version that all programs with a copy offer. A program that holds versions back offers only the permitted
// one.

func (o *Object[M, Op, R]) Upgrade(ctx context.Context) error {
	return o.failed("upgrade", o.upgrade(ctx))
}

func (f *logCopy) upgrade(ctx context.Context) error {
	err := f.rlockLatest(ctx)
	if err != nil {
		return err
	}
	isPermitted := f.programs.permitted >= f.programs.supported
	err = f.programs.checkMembers()
	f.mu.RUnlock()
	if isPermitted || err != nil {
		return err
	}
	_, err = f.space.host.Transact(ctx, f.same(), []update.Write{f.permit()})
	if err != nil {
		return f.explainConflict(ctx, err)
	}
	_ = f.reach(ctx) // so that the next operation has the version; the update has taken effect in any case
	return nil
}

// permit returns the write that permits the version of this program.
func (f *logCopy) permit() update.Write {
	return f.entry(update.WritePut, update.VersionKey, []byte(strconv.Itoa(f.programs.supported)))
}

// versionOf returns the version of a state machine's rules.
func versionOf(machine any) int {
	v, ok := machine.(interface{ Version() int })
	if !ok {
		return 0
	}
	return v.Version()
}

// programs has the releases of this program and of the others with a copy. They decide which operations it may send.
type programs struct {
	self      string // name of this program
	supported int    // version of its rules
	holds     bool   // see WithHeldVersion
	shape     uint32 // of its types

	version   int                // of the rules in force
	permitted int                // version under update.VersionKey
	members   map[string]program // the programs with a copy, by name

	older      string // a member whose release precedes 0.8.0; empty: there is none
	olderSince time.Time

	batches  bool        // see WithBatchedOperations
	mayBatch atomic.Bool // all programs with a copy have that option

	fields     fields
	hasReaders atomic.Bool // fields.readers or older is not empty
	isBrief    atomic.Bool // the program's entry lists no fields, because full data takes only small entries
}

// program is the value of a program's entry.
type program struct {
	Version int // the highest version that the program offers
	Held    int `json:",omitempty"` // the version that it supports and holds back; zero: none

	// Large and Answers are always set, because the previous release demands them.
	Large   bool `json:",omitempty"` // the program follows a log above MaxLog
	Answers bool `json:",omitempty"` // it answers requests

	Batches   bool   `json:",omitempty"` // see WithBatchedOperations
	Shape     uint32 `json:",omitempty"`
	Operation string `json:",omitempty"` // the outline of that type
	State     string `json:",omitempty"` // the outline of that type

	// LargeOperations says that the program reads operations above 1 MiB. Without it, see refuseOlder.
	LargeOperations bool `json:",omitempty"`
}

// own returns the entry that this program must have.
func (r *programs) own() program {
	p := program{Version: r.supported, Large: true, Answers: true, Batches: r.batches, Shape: r.shape}
	p.LargeOperations = true
	if r.holds && r.permitted < r.supported {
		p.Version, p.Held = r.permitted, r.supported
	}
	if !r.isBrief.Load() {
		p.Operation, p.State = r.fields.operationText, r.fields.stateText
	}
	return p
}

// ownEntry returns the write of this program's entry.
func (f *machineCopy) ownEntry() update.Write {
	f.mu.RLock()
	defer f.mu.RUnlock()
	value, _ := json.Marshal(f.replay.own()) // it has only strings, numbers and booleans
	return f.entry(update.WriteEphemeral, update.CopyKey+f.replay.self, value)
}

// proposal is the version of the rules for the next operation. It does not wait until the programs have renewed their
// entries after an upgrade.
func (r *programs) proposal() int {
	v := r.own().Version
	for _, m := range r.members {
		v = min(v, max(m.Version, min(m.Held, r.permitted)))
	}
	return max(v, r.version)
}

// checkMembers returns an error if an older program has a copy.
func (r *programs) checkMembers() error {
	for _, name := range slices.Sorted(maps.Keys(r.members)) {
		m := r.members[name]
		version := max(m.Version, m.Held)
		if version < r.supported {
			return fmt.Errorf("the program %s has version %d of the rules, and this one has version %d; "+
				"update or stop it, and try again", name, version, r.supported)
		}
	}
	return nil
}

// knows returns an error if this program is too old for a version of the rules.
func (r *programs) knows(version int) error {
	if version == disklog.SnapshotVersion {
		return errors.New("the programs keep the state of this machine on their disks; open it with OpenDiskMachine")
	}
	if version > r.supported {
		return fmt.Errorf("the programs follow version %d of the rules, and this program has version %d; update it",
			version, r.supported)
	}
	return nil
}
