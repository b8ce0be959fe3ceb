// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// segmentsPerRun and bytesPerRun bound a run. They are the kernel's own limits, and so the longest burst that a
	// network card gets in one piece. The personal window bounds all packets of a token visit.
	segmentsPerRun = 64
	bytesPerRun    = 65507
	// maxRefusals bounds the addresses that are remembered to refuse runs; all are forgotten when there are more.
	maxRefusals = 1024
	// datagramsUntilRetry is the number of single datagrams to an address that refused a run until the next run,
	// because routes change.
	datagramsUntilRetry = 1 << 16
	// probeTime is how long the kernel may take to bring a datagram to a socket of the same process.
	probeTime = 250 * time.Millisecond
)

// run describes a message: datagrams to one address, all of the same length except the last, which may be shorter.
type run struct {
	to     netip.AddrPort
	size   int // of the first datagram
	bytes  int
	n      int
	from   uint8 // index of the socket that sends it
	listed bool  // a control message sets its source address
	group  bool
	closed bool // nothing may be added
	whole  bool // one datagram that must not be cut: see sendWhole
}

// takes reports whether a datagram of n bytes to an address may be added.
func (r *run) takes(to netip.AddrPort, n int) bool {
	return !r.closed && n <= r.size && r.n < segmentsPerRun && r.bytes+n <= bytesPerRun && r.to == to
}

// add counts a datagram of n bytes in.
func (r *run) add(n int) {
	r.n++
	r.bytes += n
	r.closed = n < r.size
}

// control holds the control message of a run: the length of its datagrams.
type control struct {
	unix.Cmsghdr
	data [8]byte
}

// sendControl holds the control messages of a run to be sent: its source address, and then a control.
type sendControl struct {
	_     [0]unix.Cmsghdr // aligns bytes
	bytes [unix.SizeofCmsghdr + 24 + unsafe.Sizeof(control{})]byte
}

// set writes the messages for r into c, and attaches them to h. source may be nil.
func (c *sendControl) set(h *mmsghdr, r *run, source []byte) {
	n := copy(c.bytes[:], source)
	r.listed = n > 0
	if r.n > 1 {
		n += (*control)(unsafe.Pointer(&c.bytes[n])).setSegment(r.size)
	}
	h.Control = &c.bytes[0]
	h.SetControllen(n)
}

// setSegment writes how long the datagrams of a run to be sent are, and returns the length of the message.
func (c *control) setSegment(size int) int {
	c.Level, c.Type = unix.SOL_UDP, unix.UDP_SEGMENT
	c.SetLen(unix.CmsgLen(2))
	*(*uint16)(unsafe.Pointer(&c.data)) = uint16(size)
	return unix.CmsgSpace(2)
}

// segment is how long the datagrams are that were received as one; zero if there is only one.
func (c *control) segment(length int) int {
	if length < unix.CmsgLen(4) || c.Level != unix.SOL_UDP || c.Type != unix.UDP_GRO {
		return 0
	}
	return max(int(*(*int32)(unsafe.Pointer(&c.data))), 0)
}

// refusal is what an address was found to refuse.
type refusal struct {
	size int    // runs of datagrams of this length or longer
	left uint64 // datagrams until it is tried again
}

// refusesRuns reports whether an error may concern segmentation and not the datagrams: a length above the route's MTU,
// a device without checksum offload, a kernel without segmentation. If it does concern the datagrams, the error returns
// for each of them.
func refusesRuns(errno unix.Errno) bool {
	switch errno {
	case unix.EMSGSIZE, unix.EINVAL, unix.EIO, unix.ENOPROTOOPT, unix.EOPNOTSUPP:
		return true
	}
	return false
}

// refuse remembers that a run was refused. Datagrams that are too long for the route say nothing about shorter ones.
func (b *Batch) refuse(r *run, errno unix.Errno) {
	err := fmt.Errorf("send %d datagrams of %d bytes to %v in one call: %w", r.n, r.size, r.to, errno)
	b.stats.lastRefusal.Store(&err)
	b.stats.RunsRefused.Add(1)
	size := 0
	if errno == unix.EMSGSIZE || errno == unix.EINVAL && r.size > packetAnywhere {
		size = r.size
	}
	if len(b.refused) >= maxRefusals {
		clear(b.refused)
	}
	b.refused[r.to] = refusal{size, datagramsUntilRetry}
}

// packetAnywhere is a length that every route carries in one packet, because IPv6 requires 1280 bytes with headers. No
// shorter datagram is refused for its length.
const packetAnywhere = 1200

// refuses reports whether an address is known to refuse runs of datagrams of n bytes.
func (b *Batch) refuses(to netip.AddrPort, n int) bool {
	if len(b.refused) == 0 {
		return false
	}
	r, ok := b.refused[to]
	if !ok || n < r.size {
		return false
	}
	if r.left--; r.left == 0 {
		delete(b.refused, to)
		return false
	}
	b.refused[to] = r
	return true
}

// choose selects the kernel features for path p.
func (b *Batch) choose(p Path) error {
	b.many = p != PathSingle && manyWorks()
	if p == PathBatch && !b.many {
		return fmt.Errorf("%v: %w", p, ErrPath)
	}
	if p == PathAuto || p == PathSegment {
		err := b.probe()
		if err != nil && p == PathSegment {
			return fmt.Errorf("%v: %w (%w)", p, ErrPath, err)
		}
		b.segment = err == nil
	}
	used := PathSingle
	switch {
	case b.segment:
		used = PathSegment
		for _, fd := range b.fds {
			_ = unix.SetsockoptInt(fd, unix.SOL_UDP, unix.UDP_GRO, 1) // without it datagrams come one by one
		}
	case b.many:
		used = PathBatch
	}
	b.stats.path.Store(uint32(used))
	return nil
}

// manyWorks reports whether sendmmsg and recvmmsg exist and may be called. No descriptor is needed to find out.
func manyWorks() bool {
	for _, call := range []uintptr{unix.SYS_SENDMMSG, unix.SYS_RECVMMSG} {
		if _, _, errno := unix.Syscall6(call, ^uintptr(0), 0, 0, 0, 0, 0); errno == unix.ENOSYS || errno == unix.EPERM {
			return false
		}
	}
	return true
}

// probe tests whether runs work: the option exists, and this host receives the datagrams of a run correctly. Without a
// loopback network, the option must suffice.
func (b *Batch) probe() error {
	if _, err := unix.GetsockoptInt(b.fds[0], unix.SOL_UDP, unix.UDP_SEGMENT); err != nil {
		return os.NewSyscallError("getsockopt UDP_SEGMENT", err)
	}
	cfg := Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")}
	if !b.is4 {
		cfg.Bind = netip.MustParseAddrPort("[::1]:0")
	}
	p := &Batch{is4: b.is4, many: b.many, zoneNumber: map[string]uint32{}}
	defer p.Close()
	for range 2 {
		if p.socket(cfg, cfg.Bind, false) != nil {
			return nil
		}
	}
	at, err := unix.Getsockname(p.fds[1])
	if err != nil {
		return os.NewSyscallError("getsockname", err)
	}
	var c control
	n := c.setSegment(probeBytes)
	whole := make([]byte, 2*probeBytes+probeBytes/2)
	for i := range whole {
		whole[i] = byte(i / probeBytes)
	}
	oob := unsafe.Slice((*byte)(unsafe.Pointer(&c)), n)
	switch err := unix.Sendmsg(p.fds[0], whole, oob, at, unix.MSG_DONTWAIT); err {
	case nil:
	case unix.EINVAL, unix.EIO, unix.EMSGSIZE, unix.ENOPROTOOPT, unix.EOPNOTSUPP:
		return os.NewSyscallError("sendmsg UDP_SEGMENT", err)
	default:
		return nil // not about segmentation: no route to this host's own address, or a filter
	}
	for rest := whole; len(rest) > 0; {
		if err := readable(p.fds[1]); err != nil {
			return err
		}
		buf := make([]byte, len(whole)+1)
		got, err := unix.Read(p.fds[1], buf)
		want := rest[:min(probeBytes, len(rest))]
		if err != nil || !bytes.Equal(buf[:max(got, 0)], want) {
			return fmt.Errorf("test of segmentation offload: received a datagram of %d bytes, not %d (%w)",
				got, len(want), cmp.Or(err, errContent))
		}
		rest = rest[len(want):]
	}
	return nil
}

// probeBytes is the length of a probe's datagrams.
const probeBytes = 100

var errContent = errors.New("test of segmentation offload: received wrong content")

// readable waits until something waits at a socket.
func readable(fd int) error {
	for end := time.Now().Add(probeTime); ; {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(max(time.Until(end), 0)/time.Millisecond))
		switch {
		case n > 0:
			return nil
		case err == nil:
			return errors.New("test of segmentation offload: received nothing")
		case err != unix.EINTR:
			return os.NewSyscallError("poll", err)
		}
	}
}
