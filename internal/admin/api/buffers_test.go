// SPDX-License-Identifier: Apache-2.0

package api

import "testing"

func TestBuffersOfMacOS(t *testing.T) {
	h := HostState{System: "darwin", ReceiveWanted: 8 << 20, SendWanted: 16 << 20}
	for granted, isSmall := range map[int64]bool{2 << 20: true, 4 << 20: false, 8 << 20: false} {
		h.SendBuffer = 2 * granted
		_, send := h.Buffers()
		if send.IsSmall() != isSmall || send.Hint() != "set kern.ipc.maxsockbuf to 8388608" {
			t.Errorf("%+v: %s", send, send.Hint())
		}
	}
}
