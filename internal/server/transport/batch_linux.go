// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/buf"
)

const (
	// batchIn is how many datagrams one receive call takes. More would only lengthen the time until the token that
	// may be among them is passed on.
	batchIn = 32
	// slotBytes is the size of a receive buffer. It holds one datagram or a run of them, and is a little larger than
	// packet.MaxDatagram. Pages that small datagrams never touch stay unallocated.
	slotBytes = 64 << 10
	// minLentBytes is the number of used bytes from which the receiver of datagrams may keep the buffer. Otherwise it
	// copies them.
	minLentBytes = slotBytes / 4
	// maxLentBuffers limits the buffers that receivers keep. All daemons together send at most 1024 packets of 1472
	// bytes in a rotation, and packets are kept for up to three rotations: these are 69 buffers.
	maxLentBuffers = 96
	// trimAfter is the number of receives after which unused buffers go.
	trimAfter = 4096
	// batchOut is the number of messages of one send call: usually all packets of a token visit. With segmentation, a
	// message is a run of datagrams. iovsOut bounds the datagrams of all messages.
	batchOut = 64
	iovsOut  = 4 * batchOut
	// scopedAddrs bounds the memory of addresses with a zone.
	scopedAddrs = 256
)

// mmsghdr is the kernel's struct mmsghdr.
type mmsghdr struct {
	unix.Msghdr
	n uint32 // bytes received or sent
}

// Batch is a transport that moves many datagrams with one system call (recvmmsg, sendmmsg) on raw non-blocking sockets.
// One goroutine owns it, except for Stats. It allocates nothing per packet.
//
// Batch collects messages and sends them with one call. If the kernel supports segmentation (UDP_SEGMENT), a message is
// a run of datagrams to one address, which the kernel handles like one packet. A receive slot may then hold several
// datagrams (UDP_GRO). Batch tests the kernel's features at the start. It learns that a route does not support runs
// when the kernel refuses the first one.
type Batch struct {
	fds     []int // the main socket, one for each further address, then one for each group that needs its own
	is4     bool
	many    bool // sendmmsg and recvmmsg exist and are allowed
	segment bool // runs are sent with UDP_SEGMENT
	local   netip.AddrPort
	ipv6    uint8 // index of the socket of Config.AddIPv6; zero: there is none
	homes   *homes
	source  sourceCache
	plan    planner
	stats   Stats
	loss    *lossy

	cut4, cut6 cutting // whether datagrams to IPv4 and to IPv6 addresses may be cut

	in struct {
		hdrs     [batchIn]mmsghdr
		iovs     [batchIn]unix.Iovec
		names    [batchIn]unix.RawSockaddrInet6 // holds either family
		controls [batchIn]receiveControl
		rooms    [batchIn]*buf.Buffer // what iovs says
		pool     buf.Pool             // of rooms
		turns    int                  // receives since the last Trim
		used     int                  // of rooms, by the last receive
		out      []Datagram
		full     bool // the last receive filled all slots
	}
	out struct {
		hdrs     [batchOut]mmsghdr
		names    [batchOut]unix.RawSockaddrInet6
		controls [batchOut]sendControl
		runs     [batchOut]run
		staged   int // messages
		iovs     [iovsOut]unix.Iovec
		used     int                     // of iovs
		single   [segmentsPerRun]mmsghdr // the datagrams of a refused run, and their descriptions
		alone    [segmentsPerRun]run

		aloneControls [segmentsPerRun]sendControl
	}
	refused  map[netip.AddrPort]refusal
	refusals []netip.AddrPort // the last result of Refused

	// Conversion between raw addresses and netip.AddrPort is cheap except for zones: netip has names for them, the
	// kernel interface numbers. These are cached.
	zoneNames  map[uint32]string
	zoneNumber map[string]uint32
}

// NoSockets returns a Batch that has only counters, for a daemon without UDP. It must not be asked to send or receive.
func NoSockets(local netip.AddrPort) *Batch {
	b := &Batch{local: local}
	b.stats.path.Store(uint32(PathSingle))
	return b
}

// OpenBatch binds the sockets of a valid cfg and joins its groups.
func OpenBatch(cfg Config) (*Batch, error) {
	b := &Batch{is4: cfg.Bind.Addr().Is4(), many: true, refused: make(map[netip.AddrPort]refusal),
		zoneNames: make(map[uint32]string), zoneNumber: make(map[string]uint32)}
	if err := b.open(cfg); err != nil {
		b.Close()
		return nil, err
	}
	b.loss = newLossy(cfg.Loss, b.local, 0, &b.stats)
	b.in.out = make([]Datagram, 0, batchIn)
	for i := range b.in.hdrs {
		h := &b.in.hdrs[i]
		b.newRoom(i)
		b.in.iovs[i].SetLen(slotBytes)
		h.Name = (*byte)(unsafe.Pointer(&b.in.names[i]))
		h.Iov = &b.in.iovs[i]
		h.SetIovlen(1)
		h.Control = (*byte)(unsafe.Pointer(&b.in.controls[i]))
	}
	for i := range b.out.hdrs {
		b.out.hdrs[i].Name = (*byte)(unsafe.Pointer(&b.out.names[i]))
	}
	return b, nil
}

// listenError returns the error that package net would return.
func listenError(a netip.AddrPort, err error) error {
	return &net.OpError{Op: "listen", Net: "udp", Addr: net.UDPAddrFromAddrPort(a), Err: err}
}

func (b *Batch) open(cfg Config) error {
	if err := b.socket(cfg, cfg.Bind, false); err != nil {
		return listenError(cfg.Bind, err)
	}
	main := b.fds[0]
	for _, a := range cfg.Also {
		if err := b.socket(cfg, a, false); err != nil {
			return listenError(a, err)
		}
	}
	var err error
	if b.homes, err = newHomes(cfg); err != nil {
		return err
	}
	sa, err := unix.Getsockname(main)
	if err != nil {
		return os.NewSyscallError("getsockname", err)
	}
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		b.local = netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		b.local = netip.AddrPortFrom(cfg.Bind.Addr(), uint16(sa.Port))
	}
	b.source.listed = cfg.Listed
	if cfg.AddIPv6 {
		b.addIPv6(cfg)
	}
	b.learnCutting()
	if v, err := unix.GetsockoptInt(main, unix.SOL_SOCKET, unix.SO_RCVBUF); err == nil {
		b.stats.ReceiveBuffer.Store(int64(v))
	}
	if v, err := unix.GetsockoptInt(main, unix.SOL_SOCKET, unix.SO_SNDBUF); err == nil {
		b.stats.SendBuffer.Store(int64(v))
	}
	if err := b.plan.join(cfg, &b.stats, b.group); err != nil {
		return err
	}
	return b.choose(cfg.Path)
}

// addIPv6 opens the socket of Config.AddIPv6, if the system has IPv6 and the port is free.
func (b *Batch) addIPv6(cfg Config) {
	n := len(b.fds)
	err := b.socket(cfg, anyIPv6(b.local.Port()), false)
	if err != nil {
		b.closeFrom(n)
		return
	}
	b.ipv6 = uint8(n)
}

// closeFrom closes the sockets from index first on.
func (b *Batch) closeFrom(first int) {
	for _, fd := range b.fds[first:] {
		unix.Close(fd)
	}
	b.fds = b.fds[:first]
}

// FDs are the sockets to wait on, for their index in Receive. The slice must not be changed.
func (b *Batch) FDs() []int { return b.fds }

// LocalAddr is the bound address, with the real port.
func (b *Batch) LocalAddr() netip.AddrPort { return b.local }

// Stats may be read by any goroutine.
func (b *Batch) Stats() *Stats { return &b.stats }

// Close closes the sockets.
func (b *Batch) Close() error {
	var errs []error
	for _, fd := range b.fds {
		errs = append(errs, unix.Close(fd))
	}
	b.fds = nil
	return errors.Join(errs...)
}
