// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net/netip"
	"os"
	"runtime"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/packet"
)

// Send performs sends with as few calls as possible, in the order described with the package. It never waits.
func (b *Batch) Send(sends []packet.Send) {
	for i := 0; i < len(sends); { // a block of sends to the same addresses
		if sends[i].Whole {
			b.sendWhole(&sends[i])
			i++
			continue
		}
		to, groups := b.plan.destinations(&sends[i])
		n := 1
		if b.segment && len(to) > 0 {
			for i+n < len(sends) && !sends[i+n].Whole && sends[i+n].Single == sends[i].Single && sends[i+n].Ring == sends[i].Ring && slices.Equal(sends[i+n].To, sends[i].To) {
				n++
			}
		}
		// What follows to one of these addresses alone, a token, may join the run that goes there if that is the last.
		last := len(to) - 1
		if b.segment && last > 0 && i+n < len(sends) {
			if next := &sends[i+n]; len(next.To) == 1 {
				if k := slices.Index(to, next.To[0]); k >= groups {
					last = k
				}
			}
		}
		for k := range to {
			if k != last {
				b.stageAll(to[k], sends[i:i+n], k < groups)
			}
		}
		if last >= 0 {
			b.stageAll(to[last], sends[i:i+n], last < groups)
		}
		i += n
	}
	b.flush()
	runtime.KeepAlive(sends)
}

func (b *Batch) stageAll(to netip.AddrPort, sends []packet.Send, group bool) {
	for i := range sends {
		b.stage(to, sends[i].Bytes, group, sends[i].Single)
	}
}

// stage appends one datagram for the next flush. single keeps it out of runs.
func (b *Batch) stage(to netip.AddrPort, p []byte, group, single bool) {
	if len(p) == 0 {
		return
	}
	if b.out.used == iovsOut {
		b.flush()
	}
	if k := b.out.staged - 1; k >= 0 && !single && b.out.runs[k].takes(to, len(p)) {
		b.put(p)
		b.out.runs[k].add(len(p))
		return
	}
	if b.out.staged == batchOut {
		b.flush()
	}
	k := b.out.staged
	n, err := b.format(&b.out.names[k], to)
	if err != nil {
		b.stats.dropError(err)
		return
	}
	h := &b.out.hdrs[k]
	h.Namelen = n
	h.Iov = &b.out.iovs[b.out.used]
	b.put(p)
	closed := single || !b.segment || b.refuses(to, len(p))
	b.out.runs[k] = run{
		to: to, from: b.socketTo(to.Addr()), group: group, size: len(p), bytes: len(p), n: 1, closed: closed,
	}
	b.out.staged++
}

// socketTo returns the index of the socket that sends to a.
func (b *Batch) socketTo(a netip.Addr) uint8 {
	if b.ipv6 > 0 && isIPv6(a) {
		return b.ipv6
	}
	return uint8(b.homes.from(a))
}

func (b *Batch) put(p []byte) {
	v := &b.out.iovs[b.out.used]
	v.Base = &p[0]
	v.SetLen(len(p))
	b.out.used++
}

// flush sends the collected messages.
func (b *Batch) flush() {
	n := b.out.staged
	b.out.staged, b.out.used = 0, 0
	for k := range n {
		h, r := &b.out.hdrs[k], &b.out.runs[k]
		h.SetIovlen(r.n)
		b.out.controls[k].set(h, r, b.source.control(r.to))
	}
	b.push(b.out.hdrs[:n], b.out.runs[:n])
}

// push sends messages; runs describes them. It drops a datagram that the kernel refuses and continues, because a small
// token may fit where a large packet did not. If the kernel refuses a run, push sends its datagrams one by one.
func (b *Batch) push(hdrs []mmsghdr, runs []run) {
	refused := 0
	for at := 0; at < len(hdrs); {
		end := len(hdrs)
		if b.homes != nil || b.ipv6 > 0 { // those that leave by one socket
			for end = at + 1; end < len(hdrs) && runs[end].from == runs[at].from; end++ {
			}
		}
		n, errno := b.sendmmsg(b.fds[runs[at].from], hdrs[at:end])
		if errno == 0 {
			b.sent(runs[at : at+n])
			at += n
			refused = 0
			continue
		}
		switch {
		case errno == unix.EINTR:
			continue
		case errno == unix.ENOSYS && b.many:
			b.many = false
			continue
		case refused < 2 && isAnswer(errno):
			refused++ // perhaps an ICMP answer to an earlier datagram, which took the place of sending this one
			continue
		case errno == unix.EAGAIN || errno == unix.ENOBUFS || errno == unix.ENOMEM:
			b.stats.DropsFull.Add(uint64(runs[at].n))
		case errno == unix.EMSGSIZE && runs[at].whole: // that is the answer
		case runs[at].listed && lacksSource(&runs[at], errno):
			b.source.giveUp(runs[at].to)
			(*sendControl)(unsafe.Pointer(hdrs[at].Control)).set(&hdrs[at], &runs[at], nil)
			continue
		case runs[at].n > 1 && refusesRuns(errno):
			b.refuse(&runs[at], errno)
			b.pushAlone(&hdrs[at], &runs[at])
		default:
			for range runs[at].n {
				b.stats.dropError(os.NewSyscallError("sendmmsg", errno))
			}
		}
		refused = 0
		at++
	}
}

// lacksSource reports whether an error may concern the source address of r. EINVAL can also refuse a run: then the
// datagrams go one by one, and show the error again if it is about their source.
func lacksSource(r *run, errno unix.Errno) bool {
	return errno == unix.ENETUNREACH || errno == unix.EADDRNOTAVAIL || (errno == unix.EINVAL && r.n == 1)
}

// pushAlone sends the datagrams of a run one by one.
func (b *Batch) pushAlone(h *mmsghdr, r *run) {
	iovs := unsafe.Slice(h.Iov, r.n)
	for i := range iovs {
		s := &b.out.single[i]
		s.Msghdr = unix.Msghdr{Name: h.Name, Namelen: h.Namelen, Iov: &iovs[i]}
		s.SetIovlen(1)
		b.out.alone[i] = run{to: r.to, from: r.from, group: r.group, bytes: int(iovs[i].Len), n: 1}
		b.out.aloneControls[i].set(s, &b.out.alone[i], b.source.control(r.to))
	}
	b.push(b.out.single[:r.n], b.out.alone[:r.n])
}

// sendmmsg sends the first messages of hdrs, and returns how many.
func (b *Batch) sendmmsg(fd int, hdrs []mmsghdr) (int, unix.Errno) {
	b.stats.SendCalls.Add(1)
	if b.many {
		r, _, errno := unix.RawSyscall6(unix.SYS_SENDMMSG, uintptr(fd), uintptr(unsafe.Pointer(&hdrs[0])), uintptr(len(hdrs)), unix.MSG_DONTWAIT, 0, 0)
		return int(r), errno
	}
	_, _, errno := unix.RawSyscall(unix.SYS_SENDMSG, uintptr(fd), uintptr(unsafe.Pointer(&hdrs[0].Msghdr)), unix.MSG_DONTWAIT)
	return 1, errno
}

// sent counts sent datagrams.
func (b *Batch) sent(rs []run) {
	var datagrams, bytes, groups, runs, inRuns uint64
	for i := range rs {
		r := &rs[i]
		datagrams += uint64(r.n)
		bytes += uint64(r.bytes)
		if r.group {
			groups += uint64(r.n)
		}
		if r.n > 1 {
			runs++
			inRuns += uint64(r.n)
		}
	}
	b.stats.DatagramsOut.Add(datagrams)
	b.stats.BytesOut.Add(bytes)
	if groups > 0 {
		b.stats.GroupSends.Add(groups)
	}
	if runs > 0 {
		b.stats.RunsOut.Add(runs)
		b.stats.RunDatagramsOut.Add(inRuns)
	}
}
