// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// On a narrow link, the change of a large value takes longer than a lease, and a KEPT would wait behind it. So the node
// may send a copy of the KEPT ahead. That is safe if the client learns nothing about its session and its locks from the
// frames that the copy overtakes. All other frames are barriers: see Frame.IsPassable.

// EarlyKept is a copy of a KEPT in Effects.Frames. It may overtake the passable frames of its connection.
type EarlyKept struct {
	Conn ConnID
	frame.NativeKeptInfo
}

// attachment identifies a period in which a session has held without a gap.
type attachment struct {
	client update.Registration
	owner  update.Owner
	since  uint64
}

// offerEarly makes a KEPT either a barrier, or the source of an EarlyKept. The first KEPT of an attachment is a
// barrier, because it follows the deletions of an earlier gap. Later copies name its position, which the client has
// when they arrive.
func (m *Machine) offerEarly(conn *connection, client update.Registration, kept frame.NativeKeptInfo, fx *Effects) {
	var present attachment // zero: the KEPT gives no lease
	if kept.Time > uint32(expiredLease.Milliseconds()) {
		present.client = client
		present.owner, present.since, _, _ = m.state.Session(client)
	}
	if present.owner == 0 || present != conn.attachment || conn.hasPartialRoster() {
		conn.attachment, conn.attachmentAt, conn.hasBarrier = present, kept.Position, true
		return
	}
	kept.Position = conn.attachmentAt
	fx.EarlyKepts = append(fx.EarlyKepts, EarlyKept{conn.id[0], kept})
}

// hasPartialRoster reports whether the connection may miss changes of a lock, an election or a split.
func (conn *connection) hasPartialRoster() bool {
	for _, c := range conn.copies {
		if (!c.whole || c.late) && update.IsRoster(c.object.name) {
			return true
		}
	}
	return false
}

// changesRoster reports whether an update has changed a lock, an election or a split.
func changesRoster(list []data.Change) bool {
	for i := range list {
		if update.IsRoster(list[i].Object) {
			return true
		}
	}
	return false
}

// isOutPassable reports whether an EarlyKept may overtake the frames in conn.out. A buffer that exceeds
// one fragment is a barrier, because the node does not know where its frames end.
func (conn *connection) isOutPassable() bool {
	if conn.hasBarrier || len(conn.leased) == 0 || len(conn.out) > frame.NativeFragment {
		return false
	}
	for rest := conn.out; len(rest) > 0; {
		h, _ := frame.ParseNativeHeader(rest)
		switch h.Type {
		case frame.NativeAnswer, frame.NativeReady, frame.NativeKept, frame.NativePing:
			rest = rest[frame.NativeHeaderSize+h.Length:]
		default:
			return false
		}
	}
	return true
}
