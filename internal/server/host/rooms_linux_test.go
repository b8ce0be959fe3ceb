// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bytes"
	"encoding/binary"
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
	"evensong/internal/testing/testwait"
)

// lent is a machine that counts datagrams with a room.
type lent struct {
	*node.Machine
	inRooms, outside int
}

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
				c, err := dial(t, "evensong://"+d.host.ListenAddrs()[0].String(), client.WithMembership(false))
				if err != nil {
					t.Fatal(err)
				}
				if _, err := c.JoinAcked(t.Context(), "g"); err != nil {
					t.Fatal(err)
				}
				cs = append(cs, c)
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
				next := make([]int, len(cs))
				for next[0]+next[1] < 2*each {
					e, err := c.Next(testwait.Context(t))
					if err != nil {
						t.Fatal(err)
					}
					if m, ok := e.(*client.Message); ok {
						k := int(m.Type)
						if !bytes.Equal(m.Data, numberedBody(k, next[k], size)) {
							t.Fatalf("what came as message %d of client %d is not what was sent", next[k], k)
						}
						next[k]++
					}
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
	r := rand.NewPCG(uint64(k), uint64(i))
	b := make([]byte, 0, size)
	for len(b) < size {
		b = binary.LittleEndian.AppendUint64(b, r.Uint64())
	}
	return b
}
