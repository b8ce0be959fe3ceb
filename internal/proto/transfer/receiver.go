// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"time"
)

// updateOverheadBytes is the memory of a buffered update, in addition to its data.
const updateOverheadBytes = 256

type update struct {
	digest digest
	ref    any
}

// incoming is a snapshot that has arrived in part. The program sees none of it until it is complete.
type incoming struct {
	id     digest
	trail  digest // of id, and of the updates and views after the snapshot
	chunks [][]byte
}

func (m *Machine) handleDonor(now time.Duration, msg message, fx *Effects) {
	m.deadline = now + m.cfg.Timeout
	switch {
	case msg.kind == kindBegin:
		m.dropBacklog() // the snapshot includes these updates
		m.in = &incoming{id: msg.stream, trail: msg.stream}
	case m.in == nil || msg.stream != m.in.id:
	case msg.kind == kindAbort:
		fx.add(Effect{Action: Fail, Err: fmt.Errorf("%w: %s reports %q", ErrSave, m.awaited, msg.body)})
	case msg.kind == kindChunk && msg.index == uint32(len(m.in.chunks)):
		m.handleChunk(msg, fx)
	}
}

func (m *Machine) handleChunk(msg message, fx *Effects) {
	m.in.chunks = append(m.in.chunks, msg.body)
	m.send([]string{m.awaited}, message{kind: kindAck, flags: msg.flags, stream: m.in.id, index: msg.index + 1}, fx)
	if !msg.has(flagLast) {
		return
	}
	if m.holder {
		fx.add(Effect{Action: Replace, Candidates: []Candidate{m.winner}})
	}
	fx.add(Effect{Action: Load, Chunks: m.in.chunks})
	m.becomeCurrent(msg.history, fx)
}

// becomeCurrent applies the backlog to the program's state, which has the history h.
func (m *Machine) becomeCurrent(h history, fx *Effects) {
	m.holder, m.history = true, h
	m.phase, m.in = current, nil
	for _, u := range m.backlog {
		m.apply(u, fx)
	}
	m.dropBacklog()
	fx.add(Effect{Action: Ready})
}

// stopReceiving discards a partial snapshot. A member without a state keeps its backlog, because it may yet bootstrap
// the group.
func (m *Machine) stopReceiving() {
	m.in = nil
	if m.holder {
		m.dropBacklog()
	}
}

func (m *Machine) buffer(u update, dataBytes int, fx *Effects) {
	m.backlog = append(m.backlog, u)
	m.backlogBytes += dataBytes + updateOverheadBytes
	switch {
	case m.in == nil && (m.missed || m.backlogBytes > m.cfg.BacklogBytes):
		m.dropBacklog() // this member needs a snapshot, which will include these updates
	case m.backlogBytes > m.cfg.BacklogBytes:
		err := fmt.Errorf("%w: raise MaxBacklog above %d bytes", ErrBacklog, m.cfg.BacklogBytes)
		fx.add(Effect{Action: Fail, Err: err})
	}
}

func (m *Machine) dropBacklog() {
	m.missed = m.missed || len(m.backlog) > 0
	m.backlog, m.backlogBytes = nil, 0
}
