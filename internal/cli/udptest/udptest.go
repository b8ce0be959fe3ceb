// SPDX-License-Identifier: Apache-2.0

package udptest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"time"

	"evensong/internal/cli"
	"evensong/internal/shared/amount"
)

// Defaults: the values of Spread.
const (
	DefaultPort     = 4444
	DefaultBurst    = 100
	DefaultInterval = 10 * time.Millisecond
	DefaultCount    = 10000
	DefaultBytes    = 1024
	// goodbyes is the number of packets that mark the end, because some can get lost.
	goodbyes = 10
)

// Sending holds the settings of a sender.
type Sending struct {
	// To is the destination, perhaps a multicast group.
	To netip.AddrPort
	// From is the local address. For multicast, it selects the interface. If it is invalid, the system chooses.
	From netip.Addr
	// Count is the number of packets, Bytes their size, and Burst the number of packets between two pauses of Interval.
	Count, Bytes, Burst int
	Interval            time.Duration
	// Progress, if not nil, is called after each burst.
	Progress func(sent int)
}

// Validate checks the settings. Its errors name the flags of the command.
func (s *Sending) Validate() error {
	var errs cli.Mistakes
	check := errs.Check
	check(s.To.IsValid() && s.To.Port() != 0, "--to needs an address, and --port a port")
	check(s.Count >= 1 && s.Count <= MaxCount, "--count %d: use 1 to %d", s.Count, MaxCount)
	check(s.Bytes >= MinBytes && s.Bytes <= MaxBytes, "--size %d: use %d to %d", s.Bytes, MinBytes, MaxBytes)
	check(s.Burst >= 1, "--burst %d: use at least 1", s.Burst)
	check(s.Interval >= 0, "--interval %v: use 0 or more", s.Interval)
	return errors.Join(errs...)
}

// Sent is the result of a sender.
type Sent struct {
	To      string  `json:"to"`
	Packets int     `json:"packets"`
	Bytes   int     `json:"packet_bytes"`
	Failed  int     `json:"failed"` // writes that the system refused, for example because no program listens there
	Error   string  `json:"last_error,omitempty"`
	Seconds float64 `json:"seconds"`
}

// Run sends the packets. It counts packets that the system refuses, and continues.
func (s *Sending) Run(ctx context.Context) (*Sent, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	var local *net.UDPAddr
	if s.From.IsValid() {
		local = net.UDPAddrFromAddrPort(netip.AddrPortFrom(s.From, 0))
	}
	conn, err := net.DialUDP("udp", local, net.UDPAddrFromAddrPort(s.To))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if s.From.IsValid() && s.To.Addr().IsMulticast() {
		if err := MulticastFrom(conn, s.From, s.To.Addr()); err != nil {
			return nil, fmt.Errorf("send to %v through the interface of %v: %w", s.To.Addr(), s.From, err)
		}
	}
	r := &Sent{To: s.To.String(), Bytes: s.Bytes}
	start := time.Now()
	buf := make([]byte, s.Bytes)
	p := packet{run: rand.Uint64(), total: uint64(s.Count)}
	for n := 1; n <= s.Count; n++ {
		p.number = uint64(n)
		p.encode(buf)
		if _, err := conn.Write(buf); err != nil {
			r.Failed++
			r.Error = err.Error()
		}
		r.Packets++
		if n%s.Burst == 0 || n == s.Count {
			if s.Progress != nil {
				s.Progress(n)
			}
			if cli.Pause(ctx, s.Interval) != nil {
				break
			}
		}
	}
	r.Seconds = time.Since(start).Seconds()
	p.number = p.total + 1
	p.encode(buf[:MinBytes])
	for range goodbyes {
		conn.Write(buf[:MinBytes])
		if cli.Pause(ctx, s.Interval) != nil {
			break
		}
	}
	return r, ctx.Err()
}

// Write prints the result as text.
func (r *Sent) Write(w io.Writer) error {
	_, err := fmt.Fprintf(w, "sent %s of %s to %s in %.3f s\n", amount.Of(r.Packets, "packet"), amount.Of(r.Bytes, "byte"), r.To, r.Seconds)
	if err == nil && r.Failed > 0 {
		_, err = fmt.Fprintf(w, "the operating system refused %d of them: %s\n", r.Failed, r.Error)
	}
	return err
}

// Receiving holds the settings of a receiver.
type Receiving struct {
	// At is the address to listen at. With port zero, the system chooses one. An invalid address means all addresses.
	At netip.AddrPort
	// Interface is where to join At, if that is a multicast group. If it is empty, the system chooses.
	Interface string
	// Idle is the time without a packet after which a run ends. Zero means no limit. Run always waits for the first
	// packet.
	Idle time.Duration
	// Listening, if not nil, is called with the address when the receiver is ready.
	Listening func(at net.Addr)
	// Progress, if not nil, is called a few times per second while packets arrive.
	Progress func(r *Received)
	// Packet, if not nil, is called for each packet, as sprecv prints them.
	Packet func(from netip.AddrPort, number, total uint64, bytes int)
}

// Received is the result of a receiver.
type Received struct {
	From      string  `json:"from"`
	Total     uint64  `json:"total"`
	Received  uint64  `json:"received"`
	Missed    uint64  `json:"missed"`
	Corrupted uint64  `json:"corrupted"`
	Foreign   uint64  `json:"foreign"` // packets from other senders
	Duplicate uint64  `json:"duplicate"`
	Reordered uint64  `json:"reordered"`
	Bytes     uint64  `json:"bytes"`
	Seconds   float64 `json:"seconds"`
	Ended     bool    `json:"ended"` // the sender has marked the end
}

// Run receives the packets of the first sender that it hears. Packets from other senders count as foreign. When ctx
// ends, it returns the result so far without an error.
func (r *Receiving) Run(ctx context.Context) (*Received, error) {
	conn, err := r.listen()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	if r.Listening != nil {
		r.Listening(conn.LocalAddr())
	}
	var t tally
	var run uint64
	var first, last, shown time.Time
	res := &Received{}
	fill := func() {
		res.Total, res.Received, res.Duplicate, res.Reordered = t.total, t.received, t.duplicate, t.reordered
		res.Missed, res.Seconds = t.missed(res.Ended), last.Sub(first).Seconds()
	}
	buf := make([]byte, MaxBytes+1)
	for !res.Ended {
		if !first.IsZero() {
			r.limit(ctx, conn)
		}
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			fill()
			return res, nil
		case err != nil && n == 0 && !errors.Is(err, net.ErrClosed):
			// Some systems report here an error of an earlier packet, or a packet that is larger than the buffer.
			res.Corrupted++
			if res.Corrupted > MaxCount {
				return res, err
			}
			continue
		case err != nil:
			return res, err
		}
		p, err := decode(buf[:n])
		switch {
		case errors.Is(err, errCorrupt):
			res.Corrupted++
			continue
		case err != nil || !first.IsZero() && p.run != run:
			res.Foreign++
			continue
		case first.IsZero() && p.last():
			continue // the end of an earlier run
		}
		last = time.Now()
		if first.IsZero() {
			first, shown, run, t.total = last, last, p.run, p.total
			res.From = from.String()
		}
		if p.total != t.total {
			res.Foreign++
			continue
		}
		if p.last() {
			res.Ended = true
			continue
		}
		if r.Packet != nil {
			r.Packet(from, p.number, p.total, n)
		}
		res.Bytes += uint64(n)
		t.note(p)
		if r.Progress != nil && last.Sub(shown) > 200*time.Millisecond {
			shown = last
			fill()
			r.Progress(res)
		}
	}
	fill()
	return res, nil
}

// limit ends the next read after the time Idle.
func (r *Receiving) limit(ctx context.Context, conn *net.UDPConn) {
	if r.Idle > 0 && ctx.Err() == nil {
		conn.SetReadDeadline(time.Now().Add(r.Idle))
		if ctx.Err() != nil {
			conn.SetReadDeadline(time.Unix(1, 0)) // the end of ctx came in between
		}
	}
}

func (r *Receiving) listen() (*net.UDPConn, error) {
	if !r.At.Addr().IsMulticast() {
		return net.ListenUDP("udp", net.UDPAddrFromAddrPort(r.At))
	}
	var ifi *net.Interface
	if r.Interface != "" {
		var err error
		if ifi, err = findInterface(r.Interface); err != nil {
			return nil, err
		}
	}
	conn, err := net.ListenMulticastUDP("udp", ifi, net.UDPAddrFromAddrPort(r.At))
	if err != nil {
		return nil, fmt.Errorf("join the multicast group %v: %w", r.At.Addr(), err)
	}
	return conn, nil
}

// findInterface finds an interface by its name or one of its addresses.
func findInterface(s string) (*net.Interface, error) {
	addr, err := netip.ParseAddr(s)
	if err != nil {
		return net.InterfaceByName(s)
	}
	list, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	for _, ifi := range list {
		addrs, err := ifi.Addrs()
		if err != nil {
			continue
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr() == addr.Unmap() {
				return &ifi, nil
			}
		}
	}
	return nil, fmt.Errorf("no interface of this machine has the address %v", addr)
}

// Write prints the result as text.
func (r *Received) Write(w io.Writer) error {
	if r.From == "" {
		_, err := fmt.Fprintf(w, "nothing arrived; %s from other senders, %d corrupted\n", amount.Of(r.Foreign, "packet"), r.Corrupted)
		return err
	}
	how := "the sender has finished"
	if !r.Ended {
		how = "the sender stopped without notice, so more may be missing at the end"
	}
	rate := 0.0
	if r.Seconds > 0 {
		rate = float64(r.Received) / r.Seconds
	}
	_, err := fmt.Fprintf(w, "received %d of %s from %s in %.3f s, %.0f packets/s; %s\nmissed %d, corrupted %d, duplicates %d, out of order %d, from other senders %d\n",
		r.Received, amount.Of(r.Total, "packet"), r.From, r.Seconds, rate, how, r.Missed, r.Corrupted, r.Duplicate, r.Reordered, r.Foreign)
	return err
}
