// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"sync"

	"evensong/internal/shared/statecodec"
)

// A snapshot is the state of a copy after a number of operations.
type snapshot struct {
	statecodec.Snapshot
	done int
}

// snapshot fails if the state has a part that a snapshot cannot record.
func (x *instance) snapshot() (*snapshot, error) {
	s, err := statecodec.TakeSnapshot(x.machine)
	if err == nil && len(s.Unrecorded) > 0 {
		err = fmt.Errorf("after %d operations, %s", x.done, strings.Join(s.Unrecorded, "\n"))
	}
	return &snapshot{s, x.done}, err
}

// restored returns a copy that continues from a snapshot. The caller discards it, also after an error.
func (c *comparison) restored(s *snapshot) (*instance, error) {
	x := c.newInstance()
	machine, err := statecodec.RestoreSnapshot(x.machine, s.Snapshot)
	if err != nil {
		return x, fmt.Errorf("restore a snapshot: %w", err)
	}
	x.machine = machine
	x.done = s.done
	return x, nil
}

// compare compares the state of a copy with an earlier snapshot.
func (x *instance) compare(what string, want *snapshot) error {
	got, err := x.snapshot()
	if err != nil {
		return err
	}
	difference := differ(what, want.Bytes, got.Bytes)
	if difference == nil || !x.freezes {
		return difference
	}
	if x.isIncomparable {
		return nil
	}
	isEqual, err := x.restoreEqually(want, got)
	if isEqual || err != nil {
		return err
	}
	x.isIncomparable, err = x.restoresVariously(x.done)
	if x.isIncomparable || err != nil {
		return err
	}
	return difference
}

// restoreEqually reports whether two snapshots give states that are equal in memory.
func (c *comparison) restoreEqually(a, b *snapshot) (bool, error) {
	x, errX := c.restored(a)
	defer x.discard()
	y, errY := c.restored(b)
	defer y.discard()
	return reflect.DeepEqual(x.machine, y.machine), cmp.Or(errX, errY)
}

// restoresVariously reports whether the snapshots of one state give states that differ in memory, for example in the
// name of a file.
func (c *comparison) restoresVariously(done int) (bool, error) {
	x := c.newInstance()
	defer x.discard()
	err := x.advance(done)
	if err != nil {
		return false, err
	}
	first, err := x.snapshot()
	isEqual := true
	for i := 0; err == nil && isEqual && i < c.copies(first); i++ {
		var next *snapshot
		next, err = x.snapshot()
		if err == nil {
			isEqual, err = c.restoreEqually(first, next)
		}
	}
	return !isEqual, err
}

// pauses reports whether the copy makes a pause for a snapshot.
func (x *instance) pauses() bool {
	return x.done%(len(x.operations)/mostSnapshots+1) == 0 || x.done == len(x.operations)
}

// save sometimes takes a snapshot.
func (x *instance) save() error {
	if !x.pauses() {
		return nil
	}
	_, err := x.snapshot()
	return err
}

// restore sometimes replaces the copy by its snapshot.
func (x *instance) restore() error {
	if !x.pauses() {
		return nil
	}
	s, err := x.snapshot()
	if err != nil {
		return err
	}
	next, err := x.restored(s)
	x.discard()
	x.machine = next.machine
	if err != nil {
		return err
	}
	what := fmt.Sprintf("the state differs from its snapshot after %d operations", x.done)
	err = x.compare(what, s)
	if err != nil || !x.freezes {
		return err
	}
	sameLength := func(a, b []byte) bool { return len(a) == len(b) }
	return cmp.Or(x.compareBytes(what, s, bytes.Equal), x.compareBytes(what, s, sameLength))
}

// compareBytes finds a part that Restore drops, which two restored states would both lack. The restored copy differs if
// its snapshots are never like the wanted one, although those of a copy without Restore always are.
func (x *instance) compareBytes(what string, want *snapshot, isAlike func(a, b []byte) bool) (err error) {
	var got *snapshot
	for range fewCopies {
		got, err = x.snapshot()
		if err != nil || isAlike(want.Bytes, got.Bytes) {
			return err
		}
	}
	original := x.newInstance()
	defer original.discard()
	err = original.advance(x.done)
	if err != nil {
		return err
	}
	for range x.copies(want) {
		s, err := original.snapshot()
		if err != nil || !isAlike(want.Bytes, s.Bytes) {
			return err
		}
	}
	return differ(what, want.Bytes, got.Bytes)
}

// freeze sometimes checks that a snapshot has the state of this copy, although it is written after all operations.
func (x *instance) freeze() error {
	if !x.freezes || !x.pauses() {
		return nil
	}
	late, err := x.writeLate(x.done)
	if err != nil {
		return err
	}
	next, err := x.restored(late)
	defer next.discard()
	if err != nil {
		return err
	}
	what := fmt.Sprintf("the snapshot differs from the state that was frozen after %d operations", x.done)
	return cmp.Or(x.compare(what, late), next.advance(len(x.operations)))
}

// mostYields bounds the wait for the operations before a late snapshot, because Apply may wait for a lock that the
// frozen state holds. Virtual time stands still then, so a timer would not help.
const mostYields = 1_000_000

// writeLate freezes a new copy after some operations, and writes the snapshot after the others.
func (c *comparison) writeLate(done int) (*snapshot, error) {
	x := c.newInstance()
	defer x.discard()
	err := x.advance(done)
	if err != nil {
		return nil, err
	}
	write := x.machine.(statecodec.Freezer).Freeze()
	applied := make(chan error, 1)
	go func() { applied <- x.advance(len(c.operations)) }()
	for i := 0; i < mostYields && len(applied) == 0; i++ {
		runtime.Gosched()
	}
	finish := sync.OnceValue(func() error { return <-applied })
	if len(applied) > 0 {
		_ = finish() // orders the operations before write; the last line returns the error
	}
	var b bytes.Buffer
	err = write(&b)
	return &snapshot{statecodec.Snapshot{Bytes: b.Bytes()}, done}, cmp.Or(err, finish())
}
