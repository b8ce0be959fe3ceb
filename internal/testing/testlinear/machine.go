// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/anishathalye/porcupine"

	"evensong/internal/proto/update"
)

// The state machine of the programs has a number as its state. Each operation has a name, and mixes it into the state.
// So a state shows its operations and their order. The daemons keep the operations, and the newest snapshot. Each
// program computes the state.
const (
	machineKey = "machine" // of the calls
	baseKey    = "!base"   // of the snapshot: its position, and the state there
)

func mix(state int64, name uint64) int64 { return (state + int64(name)) * 0x5851f42d4c957f2d }

// machine is the model of the state machine.
var machine = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		now, c := state.(int64), input.(*call)
		if c.verb == operate {
			now = mix(now, c.operation())
		}
		return c.sum == 0 && c.verb == operate || c.sum == now, now
	},
}

// operation is the name of the operation.
func (c *call) operation() uint64 { return binary.BigEndian.Uint64(c.writes[0].Value) }

// state returns the state after an operation, and for a read the newest state. Zero: a snapshot has replaced the
// operation.
func (p *Program) state(c *call) (state int64) {
	entries := p.copies[machineCopy].entries
	at := uint64(0)
	if b := entries[baseKey].value; b != nil {
		at, state = binary.BigEndian.Uint64(b), int64(binary.BigEndian.Uint64(b[8:]))
	}
	if c.verb == operate && at > c.version {
		return 0
	}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if e := entries[key]; key != baseKey && e.at > at && (c.verb != operate || e.at <= c.version) {
			state = mix(state, binary.BigEndian.Uint64(e.value))
		}
	}
	return state
}

// operate begins an operation on the state machine, or replaces some of the old ones by a snapshot.
func (p *Program) operate() {
	c := &call{program: p.me, epoch: update.Epoch(p.epoch), verb: operate, key: machineKey}
	entries := p.copies[machineCopy].entries
	if len(entries) < 4 || p.r.IntN(4) > 0 {
		name := binary.BigEndian.AppendUint64(nil, p.h.name())
		c.writes = []update.Write{{Do: update.WriteAppend, Kind: update.Log, Object: "s", Value: name}}
		p.waiting = append(p.waiting, p.h.begin(c))
		p.pump()
		return
	}
	// A snapshot is not a call of the history: it must not change the state.
	operations := slices.DeleteFunc(slices.Sorted(maps.Keys(entries)), func(key string) bool { return key == baseKey })
	last := entries[operations[p.r.IntN(len(operations))]].at
	if !p.usable || !p.copies[machineCopy].whole {
		return
	}
	state := p.state(&call{verb: operate, version: last})
	if state == 0 {
		return
	}
	c.verb = snapshot
	c.checks = []update.Check{{Kind: update.Log, Object: "s", Key: baseKey, Version: entries[baseKey].at}}
	base := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, last), uint64(state))
	c.writes = []update.Write{
		{Do: update.WritePut, Kind: update.Log, Object: "s", Key: baseKey, Value: base},
		{Do: update.WriteTrim, Kind: update.Log, Object: "s", Key: fmt.Sprintf("%016x", 0), End: fmt.Sprintf("%016x", last+1)},
	}
	p.waiting = append(p.waiting, c)
	p.pump()
}
