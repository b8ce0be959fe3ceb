// SPDX-License-Identifier: Apache-2.0

package host

import (
	"net"
	"testing"
	"time"
)

// slowEcho takes long for each input, and counts the inputs between two timers.
type slowEcho struct {
	echo
	inputs     int // since the last timer
	mostInputs int
}

func (e *slowEcho) HandleInput(now time.Duration, id uint64, b []byte, fx *Effects) int {
	time.Sleep(2 * time.Millisecond)
	e.inputs++
	e.mostInputs = max(e.mostInputs, e.inputs)
	return e.echo.HandleInput(now, id, b, fx)
}

func (e *slowEcho) Advance(now time.Duration, fx *Effects) {
	e.inputs = 0
	e.echo.Advance(now, fx)
}

func (e *slowEcho) AdvanceRing(time.Duration, *Effects) { e.inputs = 0 }

// A timer ends the hold of an idle token. If it waited for all ready clients, the other daemons would miss the token.
func TestTimersRunBetweenClients(t *testing.T) {
	const clients = 64
	forEachLoop(t, func(t *testing.T, cfg Config) {
		m := &slowEcho{echo: echo{swallow: true, every: time.Millisecond}}
		h := start(t, cfg, m)
		var conns []net.Conn
		for range clients {
			conns = append(conns, dial(t, h))
		}
		eventually(t, h, "all clients are accepted", func() bool { return m.accepted == clients })
		do(t, h, func() { // so all clients are ready in one turn
			for _, c := range conns {
				_, err := c.Write([]byte("x"))
				if err != nil {
					t.Error(err)
				}
			}
		})
		eventually(t, h, "all input is read", func() bool { return m.total == clients })
		do(t, h, func() {
			if m.mostInputs > clients/4 {
				t.Errorf("a due timer has waited for %d of %d clients", m.mostInputs, clients)
			}
		})
	})
}
