// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"

	"evensong/internal/shared/statecodec"
	"evensong/replicated"
)

const (
	// mostCopies is the usual number of copies in an experiment. Two keys of a map come in the same order seven times
	// out of eight, so few copies would miss a fault.
	mostCopies, fewCopies = 100, 10
	// mostOperations and mostBytes of snapshots bound the time for long tests and large states.
	mostOperations, mostBytes = 100_000, 100 << 20
	// mostSnapshots is the number of snapshots of one copy between its operations.
	mostSnapshots = 20
	// shift is the time between two copies. It changes each field of a date.
	shift = 397*24*time.Hour + 7*time.Hour + 11*time.Minute + 13*time.Second + 17*time.Microsecond
)

// comparison compares copies of a state machine with the first copy.
type comparison struct {
	fresh      func() any
	apply      func(x *instance, at replicated.Moment, operation []byte) (result []byte, err error)
	operations [][]byte
	foreign    *foreignHost

	begin   *snapshot // of a new state machine
	results [][]byte  // of the first copy
	end     *snapshot // of the first copy

	freezes        bool // the machine has the method Freeze, so equal states can have different bytes
	isIncomparable bool // its restored states differ in memory too, so only results count
}

// difference is an error that describes how a copy differs, and the cause.
type difference struct{ what, first, other, cause string }

func (d *difference) Error() string {
	return fmt.Sprintf("%s:\n\t%s\n\t%s\n%s", d.what, d.first, d.other, d.cause)
}

// differ returns a difference if two texts are not equal. It shows the part around the first different byte.
func differ(what string, first, other []byte) error {
	if bytes.Equal(first, other) {
		return nil
	}
	const before, all = 40, 100
	i := 0
	for i < min(len(first), len(other)) && first[i] == other[i] {
		i++
	}
	part := func(b []byte) string {
		from, to := max(0, i-before), min(len(b), i-before+all)
		text := fmt.Sprintf("%#q", b[from:max(from, to)])
		if from > 0 {
			text = "... " + text
		}
		if to < len(b) {
			text += " ..."
		}
		return text
	}
	return &difference{what: what, first: part(first), other: part(other)}
}

// because adds the cause to a difference without one. Other errors need none.
func because(err error, cause string) error {
	if d, ok := err.(*difference); ok && d.cause == "" {
		d.cause = cause
	}
	return err
}

// run makes one experiment after the other. Each has one more reason for copies to differ. So the first failure shows
// the cause.
func (c *comparison) run() (err error) {
	x := c.newInstance()
	_, c.freezes = x.machine.(statecodec.Freezer)
	c.begin, err = x.snapshot()
	x.discard()
	if err != nil {
		return err
	}
	time.Sleep(shift)
	for range c.copies(c.begin) {
		x = c.newInstance()
		err = x.compare("two new state machines differ", c.begin)
		x.discard()
		if err != nil {
			return because(err, "A new state machine must always have the same state.")
		}
	}
	first := c.newInstance()
	defer first.discard()
	err = first.play(nil)
	if err != nil {
		return err
	}
	c.end, err = first.snapshot()
	if err != nil {
		return err
	}
	copies := c.copies(c.end)
	for range copies {
		err = first.compare("two snapshots of the same state differ", c.end)
		if err != nil {
			return because(err, "Snapshot depends on the order of a map, or changes the state. "+
				"A format with varying bytes needs the method Freeze.")
		}
	}
	for _, e := range []struct {
		copies int
		before func(*instance) error // each operation, and the end
		cause  string
	}{
		{copies, nil, "Apply depends on the order of a map, on random numbers, or on a variable outside of the state. " +
			"Sort the keys of the map, and use Moment.Rand."},
		{fewCopies, (*instance).wait, "Apply depends on the clock. Use Moment.Time."},
		{1, (*instance).save, "Snapshot changes the state."},
		{1, (*instance).moveAbroad, zoneCause},
		{1, (*instance).restoreWithoutZone, "This copy continued from a snapshot. " +
			"The snapshot lacks a part of the state, or Restore does not read it."},
		{1, (*instance).restoreAbroad, zoneCause},
		{1, (*instance).freeze, "The function that Freeze returns sees later operations. " +
			"Let Freeze copy the parts of the state that Apply changes."},
	} {
		for range e.copies {
			x = c.newInstance()
			err = x.play(e.before)
			x.discard()
			if err != nil {
				return because(err, e.cause)
			}
		}
	}
	if err := c.together(); err != nil {
		return because(err, sharedMemory)
	}
	return statecodec.CheckMachine(statecodec.JSON{}, c.fresh)
}

const sharedMemory = "Copies share memory. Look for variables outside of the state."

// copies returns the number of copies to compare in an experiment. s is the snapshot of one copy.
func (c *comparison) copies(s *snapshot) int {
	size := max(1, len(s.Bytes)+len(s.Table))
	return max(fewCopies, min(mostCopies, mostOperations/len(c.operations), mostBytes/size))
}

// instance is a copy of the state machine.
type instance struct {
	*comparison
	machine any
	done    int // operations
	source  rand.PCG
	host    *foreignHost // nil: the host of the test
}

// newInstance returns a new copy, which the caller discards.
func (c *comparison) newInstance() *instance { return &instance{comparison: c, machine: c.fresh()} }

func (x *instance) discard() { statecodec.Discard(x.machine) }

// checkNew checks a copy before its first operation.
func (x *instance) checkNew() error {
	return because(x.compare("a new state machine has changes of an earlier one", x.begin), sharedMemory)
}

// play performs all operations on a new copy.
func (x *instance) play(before func(*instance) error) error {
	err := x.checkNew()
	for err == nil && x.done < len(x.operations) {
		if before != nil {
			err = before(x)
		}
		if err == nil {
			err = x.step()
		}
	}
	if err == nil && before != nil {
		err = before(x)
	}
	if err == nil && x.end != nil {
		err = x.compare("the states differ after the last operation", x.end)
	}
	return err
}

// advance performs operations until the copy has done so many.
func (x *instance) advance(done int) (err error) {
	for err == nil && x.done < done {
		err = x.step()
	}
	return err
}

// together performs the operations on several copies side by side. Each copy is one operation later than the previous
// one.
func (c *comparison) together() error {
	var copies [3]*instance
	for i := range copies {
		copies[i] = c.newInstance()
		defer copies[i].discard()
		err := copies[i].checkNew()
		if err != nil {
			return err
		}
	}
	for i := range len(c.operations) + len(copies) {
		for k, x := range copies {
			if i < k || x.done == len(c.operations) {
				continue
			}
			if err := x.step(); err != nil {
				return err
			}
		}
	}
	for _, x := range copies {
		err := x.compare("the states differ after the last operation", c.end)
		if err != nil {
			return err
		}
	}
	return nil
}

// senders take turns.
var senders = []string{"host1:1:test", "host2:2:test"}

// momentOf returns the Moment of an operation. The recordings of users depend on it, so it must not change.
func momentOf(i, version int, source *rand.PCG) replicated.Moment {
	source.Seed(uint64(i), 0)
	return replicated.Moment{
		Time: time.Unix(1<<30+int64(i), 0).UTC(), Rand: rand.New(source), Sender: senders[i%len(senders)],
		Version: version,
	}
}

func versionOf(machine any) int {
	v, ok := machine.(interface{ Version() int })
	if !ok {
		return 0
	}
	return v.Version()
}

// step performs the next operation.
func (x *instance) step() error {
	i := x.done
	x.done++
	at := momentOf(i, versionOf(x.machine), &x.source)
	result, err := x.apply(x, at, x.operations[i])
	if err != nil {
		return fmt.Errorf("%s: %w", x.name(i), err)
	}
	if i == len(x.results) { // this is the first copy
		x.results = append(x.results, result)
	}
	if bytes.Equal(result, x.results[i]) {
		return nil
	}
	return differ(x.name(i)+": the results differ", x.results[i], result)
}

// name is an operation as errors name it.
func (c *comparison) name(i int) string {
	return fmt.Sprintf("operation %d, %.100s", i+1, c.operations[i])
}

// wait lets time pass, differently for each copy.
func (x *instance) wait() error {
	if x.done == 0 {
		time.Sleep(shift)
	}
	time.Sleep(time.Duration(time.Now().YearDay()) * 1234567 * time.Microsecond)
	return nil
}
