// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"net"
	"net/netip"
	"slices"
	"sync"

	"evensong/internal/proto/packet"
	"evensong/internal/server/transport"
	"evensong/internal/sim/network"
)

// A socket is the [transport.Conn] of a daemon. The mutex of the network guards it.
type socket struct {
	host    *Host
	stats   transport.Stats
	queue   []transport.Datagram
	held    int       // bytes that have arrived during this pause
	changed sync.Cond // signaled when Receive may continue
	closed  chan struct{}
}

func newSocket(h *Host) *socket {
	s := &socket{host: h, closed: make(chan struct{})}
	s.changed.L = h.Net
	return s
}

// Send implements [transport.Conn].
func (s *socket) Send(sends []packet.Send) {
	from := s.host
	from.Net.Lock()
	defer from.Net.Unlock()
	if from.process == nil || from.process.socket != s {
		return // the daemon has crashed in the middle of its turn
	}
	for i := range sends {
		b := slices.Clone(sends[i].Bytes)
		for _, addr := range sends[i].To {
			s.stats.DatagramsOut.Add(1)
			s.stats.BytesOut.Add(uint64(len(b)))
			to := from.rig.hosts[addr]
			if to == nil {
				continue
			}
			if took, arrives := from.Send(to.Machine, len(b)); arrives {
				from.Net.After(took, func() { to.receive(transport.Datagram{From: from.Addr, Bytes: b}) })
			}
		}
	}
}

// receive takes a datagram from the network.
func (h *Host) receive(d transport.Datagram) {
	if h.process == nil || isClosed(h.process.socket.closed) {
		return
	}
	s := h.process.socket
	if !h.Paused {
		s.held = 0
	} else if s.held += len(d.Bytes); s.held > network.SocketBytes {
		return
	}
	s.queue = append(s.queue, d)
	s.changed.Signal()
}

// Receive implements [transport.Source].
func (s *socket) Receive(b []byte) (int, netip.AddrPort, error) {
	s.host.Net.Lock()
	defer s.host.Net.Unlock()
	for len(s.queue) == 0 {
		if isClosed(s.closed) {
			return 0, netip.AddrPort{}, net.ErrClosed
		}
		s.changed.Wait()
	}
	d := s.queue[0]
	s.queue = slices.Delete(s.queue, 0, 1)
	s.stats.DatagramsIn.Add(1)
	s.stats.BytesIn.Add(uint64(len(d.Bytes)))
	return copy(b, d.Bytes), d.From, nil
}

// Sources implements [transport.Conn].
func (s *socket) Sources() []transport.Source { return []transport.Source{s} }

// LocalAddr implements [transport.Conn].
func (s *socket) LocalAddr() netip.AddrPort { return s.host.Addr }

// Stats implements [transport.Conn].
func (s *socket) Stats() *transport.Stats { return &s.stats }

// Close implements [transport.Conn].
func (s *socket) Close() error {
	s.host.Locked(func() {
		if !isClosed(s.closed) {
			close(s.closed)
			s.changed.Signal()
		}
	})
	return nil
}
