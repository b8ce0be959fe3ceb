// SPDX-License-Identifier: Apache-2.0

package control

import (
	"testing"

	"evensong/internal/server/host"
	"evensong/internal/server/transport"
)

// The status has the configured size of the receive buffer, doubled as Linux reports it.
func TestReceiveWanted(t *testing.T) {
	_, c := start(t, host.LoopPortable)
	for bytes, want := range map[int]int64{0: 8 << 20, 8 << 20: 16 << 20} {
		if got := c.process(&host.Config{Transport: transport.Config{BufferBytes: bytes}}).ReceiveWanted; got != want {
			t.Errorf("buffer of %d bytes: got %d, want %d", bytes, got, want)
		}
	}
}
