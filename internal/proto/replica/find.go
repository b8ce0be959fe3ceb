// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"

	"evensong/internal/proto/evs"
)

// Found says which entries a read must see.
type Found struct {
	ID       uint64 // of Find
	Position uint64 // the read must see all entries before it
}

// Find asks which entries a read must see that has begun before this call. Effects.Found has the answer later. If the
// configuration ends before that, there is no answer, and the owner must ask again.
//
// Find sends a Safe message. Every member has it when it is delivered before the signal, so none was in a newer
// configuration when the read began. So all updates that had ended by then have committed here, too: the order has
// their messages before this one. The message is no entry of the log, so no disk writes it.
func (m *Machine) Find(id uint64, fx *Effects) {
	if m.state == StateStarted {
		fx.send(evs.Safe, binary.BigEndian.AppendUint64(appendHead(nil, kindFind, m.ring), id))
	}
}

func (m *Machine) takeFind(from string, id uint64, fx *Effects) {
	if from == m.cfg.Me && m.state == StateStarted {
		fx.Found = append(fx.Found, Found{id, m.committed})
	}
}
