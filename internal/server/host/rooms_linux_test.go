// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/node"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testport"
)

// lent is a machine that counts datagrams with a room.
type lent struct {
	*node.Machine
	inRooms, outside int
}

func (m *lent) Unwrap() *node.Machine { return m.Machine }

func (m *lent) HandleDatagram(now time.Duration, from netip.AddrPort, b []byte, room *buf.Buffer, fx *host.Effects) {
	if room != nil {
		m.inRooms++
	} else {
		m.outside++
	}
	m.Machine.HandleDatagram(now, from, b, room, fx)
}

// Two real daemons exchange runs of datagrams, sealed and unsealed, with losses. Data that is kept in the receive
// buffer is delivered unchanged. This includes retransmitted packets, and packets that have waited for others.
// The test runs alone, because it keeps all processors busy.
func TestRooms(t *testing.T) {
	testport.NeedAddrs(t, "127.0.0.2")
	const each, size = 150, 30_000
	for name, line := range map[string]string{"as they are": "", "sealed": keyLine(t, secretA)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text := fmt.Sprintf("Spread_Segment unicast:%d { a 127.0.0.1  b 127.0.0.2 }\n", testport.Addr(t).Port())
			text += "DatagramPath = segment\nTokenTimeout = 5000\n" + line
			machines := make([]lent, 2)
			var ds []*filed
			for i, n := range []string{"a", "b"} {
				ds = append(ds, startChanged(t, n, text, func(c *setup.Config) { c.Transport.Loss = 0.02 }, func(m *node.Machine) host.Machine {
					machines[i].Machine = m
					return &machines[i]
				}))
			}
			var cs []*client.Conn
			for _, d := range ds {
				d.until("a b")
				d.awaitProbes() // a lost probe is retransmitted late, so all messages could go as single datagrams
				cs = append(cs, d.join("g"))
			}
			for k, c := range cs {
				go func() {
					for i := range each {
						if err := c.Multicast(t.Context(), client.Agreed, int16(k), numberedBody(k, i, size), "g"); err != nil {
							t.Error(err)
							return
						}
					}
				}()
			}
			for _, c := range cs {
				got := make([]int, len(cs))
				for range 2 * each {
					m := next[*client.Message](t, c)
					k := int(m.Type)
					if !bytes.Equal(m.Data, numberedBody(k, got[k], size)) {
						t.Fatalf("message %d of client %d differs from the sent one", got[k], k)
					}
					got[k]++
				}
			}
			for i, d := range ds {
				d.look(func(*node.Machine) {
					if machines[i].inRooms < 100 {
						t.Errorf("daemon %d: %d datagrams in rooms, %d outside", i, machines[i].inRooms, machines[i].outside)
					}
				})
			}
		})
	}
}

// numberedBody returns message i of client k. No part of it repeats, or occurs in another message.
func numberedBody(k, i, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(k), byte(i)}).Read(b) // never fails
	return b
}
