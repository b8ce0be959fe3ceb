// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/server/transport"
)

// udpSlots datagrams may wait between a reader and the loop. The kernel's buffer holds further ones.
const udpSlots = 64

// datagram is one received packet in a slot that returns to its reader.
type datagram struct {
	from netip.AddrPort
	b    []byte
	n    int
	at   time.Duration // when its reader got it
	free chan<- []byte
}

// Send implements shell.
func (l *portableLoop) Send(s []packet.Send) { l.conn.Send(l.sendOnStreams(s)) }

// readDatagrams passes the datagrams of one source to the loop.
func (l *portableLoop) readDatagrams(s transport.Source) {
	free := make(chan []byte, udpSlots)
	made := 0
	for {
		var b []byte
		select {
		case b = <-free:
		default:
			if made < udpSlots {
				made++
				b = make([]byte, packet.MaxDatagram)
				break
			}
			select {
			case b = <-free:
			case <-l.over:
				return
			}
		}
		n, from, err := s.Receive(b)
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			// A lost network may return; meanwhile, do not spin.
			select {
			case free <- b:
			default:
			}
			select {
			case <-time.After(acceptPause):
				continue
			case <-l.over:
				return
			}
		}
		select {
		case l.udp <- datagram{from: from, b: b, n: n, at: time.Since(l.start), free: free}:
		case <-l.over:
			return
		}
	}
}

// drainDatagrams handles the waiting datagrams, up to a bound.
func (l *portableLoop) drainDatagrams() {
	l.receiveStreams()
	for range udpSlots {
		select {
		case d := <-l.udp:
			l.tick()
			l.datagram(d)
		default:
			l.deliver()
			return
		}
	}
	l.deliver()
}

func (l *portableLoop) datagram(d datagram) {
	if !l.stopped {
		l.m.SetSocketWait(l.now - d.at)
		l.handleDatagram(d.from, d.b[:d.n], nil)
	}
	d.free <- d.b // it has capacity for all slots
}
