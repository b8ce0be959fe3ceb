// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"testing"

	"evensong/internal/shared/statecodec"
	"evensong/replicated"
)

// DiskStore tells [CheckDiskMachine] how to use a store of the type M. Open and Read are required.
type DiskStore[M any] struct {
	// Open opens the store in a directory, or creates it there. The store must keep all its files in that directory.
	// If M has the method Close, CheckDiskMachine calls it for each store.
	Open func(dir string) (M, error)
	// Read returns all data of a store, without the mark, by the queries that your program runs after Latest. Equal
	// data must have equal JSON, so sort lists. Read also runs beside Restore.
	Read func(store M) (any, error)

	// CreateUnmarked writes a database with data from before its replication into an empty directory. Set it if you
	// will call [replicated.Space.AdoptStore] for such a database.
	CreateUnmarked func(dir string) error
	// FillDisk makes later writes of a store fail, as a full disk does. With SQLite, lower max_page_count.
	FillDisk func(store M) error
}

// CheckDiskMachine tests that a store keeps the rules of [replicated.DiskMachine]. It performs the operations on up to
// 200 stores in temporary directories, and compares their results, data and marks. It simulates a crash by opening a
// copy of a store's files. The test fails if
//
//   - Apply depends on the order of a map, random numbers, the clock, the time zone, or anything outside of the store,
//   - Apply returns an error for an operation, or a result for a full disk,
//   - results or data depend on which operations share a transaction,
//   - Resume keeps uncommitted changes, or does not return the last mark,
//   - a crash separates the mark from the data, or loses a commit from before Sync,
//   - Sync stores uncommitted changes, or Open changes the data,
//   - a snapshot lacks the mark or a part of the data, or has later operations,
//   - a slow or failed snapshot blocks other calls for 30 s,
//   - Restore keeps old data, changes the store before the end of the snapshot, or disturbs a reader,
//   - a store with data but no mark claims to be empty.
//
// Choose operations that reach all parts of Apply, including some that it refuses, and run the test with -race:
//
//	evensongtest.CheckDiskMachine(t, evensongtest.DiskStore[*tally]{
//		Open: openTally,
//		Read: func(s *tally) (any, error) { return s.state().Counts, nil },
//	}, "pear", "apple", "fig", "apple", "kiwi")
//
// CheckDiskMachine cannot cut the power, so it misses a Sync that does not reach the disk, and settings such as bbolt's
// NoSync. It cannot crash a store inside Commit, so check yourself that one transaction has the data and the mark. It
// also misses causes that stay the same while the test runs, such as the version of a library and its error texts.
//
// CheckDiskMachine waits for the clock's next second, so that it notices timestamps of C code too. In a function that
// [testing/synctest.Test] runs, it instead moves Go's clock by more than a year. Do not start a cluster there.
func CheckDiskMachine[M replicated.DiskMachine[Op, R], Op, R any](t *testing.T, store DiskStore[M], operations ...Op) {
	t.Helper()
	err := checkDiskMachine(t.TempDir(), store, operations)
	if err != nil {
		t.Errorf("state machine %v: %v", reflect.TypeFor[M](), err)
	}
}

func checkDiskMachine[M replicated.DiskMachine[Op, R], Op, R any](dir string, s DiskStore[M], operations []Op) error {
	if len(operations) == 0 {
		return errNoOperation
	}
	if s.Open == nil || s.Read == nil {
		return errors.New("set DiskStore.Open and DiskStore.Read")
	}
	c := &diskCheck{root: dir, foreign: newForeignHost()}
	c.createUnmarked = s.CreateUnmarked
	c.open = func(dir string) (diskMethods, error) { return s.Open(dir) }
	c.read = func(store diskMethods) (any, error) { return s.Read(store.(M)) }
	if s.FillDisk != nil {
		c.fillDisk = func(store diskMethods) error { return s.FillDisk(store.(M)) }
	}
	c.apply = func(x *diskInstance, at replicated.Moment, operation []byte) (any, error) {
		var op Op // each store gets its own, as in programs
		err := json.Unmarshal(operation, &op)
		if err != nil {
			return nil, err
		}
		if x.isAbroad {
			statecodec.MoveTimes(&op, c.foreign.ofDecoded)
		}
		return x.store.(M).Apply(at, op)
	}
	var err error
	c.operations, err = asSent(operations)
	err = cmp.Or(err, statecodec.CheckValues(statecodec.JSON{}, reflect.TypeFor[Op](), reflect.TypeFor[R]()),
		statecodec.CheckStoreMethods(reflect.TypeFor[M](), reflect.TypeFor[Op]()))
	if err != nil {
		return err
	}
	return c.run()
}
