// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// streamsPerPoll is how many ready streams one Receive reads.
const streamsPerPoll = 32

// poller has the plain TCP connections that the owner reads itself, also below Config.Trust. That saves a switch of
// goroutines for each hop of the token, and gives the kernel's times of arrival.
type poller struct {
	ep        int
	events    [streamsPerPoll]unix.EpollEvent
	postponed []*inbound // TLS may have buffered their bytes, which epoll does not see

	mu      sync.Mutex // also keeps a descriptor from being closed while another goroutine uses it
	streams map[int]*inbound
}

// Poll makes Receive read TCP connections itself. The owner must call Receive whenever the descriptor is readable, and
// release after Port.Close. Call Poll before Port.Serve.
func (t *Transport) Poll() (fd int, release func(), err error) {
	ep, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return -1, nil, os.NewSyscallError("epoll_create1", err)
	}
	p := &poller{ep: ep, streams: map[int]*inbound{}}
	t.poller = p
	return ep, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for fd := range p.streams {
			_ = unix.Close(fd)
		}
		p.streams = nil
		_ = unix.Close(ep)
	}, nil
}

// adopt passes a stream to the poller. It returns false if a goroutine must read it.
func (t *Transport) adopt(in *inbound) bool {
	p := t.poller
	tcp, isPlain := in.raw.(*net.TCPConn)
	if p == nil || !isPlain {
		return false
	}
	fd, err := Detach(tcp)
	if err != nil {
		in.fail(err)
		return true
	}
	// Without the times of arrival, a busy host would look like a full link.
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1)
	in.fd = fd
	in.below.reader, in.below.writer = (*socketIO)(&in.socket), (*socketIO)(&in.socket)
	p.mu.Lock()
	defer p.mu.Unlock()
	err = net.ErrClosed
	if p.streams != nil {
		err = unix.EpollCtl(p.ep, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
	}
	if err != nil {
		_ = unix.Close(fd)
		in.fail(err)
		return true
	}
	p.streams[fd] = in
	context.AfterFunc(in.ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.streams[fd] == in {
			_ = unix.Shutdown(fd, unix.SHUT_RDWR) // makes it readable, so that the owner closes it
		}
	})
	return true
}

// poll appends a batch for each stream that has bytes.
func (t *Transport) poll(batches []batch) []batch {
	p := t.poller
	if p == nil {
		return batches
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.ep), uintptr(unsafe.Pointer(&p.events[0])),
		uintptr(len(p.events)), 0, 0, 0)
	ready := p.postponed
	if errno == 0 && n > 0 {
		p.mu.Lock()
		for _, e := range p.events[:n] {
			if in := p.streams[int(e.Fd)]; !slices.Contains(ready, in) {
				ready = append(ready, in)
			}
		}
		p.mu.Unlock()
	}
	for _, in := range ready {
		batches = append(batches, t.readSocket(in))
	}
	clear(ready)
	p.postponed = ready[:0]
	return batches
}

// postpone leaves the further bytes of a stream to the next Receive.
func (t *Transport) postpone(in *inbound) {
	t.poller.postponed = append(t.poller.postponed, in)
	t.wake()
}

// readSocket reads up to a chunk of a stream, and closes the stream at its end.
func (t *Transport) readSocket(in *inbound) batch {
	room := t.pool.Get(chunkBytes)
	room.Bytes = room.Bytes[:chunkBytes]
	b := room.Bytes
	filled := copy(b, in.rest)
	in.isDrained = false
	err := in.ctx.Err()
	for filled < len(b) && err == nil {
		var n int
		n, err = in.plaintext().Read(b[filled:])
		filled += n
	}
	t.cfg.Stats.ReceiveCalls.Add(1)
	whole := wholeFrames(b[:filled])
	in.rest = append(in.rest[:0], b[whole:filled]...)
	now := time.Now()
	if err == nil || errors.Is(err, unix.EAGAIN) {
		err = in.acknowledge(now)
	}
	if err != nil {
		t.poller.remove(in)
		in.fail(err)
	}
	hasMore := err == nil && filled == len(b)
	return batch{in: in, frames: b[:whole], arrived: cmp.Or(in.stamp, now.UnixNano()), room: room, hasMore: hasMore}
}

func (p *poller) remove(in *inbound) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = unix.EpollCtl(p.ep, unix.EPOLL_CTL_DEL, in.fd, nil) // a child process may still have the descriptor
	_ = unix.Close(in.fd)
	delete(p.streams, in.fd)
}
