// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
)

// read is a request for the newest state, from a connection with copies.
type read struct {
	conn    *connection
	request uint32
}

// readAt is a read that must see all entries before a position.
type readAt struct {
	read
	position data.Position
}

// requestReadIndex asks which entries the reads that wait must see, unless such a request is under way.
func (m *Machine) requestReadIndex(fx *Effects) {
	if len(m.reads) == 0 || m.readID != 0 {
		return
	}
	m.lastReadID++
	m.readID = m.lastReadID
	m.indexing, m.reads = m.reads, nil
	fx.ReadIndexes = append(fx.ReadIndexes, m.readID)
}

// resetReadIndex asks again after a new configuration or a disk error. A request may be lost with the last
// configuration. Updates before a read index may never commit, so their reads need others.
func (m *Machine) resetReadIndex(fx *Effects) {
	for _, r := range m.indexed {
		m.reads = append(m.reads, r.read)
	}
	m.indexed = nil
	if m.status.Commits && m.readID != 0 {
		fx.ReadIndexes = append(fx.ReadIndexes, m.readID)
	}
	m.requestReadIndex(fx)
}

// takeReadIndex takes a read index.
func (m *Machine) takeReadIndex(in *Input, fx *Effects) {
	if in.ReadID != m.readID {
		m.gateway.HandleReadIndex(in.Now, in.ReadID, in.Position, fx)
		return
	}
	for _, r := range m.indexing {
		m.indexed = append(m.indexed, readAt{r, in.Position})
	}
	m.readID, m.indexing = 0, nil
	m.answerIndexed()
	m.requestReadIndex(fx)
}

// answerIndexed answers the reads whose positions the state has reached.
func (m *Machine) answerIndexed() {
	n := 0
	for ; n < len(m.indexed) && m.state != nil && m.indexed[n].position <= m.state.Index(); n++ {
		r := m.indexed[n]
		r.conn.reads--
		m.enqueue(r.conn, func(b []byte) []byte {
			return frame.AppendNativeReady(b, frame.NativeReadyInfo{Request: r.request, Position: m.state.At()})
		})
	}
	m.indexed = slices.Delete(m.indexed, 0, n)
}
