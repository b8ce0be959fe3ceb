// SPDX-License-Identifier: Apache-2.0

package client

import (
	"evensong/internal/proto/frame"
	"evensong/internal/shared/inbox"
)

// On a narrow link, a large update takes longer than a lease. The protocol permits whole frames between its pieces, so
// a keepalive waits only for one piece and for the unsent bytes in the socket.

// noteGaps records the gaps in frames that are about to be accepted. The caller holds the lock.
func (o *outbox) noteGaps(frames []byte) {
	for at := 0; len(frames) > frame.NativeFragment && at < len(frames); {
		h, _ := frame.ParseNativeHeader(frames[at:])
		if h.Type == frame.NativePiece {
			o.gaps = append(o.gaps, o.accepted+uint64(at))
		}
		at += frame.NativeHeaderSize + h.Length
	}
}

// overtake is like push, but puts the frames into the next gap if there is one.
func (o *outbox) overtake(encode func(buf []byte) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.refusal() != nil:
	case len(o.gaps) > 0:
		o.urgent = encode(o.urgent)
	case o.accept(encode(o.buf)):
		inbox.Wake(o.wake)
	}
}

// writeBatch writes the result of take, with the urgent frames in its gaps.
func (o *outbox) writeBatch(batch []byte, write func([]byte) error) error {
	for done := 0; ; {
		gap, ok := o.nextGap(len(batch))
		if !ok {
			return write(batch[done:])
		}
		if err := write(batch[done:gap]); err != nil {
			return err
		}
		if err := write(o.passGap()); err != nil {
			return err
		}
		done = gap
	}
}

// nextGap returns the index of the next gap in the writer's batch, which has so many bytes.
func (o *outbox) nextGap(bytes int) (index int, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.gaps) == 0 || o.gaps[0] >= o.written+uint64(bytes) {
		return 0, false
	}
	return int(o.gaps[0] - o.written), true
}

// passGap removes the next gap, and returns the frames for it.
func (o *outbox) passGap() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	urgent := o.urgent
	o.gaps, o.urgent = o.gaps[1:], nil
	return urgent
}
