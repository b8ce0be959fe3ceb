// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
)

// ReadIndexResult says which entries a read must see.
type ReadIndexResult struct {
	ID       uint64        // of the call of ReadIndex
	Position data.Position // the read must see all entries before it
}

// ReadIndex asks which entries a read must see that has begun before this call. Effects.ReadIndexes has the answer
// later. If the configuration ends before that, there is no answer, and the owner must ask again.
//
// ReadIndex sends a Safe message. Every member has it when it is delivered before the signal, so none was in a newer
// configuration when the read began. So all updates that had ended by then have committed here, too: the order has
// their messages before this one. The message is no entry of the log, so no disk writes it.
func (m *Machine) ReadIndex(id uint64, fx *Effects) {
	if m.state == StateStarted {
		fx.send(evs.Safe, binary.BigEndian.AppendUint64(appendHead(nil, kindReadIndex, m.ring), id))
	}
}

func (m *Machine) takeReadIndex(from string, id uint64, fx *Effects) {
	if from == m.cfg.Me && m.state == StateStarted {
		fx.ReadIndexes = append(fx.ReadIndexes, ReadIndexResult{id, m.committed})
	}
}
