// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/buf"
)

// Full reports whether the last Receive took all that one can take, so that more may be waiting.
func (b *Batch) Full() bool { return b.in.full }

// Receive returns the datagrams that wait at socket i, at most a batch of slots, in the order of their arrival. It does
// not wait. The result is borrowed until the next Receive, unless the caller retains a datagram's Room buffer.
func (b *Batch) Receive(i int) ([]Datagram, error) {
	for j := range b.in.hdrs {
		h := &b.in.hdrs[j]
		h.Namelen = uint32(unsafe.Sizeof(b.in.names[j]))
		h.SetControllen(int(unsafe.Sizeof(b.in.controls[j])))
	}
	for j := range b.in.used {
		if r := b.in.rooms[j]; r.Shared() {
			r.Release()
			b.newRoom(j)
		}
	}
	if b.in.turns++; b.in.turns == trimAfter {
		b.in.pool.Trim()
		b.in.turns = 0
	}
	b.in.full, b.in.used = false, 0
	n, err := b.fill(b.fds[i])
	if n == 0 || err != nil {
		return nil, err
	}
	b.in.full, b.in.used = n == batchIn, n
	lend := maxLentBuffers + batchIn - b.in.pool.Lent() // how many buffers
	out := b.in.out[:0]
	var bytes, runs, inRuns uint64
	for j := range n {
		h := &b.in.hdrs[j]
		if h.Flags&unix.MSG_TRUNC != 0 {
			b.stats.DropsTruncated.Add(1)
			continue
		}
		from := b.parse(&b.in.names[j])
		if h.n == 0 || !from.IsValid() {
			continue // an empty datagram is not a packet
		}
		bytes += uint64(h.n)
		slot, end := b.in.rooms[j].Bytes, int(h.n)
		var room *buf.Buffer
		if end >= minLentBytes && lend > 0 {
			room = b.in.rooms[j]
			lend--
		}
		arrived, size := b.in.controls[j].parse(int(h.Controllen))
		if size == 0 || size >= end {
			out = append(out, Datagram{From: from, Bytes: slot[:end:end], Room: room, Arrived: arrived})
			continue
		}
		runs++
		for at := 0; at < end; at += size {
			to := min(at+size, end)
			out = append(out, Datagram{From: from, Bytes: slot[at:to:to], Room: room, Arrived: arrived})
			inRuns++
		}
	}
	b.in.out = out
	b.stats.DatagramsIn.Add(uint64(len(out)))
	b.stats.BytesIn.Add(bytes)
	if runs > 0 {
		b.stats.RunsIn.Add(runs)
		b.stats.RunDatagramsIn.Add(inRuns)
	}
	return b.loss.thin(out), nil
}

// fill receives datagrams into the slots, and returns their number. It does not wait.
func (b *Batch) fill(fd int) (int, error) {
	for tries := 0; ; tries++ {
		n, errno := b.recvmmsg(fd)
		switch errno {
		case 0:
			return n, nil
		case unix.EAGAIN:
			return 0, nil
		case unix.ENOSYS, unix.EPERM: // a system call filter that began after the start, and allows only older calls
			if !b.many {
				return 0, os.NewSyscallError("recvmsg", errno)
			}
			b.many = false
			continue
		case unix.EBADF, unix.ENOTSOCK, unix.EFAULT, unix.EINVAL:
			return 0, os.NewSyscallError("recvmmsg", errno)
		}
		// The remaining errors are interruptions, and network errors about earlier sends. The kernel reports each error
		// once. The bound protects against a network that answers as fast as we ask.
		if tries == batchIn {
			return 0, nil
		}
	}
}

// newRoom takes another buffer for slot i.
func (b *Batch) newRoom(i int) {
	r := b.in.pool.Get(slotBytes)
	r.Bytes = r.Bytes[:slotBytes]
	b.in.rooms[i] = r
	b.in.iovs[i].Base = &r.Bytes[0]
}

// recvmmsg fills slots with what waits at fd, and returns how many.
func (b *Batch) recvmmsg(fd int) (int, unix.Errno) {
	if b.many {
		b.stats.ReceiveCalls.Add(1)
		r, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, uintptr(fd), uintptr(unsafe.Pointer(&b.in.hdrs[0])), batchIn, unix.MSG_DONTWAIT, 0, 0)
		return int(r), errno
	}
	for j := range b.in.hdrs {
		b.stats.ReceiveCalls.Add(1)
		r, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, uintptr(fd), uintptr(unsafe.Pointer(&b.in.hdrs[j].Msghdr)), unix.MSG_DONTWAIT)
		if errno != 0 {
			if j > 0 {
				errno = 0
			}
			return j, errno
		}
		b.in.hdrs[j].n = uint32(r)
	}
	return batchIn, 0
}

// CountDrops updates Stats.DropsReceive.
func (b *Batch) CountDrops() {
	var sum uint64
	for _, fd := range b.fds {
		var info [9]uint32 // the last one counts drops
		size := uint32(unsafe.Sizeof(info))
		if _, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0); errno == 0 {
			sum += uint64(info[8])
		}
	}
	b.stats.DropsReceive.Store(sum)
}
