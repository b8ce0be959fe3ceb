// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"evensong/internal/shared/statecodec"
	"evensong/replicated"
)

// CheckKeys tests that no operation changes the result of a keyed read without naming its key: see [replicated.Keyed].
// fresh is the function for [replicated.OpenMachine]. read returns all that your program looks at in
// [replicated.Object.ReadKey]. Equal data must have equal JSON, so sort lists.
//
// CheckKeys performs the operations on one state. After each of them, it reads the given keys, and all keys that any of
// the operations names. The test fails if
//
//   - a read changes, although the operation names other keys only,
//   - EvensongKeys returns different keys for the same operation,
//   - you give no key, no operation names one, or no operation changes a read, so that the test would prove nothing.
//
// Choose operations that reach all parts of Apply: one that it refuses proves nothing. Give every key that they may
// change, because a forgotten key is found only if it is read. Call CheckKeys once for each kind of keyed read.
func CheckKeys[M replicated.Machine[Op, R], Op, R any](t testing.TB, fresh func() M, read func(state M, key string) any,
	keys []string, operations ...Op,
) {
	t.Helper()
	m := fresh()
	defer statecodec.Discard(m)
	var source rand.PCG
	apply := func(i int, op Op) error {
		m.Apply(momentOf(i, versionOf(m), &source), op)
		return nil
	}
	err := statecodec.CheckMethods(reflect.TypeOf(m), reflect.TypeFor[Op]())
	if err == nil {
		err = checkKeys(apply, func(key string) (any, error) { return read(m, key), nil }, keys, operations)
	}
	if err != nil {
		t.Errorf("state machine %T: %v", m, err)
	}
}

// CheckDiskKeys is [CheckKeys] for a [replicated.DiskMachine]. open is the function for [DiskStore]. read runs the
// queries that your program runs after [replicated.DiskObject.LatestKey]. It must return a missing key as a result,
// because an error fails the test. CheckDiskKeys commits each operation before it reads.
func CheckDiskKeys[M replicated.DiskMachine[Op, R], Op, R any](t testing.TB, open func(dir string) (M, error),
	read func(store M, key string) (any, error), keys []string, operations ...Op,
) {
	t.Helper()
	c := &diskCheck{root: t.TempDir(), cause: "CheckDiskMachine tests the rules for a store."}
	c.open = func(dir string) (diskMethods, error) { return open(dir) }
	x := c.newStore()
	apply := func(i int, op Op) error {
		x.done++
		x.must("Apply", func() error {
			_, err := x.store.(M).Apply(momentOf(i, versionOf(x.store), &x.source), op)
			return err
		})
		x.commitAt(x.done)
		return c.failure()
	}
	err := statecodec.CheckStoreMethods(reflect.TypeFor[M](), reflect.TypeFor[Op]())
	if err == nil && c.failure() == nil {
		err = checkKeys(apply, func(key string) (any, error) { return read(x.store.(M), key) }, keys, operations)
	}
	c.closeAll()
	if err == nil {
		err = c.failure()
	}
	if err != nil {
		t.Errorf("state machine %v: %v", reflect.TypeFor[M](), err)
	}
}

func checkKeys[Op any](apply func(i int, op Op) error, read func(key string) (any, error), keys []string,
	operations []Op,
) error {
	steps := make([]keyedStep[Op], len(operations))
	var named []string
	for i := range operations {
		err := steps[i].prepare(i, operations[i])
		if err != nil {
			return fmt.Errorf("%s: %w", steps[i].name, err)
		}
		named = append(named, steps[i].keys...)
	}
	if len(named) == 0 {
		return errors.New("no operation names a key; write the method EvensongKeys, and give operations with keys")
	}
	hasGivenKeys := len(keys) > 0
	keys = sortedSet(append(named, keys...))
	before, err := readAll(read, keys)
	if err != nil {
		return fmt.Errorf("before the first operation: %w", err)
	}
	hasChanged := false
	for i, s := range steps {
		var after [][]byte
		err = apply(i, s.decoded)
		if err == nil {
			after, err = readAll(read, keys)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		for k, key := range keys {
			if slices.Equal(before[k], after[k]) {
				continue
			}
			hasChanged = true
			if len(s.keys) > 0 && !slices.Contains(s.keys, key) {
				what := fmt.Sprintf("%s changes the read of the key %q, but names only %.200s", s.name, key, quoted(s.keys))
				return because(differ(what, before[k], after[k]),
					"Such a read can be stale. Let EvensongKeys return this key too, or nil.")
			}
		}
		before = after
	}
	if !hasChanged {
		return errors.New("no operation changes a read; let read return the data of its key, in exported fields")
	}
	if !hasGivenKeys {
		return errors.New("no key is given; list every key that the operations may change")
	}
	return nil
}

// A keyedStep is an operation with the keys that it names.
type keyedStep[Op any] struct {
	name    string // for errors
	keys    []string
	decoded Op // Apply gets its own, as in programs
}

func (s *keyedStep[Op]) prepare(i int, op Op) error {
	op, err := statecodec.NewOperations[Op](statecodec.JSON{}).InUTC(op)
	if err != nil {
		return fmt.Errorf("operation %d: %w", i+1, err)
	}
	b, err := json.Marshal(&op)
	s.name = fmt.Sprintf("operation %d, %.100s", i+1, b)
	if err != nil {
		return err
	}
	s.keys = keysOf(op)
	for range mostCopies {
		again := keysOf(op)
		if !slices.Equal(s.keys, again) {
			return because(differ("the keys differ between two calls", quoted(s.keys), quoted(again)),
				"EvensongKeys must be deterministic.")
		}
	}
	return json.Unmarshal(b, &s.decoded)
}

// keysOf returns the keys of an operation as a sorted set, because their order has no meaning.
func keysOf[Op any](op Op) []string {
	for _, receiver := range []any{op, &op} {
		keyed, isKeyed := receiver.(replicated.Keyed)
		if isKeyed {
			return sortedSet(keyed.EvensongKeys())
		}
	}
	return nil
}

func sortedSet(keys []string) []string { return slices.Compact(slices.Sorted(slices.Values(keys))) }

func quoted(keys []string) []byte { return fmt.Appendf(nil, "%q", keys) }

// readAll returns the result of each key as JSON.
func readAll(read func(key string) (any, error), keys []string) ([][]byte, error) {
	results := make([][]byte, len(keys))
	for i, key := range keys {
		result, err := read(key)
		if err == nil {
			results[i], err = json.Marshal(result)
		}
		if err != nil {
			return nil, fmt.Errorf("read the key %q: %w", key, err)
		}
	}
	return results, nil
}
