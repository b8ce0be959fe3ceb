// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"

	"evensong/internal/proto/frame"
)

// In the Evensong protocol, the last frame for a client is the reason why the connection ends. It can follow any
// complete frame. So a queue must know where frames end, and must be able to drop all frames after the current one.

// PushFrames queues one message in the Evensong protocol. All of its frames except the last one have the maximum size.
func (q *Queue) PushFrames(e Extent) Verdict {
	const step = frame.NativeHeaderSize + frame.NativeFragment
	n := e.Len()
	v := q.Push(e)
	if v != Queued || n <= step {
		return v
	}
	q.msgs = q.msgs[:len(q.msgs)-1]
	q.msgs = append(q.msgs, step)
	for n -= step; n > 0; n -= step {
		q.msgs = append(q.msgs, uint32(min(n, step))|uncounted) // the message counts once, with its first frame
	}
	return v
}

// begun returns the waiting bytes of the messages and frames that are partly written or with a writer, and the index of
// the next one in msgs.
func (q *Queue) begun() (bytes, next int) {
	need := q.inFlight
	if need == 0 && q.partial {
		need = 1
	}
	for next = q.firstMsg; bytes < need; next++ {
		bytes += int(q.msgs[next] &^ uncounted)
	}
	return bytes, next
}

// Overtake queues a short frame before all frames that have not begun, and ignores the limits. It returns the value of
// Wrote after that frame.
func (q *Queue) Overtake(e Extent) (end uint64) {
	ahead, next := q.begun()
	end = q.wrote + uint64(ahead+e.Len())
	i := q.first
	for ; i < len(q.segs) && q.segs[i].end-q.segs[i].off <= ahead; i++ {
		ahead -= q.segs[i].end - q.segs[i].off
	}
	segs, msgs := slices.Clone(q.segs[i:]), slices.Clone(q.msgs[next:])
	q.segs, q.msgs = q.segs[:i], q.msgs[:next]
	for _, s := range segs {
		q.pinned -= s.pin
	}
	if ahead > 0 { // the frame divides a segment
		head := segs[0]
		head.end = head.off + ahead
		head.b.Retain()
		q.addSeg(head)
		segs[0].off = head.end
	}
	q.add(e, uncounted)
	for _, s := range segs {
		q.addSeg(s)
	}
	q.msgs = append(q.msgs, msgs...)
	q.maybeCompact()
	return end
}

// DropTail drops all waiting bytes, except the rest of a message or frame that is partly written or with a writer.
func (q *Queue) DropTail() {
	keep, last := q.begun()
	for _, msg := range q.msgs[last:] {
		if msg&uncounted == 0 {
			q.counted--
		}
	}
	q.msgs = q.msgs[:last]
	q.bytes = keep
	i := q.first
	for ; i < len(q.segs) && keep > 0; i++ {
		s := &q.segs[i]
		s.end = min(s.end, s.off+keep)
		keep -= s.end - s.off
	}
	for k := i; k < len(q.segs); k++ {
		q.pinned -= q.segs[k].pin
		q.segs[k].b.Release()
	}
	clear(q.segs[i:])
	q.segs = q.segs[:i]
	q.compacted = 0
	q.maybeCompact()
}
