// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mostRefused is how many refusals one call of Refused returns.
const mostRefused = 64

// keepAnswers has the kernel keep the answers of hosts and routers that refuse datagrams.
func keepAnswers(fd int) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_RECVERR, 1)
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_RECVERR, 1) // fails for IPv4
}

// Refused returns the addresses where hosts have refused datagrams of socket i, because no program receives there. Call
// it when epoll reports EPOLLERR for the socket. The result is borrowed until the next call.
func (b *Batch) Refused(i int) []netip.AddrPort {
	out := b.refusals[:0]
	for range mostRefused {
		var name unix.RawSockaddrInet6
		var control [256]byte
		h := unix.Msghdr{Name: (*byte)(unsafe.Pointer(&name)), Namelen: uint32(unsafe.Sizeof(name)), Control: &control[0]}
		h.SetControllen(len(control))
		if _, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, uintptr(b.fds[i]), uintptr(unsafe.Pointer(&h)), unix.MSG_ERRQUEUE|unix.MSG_DONTWAIT); errno != 0 {
			break
		}
		if isRefusal(control[:h.Controllen]) {
			if a := b.parse(&name); a.IsValid() {
				out = append(out, a)
			}
		}
	}
	b.refusals = out
	return out
}

// isAnswer reports whether an error of a system call can be a host's or router's answer to an earlier datagram. The
// kernel reports each answer once.
func isAnswer(errno unix.Errno) bool {
	switch errno {
	case unix.ECONNREFUSED, unix.EHOSTUNREACH, unix.ENETUNREACH, unix.EHOSTDOWN, unix.EMSGSIZE, unix.EPROTO, unix.ENOPROTOOPT, unix.EACCES:
		return true
	}
	return false
}

// isRefusal reports whether the control messages of the error queue tell of a closed port.
func isRefusal(b []byte) bool {
	for len(b) >= unix.SizeofCmsghdr {
		h, data, rest, err := unix.ParseOneSocketControlMessage(b)
		if err != nil {
			return false
		}
		ip := h.Level == unix.IPPROTO_IP && h.Type == unix.IP_RECVERR || h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_RECVERR
		if ip && len(data) >= int(unsafe.Sizeof(unix.SockExtendedErr{})) {
			return (*unix.SockExtendedErr)(unsafe.Pointer(&data[0])).Errno == uint32(unix.ECONNREFUSED)
		}
		b = rest
	}
	return false
}
