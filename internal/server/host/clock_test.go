// SPDX-License-Identifier: Apache-2.0

package host

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/buf"
)

// timed records the host's time for the last input.
type timed struct {
	echo
	input, datagram time.Duration
}

func (m *timed) HandleInput(now time.Duration, id uint64, b []byte, fx *Effects) int {
	m.input = now
	return m.echo.HandleInput(now, id, b, fx)
}

func (m *timed) HandleDatagram(now time.Duration, _ netip.AddrPort, _ []byte, _ *buf.Buffer, _ *Effects) {
	m.datagram = now
}

// TestClockBehindInput: the time of an input is never earlier than its arrival, also if the process was paused between
// the poll and the read. Leases rely on this.
func TestClockBehindInput(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		m := &timed{}
		h := start(t, cfg, m)
		u := dialUDP(t, h)
		for _, r := range []struct {
			from net.Conn
			at   *time.Duration
		}{{dial(t, h), &m.input}, {u, &m.datagram}} {
			var sent time.Duration
			say := func() {
				r.from.Write([]byte("a"))
				sent = time.Since(h.core.start)
			}
			do(t, h, func() {
				say()
				h.core.mail.post(say) // runs when the loop has seen that the socket has something
			})
			eventually(t, h, "the time of the second write", func() bool { return *r.at >= sent })
		}
	})
}
