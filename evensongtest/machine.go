// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"

	"evensong/internal/shared/statecodec"
	"evensong/replicated"
)

// CheckMachine tests that copies of a state machine stay equal. It performs the operations on up to 100 copies, and
// compares their results and states. fresh is the function for [replicated.OpenMachine]. The test fails if
//
//   - Apply depends on the order of a map, the clock, random numbers, or variables outside of the state,
//   - Apply depends on the host's time zone through a restored time, or stores or returns a local time,
//   - a snapshot lacks a part of the state,
//   - fields share memory in a way that a snapshot cannot record, as overlapping slices do,
//   - the function that Freeze returns sees later operations,
//   - copies share memory,
//   - an optional method, such as Version, has a wrong signature.
//
// With Freeze, equal states can have different bytes, so CheckMachine compares the restored states. If these always
// differ in memory, for example in an open file, it relies on results. If the bytes or their length do not vary,
// a restore must not change them either. Each state with Freeze gets one call of Discard.
//
// If your machine wraps a store, fresh must make a new store for each copy here.
//
// Choose operations that reach all parts of Apply. CheckMachine cannot find causes that stay the same while the test
// runs: the name of the host, files, variables that are set when the program starts, the processor's floating point,
// and a local time that Apply only calculates with. Times in operations arrive in UTC, as with Do.
//
// CheckMachine has a virtual time of its own. So do not call it in a function that [synctest.Test] runs.
func CheckMachine[M replicated.Machine[Op, R], Op, R any](t *testing.T, fresh func() M, operations ...Op) {
	t.Helper()
	if inBubble() {
		t.Fatal("CheckMachine has a virtual time of its own: call it outside of synctest.Test")
	}
	var err error
	synctest.Test(t, func(*testing.T) { err = checkMachine(fresh, operations) })
	if err != nil {
		t.Errorf("state machine %T: %v", *new(M), err)
	}
}

var errNoOperation = errors.New("there is no operation; give at least one")

// checkMethods returns an error for optional methods that programs would never call. It discards the machine.
func checkMethods[Op any](machine any) error {
	defer statecodec.Discard(machine)
	return statecodec.CheckMethods(reflect.TypeOf(machine), reflect.TypeFor[Op]())
}

func checkMachine[M replicated.Machine[Op, R], Op, R any](fresh func() M, operations []Op) error {
	if len(operations) == 0 {
		return errNoOperation
	}
	err := checkMethods[Op](fresh())
	if err != nil {
		return err
	}
	c := &comparison{
		fresh:   func() any { return fresh() },
		foreign: newForeignHost(),
		apply: func(x *instance, at replicated.Moment, operation []byte) ([]byte, error) {
			var op Op // each copy gets its own, as in programs
			if err := json.Unmarshal(operation, &op); err != nil {
				return nil, err
			}
			if x.host == nil {
				return json.Marshal(x.machine.(M).Apply(at, op))
			}
			statecodec.MoveTimes(&op, x.host.ofDecoded)
			result := x.machine.(M).Apply(at, op)
			b, err := json.Marshal(result)
			return b, cmp.Or(err, checkZones("the result", result))
		},
	}
	c.operations, err = asSent(operations)
	if err != nil {
		return err
	}
	return c.run()
}
