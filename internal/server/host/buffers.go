// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"runtime"

	"evensong/internal/admin/api"
)

func (c *core) buffers() (receive, send api.Buffer) {
	granted, cfg := c.stats.Transport, &c.cfg.Transport
	h := api.HostState{
		ReceiveBuffer: granted.ReceiveBuffer.Load(), ReceiveWanted: 2 * int64(cfg.WantedBuffer()),
		SendBuffer: granted.SendBuffer.Load(), SendWanted: 2 * int64(cfg.WantedSendBuffer()), System: runtime.GOOS,
	}
	return h.Buffers()
}

// bufferText says why a buffer overflows, and what to do.
func bufferText(b api.Buffer) string {
	if b.IsSmall() {
		return fmt.Sprintf("the operating system limits the %s buffer to %d KiB: %s", b.Name, b.Size>>10, b.Remedy())
	}
	cause := "the daemon is getting too little CPU time; use a faster or less busy machine"
	if b.Name == "send" {
		cause = "the network is too slow for this load; send less, or use a faster link"
	}
	return fmt.Sprintf("the buffer has its full size, %d KiB, but %s", b.Wanted>>10, cause)
}

// whyFull says why datagrams find no space in the send buffer.
func (c *core) whyFull() string {
	if c.ring != nil {
		return "another daemon does not read its stream, or the network is too slow for this load"
	}
	_, send := c.buffers()
	return bufferText(send)
}

// CheckBuffer warns of each socket buffer that the system limits so much that datagrams will be lost.
func (h *Host) CheckBuffer() {
	if h.addr.Addr().IsLoopback() || !h.core.cfg.Streams.UsesUDP() {
		return
	}
	receive, send := h.core.buffers()
	if receive.IsSmall() {
		h.core.cfg.Logger.Warn(
			"the receive buffer is small; under load, this daemon will lose datagrams, which others must retransmit",
			"reason", bufferText(receive))
	}
	if send.IsSmall() {
		h.core.cfg.Logger.Warn("the send buffer is small; under load, this daemon will drop and retransmit datagrams",
			"reason", bufferText(send))
	}
}
