// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/shares"
	"evensong/internal/server/streams"
	"evensong/internal/server/transport"
)

// StreamConfig configures the connections between daemons. With the zero value, the ring uses UDP, and the TCP port
// opens for the first service.
type StreamConfig struct {
	// Carries says that the ring uses streams. With BesideUDP, it uses UDP for the addresses without one.
	Carries, BesideUDP bool
	// Listener and Dial, if not nil, replace TCP at the addresses of Config.Transport. A host that has opened its port
	// closes Listener.
	Listener net.Listener
	Dial     func(ctx context.Context, address string) (net.Conn, error)
	// Advertise is where the other daemons dial this one. The zero value means the address of the host.
	Advertise netip.AddrPort
	// Host and DialsNames are those of streams.Config.
	Host       string
	DialsNames bool
	// Trust is the mutual TLS of the ring's streams. Nil means none.
	Trust *streams.Trust
}

// UsesUDP reports whether the daemon opens sockets for datagrams.
func (c *StreamConfig) UsesUDP() bool { return !c.Carries || c.BesideUDP }

// Streams describes the streams to the other daemons. It is nil on UDP. It must be called in the loop.
func (h *Host) Streams() []streams.State {
	if h.core.ring == nil {
		return nil
	}
	return h.core.ring.States()
}

// Redial is streams.Transport.Redial. It does nothing on UDP, and must be called in the loop.
func (h *Host) Redial(to netip.AddrPort) {
	if h.core.ring != nil {
		h.core.ring.Redial(to)
	}
}

// Describe returns the host name for a key, and otherwise the address.
func (h *Host) Describe(a netip.AddrPort) string {
	if port := h.Port(); port != nil && packet.HostKeys.Contains(a.Addr()) {
		return cmp.Or(port.HostAt(a), a.String())
	}
	return a.String()
}

// openStreams opens the port and puts the ring on it, unless that uses only UDP.
func (h *Host) openStreams(l loop) error {
	c := h.core
	if !c.cfg.Streams.Carries {
		return nil
	}
	err := h.bindPort()
	if err != nil {
		return err
	}
	c.ring = c.port.Load().Carry(streams.RingConfig{
		BesideUDP:  c.cfg.Streams.BesideUDP,
		QueueBytes: shares.Streams.Int(c.cfg.Memory.Bytes),
		Wake:       func() { c.mail.post(func() {}) },
		Report: func(to netip.AddrPort, failure *streams.Error) {
			c.mail.post(func() {
				c.noteStream(to, failure)
				c.reportRefusal(to, failure)
			})
		},
		Reached: func(to, announced netip.AddrPort) { c.mail.post(func() { c.node.ObserveAlias(to, announced) }) },
		Stats:   c.stats.Transport,
	})
	return l.pollStreams()
}

// noteStream logs a change of the stream to an address.
func (c *core) noteStream(to netip.AddrPort, failure *streams.Error) {
	peer := slog.String("peer", to.String())
	isKey := packet.HostKeys.Contains(to.Addr())
	if isKey {
		peer.Value = slog.StringValue(c.port.Load().HostAt(to))
	}
	switch {
	case isKey && peer.Value.String() == "": // the next roster has the name
	case failure == nil:
		c.note(slog.LevelInfo, "connected to a daemon over TCP", peer)
	case failure.IsLongLost():
		c.note(slog.LevelWarn, failure.Error(), peer)
	case c.cfg.Streams.BesideUDP:
		c.note(slog.LevelInfo, "cannot connect to a daemon over TCP; using UDP", peer,
			slog.String("reason", failure.Error()))
	default:
		c.note(slog.LevelWarn, "cannot connect to a daemon over TCP", peer, slog.String("reason", failure.Error()))
	}
}

// reportRefusal tells the machine that no daemon is at an address, so that it does not wait in vain when it starts.
func (c *core) reportRefusal(to netip.AddrPort, failure *streams.Error) {
	if failure != nil && failure.IsRefusal() {
		c.node.ObserveNoPeer(to)
	}
}

// sendOnStreams returns the datagrams that are left for UDP.
func (c *core) sendOnStreams(sends []packet.Send) []packet.Send {
	if c.ring == nil {
		return sends
	}
	return c.ring.Send(sends)
}

// receiveStreams passes the datagrams of all streams to the machine. The caller must call deliver.
func (c *core) receiveStreams() {
	if c.ring != nil {
		c.ring.Receive((*streamReceiver)(c))
	}
}

// streamReceiver implements streams.Receiver.
type streamReceiver core

func (r *streamReceiver) HandleDatagrams(ds []transport.Datagram) (isValid bool) {
	c := (*core)(r)
	before := c.sealing.opened
	c.handleBatch(ds)
	return c.sealing.box == nil || c.sealing.opened != before
}

func (r *streamReceiver) HandleRefusal(at netip.AddrPort) {
	c := (*core)(r)
	c.deliver()
	c.tick()
	if !c.stopped {
		c.m.HandleRefused(c.now, at, &c.fx)
		c.perform()
	}
}

// datagramsPerTick is the number of datagrams after which the loop reads the clock.
const datagramsPerTick = 64

// handleBatch passes datagrams to the machine.
func (c *core) handleBatch(ds []transport.Datagram) {
	if len(ds) == 0 {
		c.tick()
	}
	var clock int64
	for j := 0; j < len(ds) && !c.stopped; j++ {
		if j%datagramsPerTick == 0 {
			// The clock follows the read, because the others' leases count from here, and this process may have paused.
			now := time.Now()
			c.now, clock = now.Sub(c.start), now.UnixNano()
		}
		if ds[j].Arrived != 0 {
			c.m.SetSocketWait(time.Duration(clock - ds[j].Arrived))
		}
		c.handleDatagram(ds[j].From, ds[j].Bytes, ds[j].Room)
	}
}
