// SPDX-License-Identifier: Apache-2.0

package host

import "evensong/internal/proto/packet"

// repeats collects the packets that a repeater passes on. Each is the effect of its own input, and would otherwise cost
// a system call here and at each receiver. They leave before any other datagram, and at the latest in core.deliver.
type repeats struct {
	sends []packet.Send
	buf   []byte // has copies of their bytes, at most sealChunk
}

// collectRepeats takes the repeated packets from the start of sends, and returns the rest.
func (c *core) collectRepeats(sends []packet.Send) []packet.Send {
	r := &c.repeats
	for ; len(sends) > 0 && sends[0].Repeated; sends = sends[1:] {
		s := sends[0]
		if len(r.buf)+len(s.Bytes) > sealChunk {
			c.sendRepeats()
		}
		at := len(r.buf)
		r.buf = append(r.buf, s.Bytes...)
		s.Bytes = r.buf[at:]
		r.sends = append(r.sends, s)
	}
	return sends
}

// sendRepeats sends the collected packets.
func (c *core) sendRepeats() {
	if r := &c.repeats; len(r.sends) > 0 {
		c.send(r.sends)
		r.sends, r.buf = r.sends[:0], r.buf[:0]
	}
}
