// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/admin/ping"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/packet"
	"evensong/internal/server/seal"
)

const (
	// sealChunk is how many bytes are sealed before they are sent. Then the sealed bytes are still in the processor's
	// cache. The first packets of a visit are on their way while the last are sealed. It is also the system's limit of
	// a run. 256 KB cost the same.
	sealChunk = 64 << 10
	// refusedNote is the shortest time between two log lines about datagrams from one address, on any port, that do not
	// open. refusedAddrs is how many addresses are remembered; at the limit all are removed.
	refusedNote  = time.Minute
	refusedAddrs = 256
)

// The longest packets have space for the overhead of sealing, or this does not compile.
const _ = uint(packet.SealRoom - seal.Overhead)

// sealing has the core's state to seal and open datagrams.
type sealing struct {
	box   *seal.Box // nil: this daemon has no key
	buf   []byte    // for one chunk
	sends []packet.Send
	to    [1]netip.AddrPort
	noted map[refusedBy]time.Duration

	opened uint64 // datagrams
}

// refusedBy identifies the subject of a line. It has no port, because a sender can use a new one for each datagram.
type refusedBy struct {
	from    netip.Addr
	verdict seal.Verdict
}

// send seals datagrams and passes them to the transport. It seals a datagram to many receivers once. All lengths grow
// equally, so equal ones stay equal, and the order stays.
func (c *core) send(sends []packet.Send) {
	s := &c.sealing
	if s.box == nil {
		c.shell.Send(sends)
		return
	}
	for len(sends) > 0 {
		size, n := 0, 0
		for ; n < len(sends); n++ {
			more := len(sends[n].Bytes) + seal.Overhead
			if n > 0 && size+more > sealChunk {
				break
			}
			size += more
		}
		if cap(s.buf) < size { // the transport has released the earlier sealed datagrams
			s.buf = make([]byte, 0, max(size, sealChunk))
		}
		s.buf, s.sends = s.buf[:0], append(s.sends[:0], sends[:n]...)
		for i := range s.sends {
			at := len(s.buf)
			s.buf = s.box.Seal(s.buf, s.sends[i].Bytes)
			s.sends[i].Bytes = s.buf[at:]
		}
		c.shell.Send(s.sends)
		sends = sends[n:]
	}
	clear(s.sends)
}

// handleDatagram opens a datagram in place, and gives it to the machine. The caller must call deliver after the last of
// several datagrams.
func (c *core) handleDatagram(from netip.AddrPort, b []byte, room *buf.Buffer) {
	if c.sealing.box != nil {
		if b = c.open(from, b); b == nil {
			return
		}
	} else if seal.IsSealed(b) {
		c.stats.Sealing.Count(seal.Sealed)
		c.noteRefused(from, seal.Sealed, b)
		return
	}
	if ping.Is(b) {
		c.handlePing(from, b)
		return
	}
	c.m.HandleDatagram(c.now, from, b, room, &c.fx)
	c.performOne()
	if c.busy {
		c.sendAll()
	}
	if c.undelivered += len(b); c.undelivered >= undeliveredMost || len(c.sends) > 0 {
		c.deliver()
	}
}

// open returns the packet in a sealed datagram, or nil.
func (c *core) open(from netip.AddrPort, b []byte) []byte {
	s := &c.sealing
	p, hello, v := s.box.Open(c.now, from, b)
	c.stats.Sealing.Count(v)
	if v == seal.Opened {
		s.opened++
		return p
	}
	if hello != nil {
		s.to[0] = from
		s.sends = append(s.sends[:0], packet.Send{To: s.to[:], Bytes: hello})
		c.shell.Send(s.sends)
	}
	c.reportSender(from, v)
	c.noteRefused(from, v, b)
	return nil
}

// reportSender tells a starting machine of a datagram that has the cluster key, but no packet for it. The handshake
// takes a further round trip, in which the peer would otherwise seem silent.
func (c *core) reportSender(from netip.AddrPort, v seal.Verdict) {
	switch v {
	case seal.Own:
		c.node.ObserveNoPeer(from)
	case seal.Hello, seal.Unproven, seal.Silent:
		c.node.ObservePeer(c.now, from)
	}
}

// refusals are the log texts for datagrams that do not open. Duplicates and new senders are not logged.
var refusals = map[seal.Verdict]advice.Text{
	seal.Sealed: advice.Textf("ignoring encrypted datagrams, because this daemon has no cluster key. If the sender "+
		"belongs to this cluster, %s and restart this daemon. See: evensong help security", advice.TakeKey),
	seal.Plain: advice.Textf("ignoring unencrypted datagrams, because this daemon has a cluster key. If the sender " +
		"belongs to this cluster, copy the key file to its machine, set ClusterKeyFile and restart that daemon. " +
		"See: evensong help security"),
	seal.OtherKey: advice.Textf("ignoring datagrams encrypted with a different cluster key. If the sender belongs "+
		"to this cluster, %s. See: evensong help security", advice.ShareKey),
	seal.Forged: advice.Textf("ignoring datagrams that the cluster key cannot decrypt; they are damaged or forged"),
	seal.Malformed: advice.Textf("ignoring encrypted datagrams in an unknown format; the sender probably runs a " +
		"different release"),
	seal.Silent: advice.Textf("ignoring encrypted datagrams from a daemon that does not answer. Check that it " +
		"receives datagrams from this daemon. If it does, an attacker may be replaying old datagrams"),
}

// reportOtherKey tells the machine of a peer with another cluster key. Datagrams of strangers do not count.
func (c *core) reportOtherKey(from netip.AddrPort) {
	from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
	isSender := func(t ping.Target) bool { return t.Addr == from }
	if slices.ContainsFunc(c.cachedTargets(c.now, isSender), isSender) {
		c.node.HandleOtherKey(c.now, from)
	}
}

// noteRefused occasionally logs why the datagrams of an address are ignored, with advice.
func (c *core) noteRefused(from netip.AddrPort, v seal.Verdict, b []byte) {
	if v == seal.OtherKey || v == seal.Sealed || v == seal.Plain {
		c.reportOtherKey(from)
	}
	text := refusals[v]
	s := &c.sealing
	key := refusedBy{from.Addr().Unmap(), v}
	last, known := s.noted[key]
	if text.IsZero() || (known && c.now-last < refusedNote) {
		return
	}
	if s.noted == nil || len(s.noted) >= refusedAddrs {
		s.noted = make(map[refusedBy]time.Duration)
	}
	s.noted[key] = c.now
	attrs := []slog.Attr{slog.String("peer", from.String())}
	if id, ok := seal.KeyOf(b); ok && v != seal.Plain {
		attrs = append(attrs, slog.String("key", id.String()))
	}
	if s.box != nil {
		attrs = append(attrs, slog.String("own", s.box.Keys().String()))
	}
	c.note(slog.LevelWarn, text.For(c.cfg.Reader), attrs...)
}
