// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// Each datagram has the time of its arrival, also in a run.
func TestArrivalTimes(t *testing.T) {
	b := openBatch(t, bindTo("127.0.0.1:0"))
	send := packet.Send{To: []netip.AddrPort{b.LocalAddr()}, Bytes: make([]byte, 100)}
	began := time.Now()
	b.Send([]packet.Send{send, send, send})
	for missing := 3; missing > 0; {
		ds, err := b.Receive(0)
		if err != nil || time.Since(began) > time.Minute {
			t.Fatalf("%d datagrams are missing: %v", missing, err)
		}
		missing -= len(ds)
		for _, d := range ds {
			if len(d.Bytes) != 100 || time.Unix(0, d.Arrived).Sub(began).Abs() > time.Minute {
				t.Fatalf("%d bytes have arrived at %d", len(d.Bytes), d.Arrived)
			}
		}
	}
}
