// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"
	"time"
)

// announcer records the announced addresses for clients.
type announcer struct {
	echo
	told [][]string
}

func (a *announcer) SetListeners(_ time.Duration, addrs []string, _ *Effects) {
	a.told = append(a.told, addrs)
}

// A daemon that accepts no more clients withdraws its addresses, so that clients of others do not connect to it.
func TestRefuseTakesAddressesBack(t *testing.T) {
	m := &announcer{}
	h := start(t, local(LoopAuto), m)
	c := dial(t, h) // keeps the host from ending
	c.Write([]byte("x"))
	eventually(t, h, "a session", func() bool { return h.stats.Sessions.Load() == 1 })
	h.Refuse()
	eventually(t, h, "the addresses are taken back", func() bool { return len(m.told) == 1 && m.told[0] == nil })
}
