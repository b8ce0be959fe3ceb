// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"evensong/internal/shared/statecodec"
)

// Go decodes a time into the host's zone if the offset fits that zone. A test cannot replace time.Local, because other
// goroutines read it. So an experiment moves the decoded times of one copy instead.

const zoneCause = "Apply depends on the time zone. " + statecodec.ZoneRemedy + "."

// A foreignHost has a zone in which the offset of each decoded time fits, but changes just before and after that time.
type foreignHost struct {
	zones map[[2]int64]*time.Location // by Unix time and offset, so that equal times stay equal as keys
}

func newForeignHost() *foreignHost { return &foreignHost{map[[2]int64]*time.Location{}} }

// asSent returns the JSON of operations with their times in UTC, as Do sends them.
func asSent[Op any](operations []Op) ([][]byte, error) {
	sender := statecodec.NewOperations[Op](statecodec.JSON{})
	sent := make([][]byte, len(operations))
	for i, op := range operations {
		op, err := sender.InUTC(op)
		if err == nil {
			sent[i], err = json.Marshal(&op)
		}
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", i+1, err)
		}
	}
	return sent, nil
}

// ofDecoded returns the zone of a decoded time; nil: it is the same on all hosts.
func (h *foreignHost) ofDecoded(t time.Time) *time.Location {
	if t.Location() != time.Local && t.Location().String() != "" {
		return nil
	}
	_, offset := t.Zone()
	key := [2]int64{t.Unix(), int64(offset)}
	if h.zones[key] == nil {
		h.zones[key] = briefZone(t.Unix(), int32(offset))
	}
	return h.zones[key]
}

// briefZone returns a zone that has an offset for only one second. Package time needs it as a file (RFC 8536).
func briefZone(second int64, offset int32) *time.Location {
	const change = 67 * 60 // seconds; no real zone has this change, so the test's own zone cannot hide it
	type header struct {
		Magic                        [20]byte
		_                            [3]int32
		Changes, Offsets, NameLength int32
	}
	type zone struct {
		Offset int32
		_      [2]byte
	}
	magic := [20]byte{'T', 'Z', 'i', 'f', '2'}
	name := []byte("HOST\x00")
	var file []byte
	for _, part := range []any{
		header{Magic: magic}, // the part for 32 bits is empty
		header{Magic: magic, Changes: 2, Offsets: 2, NameLength: int32(len(name))},
		[]int64{second, second + 1},
		[]byte{1, 0}, // the index of the offset after each change
		[]zone{{Offset: offset + change}, {Offset: offset}},
		name,
	} {
		file, _ = binary.Append(file, binary.BigEndian, part) // all parts have a fixed size
	}
	location, err := time.LoadLocationFromTZData("", file)
	if err != nil {
		panic(err)
	}
	return location
}

// checkZones fails if a value has a time in the host's zone, because its JSON then differs between hosts.
func checkZones(what string, value any) (err error) {
	statecodec.VisitTimes(&value, func(t time.Time) {
		if t.Location() == time.Local {
			err = cmp.Or(err, fmt.Errorf("%s has the local time %v. %s", what, t, zoneCause))
		}
	})
	return err
}

// moveAbroad puts the copy on the foreign host.
func (x *instance) moveAbroad() error {
	x.host = x.foreign
	if !x.pauses() || statecodec.IsCustom(statecodec.JSON{}, x.machine) {
		return nil
	}
	return checkZones(fmt.Sprintf("after %d operations, the state", x.done), x.machine)
}

// restoreAbroad sometimes restores the copy on the foreign host.
func (x *instance) restoreAbroad() error {
	if statecodec.IsCustom(statecodec.JSON{}, x.machine) {
		return nil // its restored times would depend on the zone of the test
	}
	x.host = x.foreign
	return x.restoreIn(x.host.ofDecoded)
}

// restoreWithoutZone sometimes restores the copy, so that the zone of the test cannot cause a difference.
func (x *instance) restoreWithoutZone() error {
	return x.restoreIn(func(t time.Time) *time.Location {
		if t.Location() != time.Local {
			return nil
		}
		_, offset := t.Zone()
		return time.FixedZone("", offset)
	})
}

// restoreIn sometimes restores the copy, and moves its times. It moves none in a custom state, which can be a store
// with goroutines of its own.
func (x *instance) restoreIn(zoneOf func(time.Time) *time.Location) error {
	err := x.restore()
	if x.pauses() && !statecodec.IsCustom(statecodec.JSON{}, x.machine) {
		statecodec.MoveTimes(&x.machine, zoneOf)
	}
	return err
}
