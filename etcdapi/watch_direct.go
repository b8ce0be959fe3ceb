// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/mem"
)

// Most polls have one message, with events or progress. wakeStreams gives that to gRPC itself, which saves a switch to
// the goroutine of each stream. That cannot block, because the client has read all earlier messages of the stream. Such
// a message needs no reservation: the daemon counts its batches, and the rest is a part of the stream's overhead.

// A directMessage is the last buffer of such a message. It tells its stream when gRPC frees it.
type directMessage struct {
	mem.SliceBuffer
	stream  *watchStream
	refs    atomic.Int32 // counts the references after the first one
	head    [watchResponseBytes]byte
	parts   []mem.SliceBuffer
	buffers mem.BufferSlice
}

var directMessages = sync.Pool{New: func() any { return new(directMessage) }}

// newDirectMessage returns the message for the only notice of a stream's poll.
func newDirectMessage(w *watchStream) mem.BufferSlice {
	n := &w.poll.Notices[0]
	m := directMessages.Get().(*directMessage)
	m.stream = w
	m.parts = append(m.parts[:0], appendWatchResponse(m.head[:0], w.header(&w.poll), n.ID))
	for _, b := range n.Batches {
		m.parts = append(m.parts, b.Encoded)
	}
	m.buffers = m.buffers[:0]
	for i := range len(n.Batches) {
		m.buffers = append(m.buffers, &m.parts[i])
	}
	m.SliceBuffer = m.parts[len(n.Batches)]
	m.buffers = append(m.buffers, m)
	return m.buffers
}

func (m *directMessage) Ref() { m.refs.Add(1) }

func (m *directMessage) Free() {
	if m.refs.Add(-1) >= 0 {
		return
	}
	w := m.stream
	m.stream = nil
	m.SliceBuffer = nil
	clear(m.parts)
	m.refs.Store(0)
	directMessages.Put(m)
	w.release()
}

// sendDirectly sends a poll's notices, unless they need the stream's goroutine. It returns true if it sent them.
func (w *watchStream) sendDirectly() bool {
	notices := w.poll.Notices
	isPlain := len(notices) == 1 && (notices[0].Progress || len(notices[0].Batches) > 0)
	if !isPlain || w.direct == nil {
		return false
	}
	w.mu.Lock() // the stream's handler must not return meanwhile
	mayRead := w.err == nil && w.admitted == w.Access()
	if mayRead {
		w.users.Store(2)                          // this function, and the message
		_ = w.direct.SendMsg(newDirectMessage(w)) // an error ends the context of the stream
	}
	w.mu.Unlock()
	if mayRead {
		w.release()
	}
	return mayRead
}
