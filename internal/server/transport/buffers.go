// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net"
	"runtime"
	"syscall"
)

// leastRequestBytes ends the search for a size that the system accepts. A smaller buffer is no better than a default.
const leastRequestBytes = 64 << 10

// WantedSendBuffer returns the size in bytes that the transport requests for each send buffer. That buffer takes a copy
// of a visit for each receiver: 512 packets for eight on a distant ring.
func (c Config) WantedSendBuffer() int { return 2 * c.WantedBuffer() }

// requestBuffer asks for a buffer of n bytes. Linux reduces a request to its limit, but FreeBSD refuses it and keeps
// the default. So requestBuffer halves a refused request.
func requestBuffer(set func(bytes int) error, n int) {
	for set(n) != nil && n/2 >= leastRequestBytes {
		n /= 2
	}
}

// setBuffers requests the buffers of all sockets, and records the result.
func (p *Portable) setBuffers(cfg Config) {
	for _, c := range p.conns {
		requestBuffer(c.SetReadBuffer, cfg.WantedBuffer())
		requestBuffer(c.SetWriteBuffer, cfg.WantedSendBuffer())
	}
	p.stats.ReceiveBuffer.Store(grantedBuffer(p.main, syscall.SO_RCVBUF))
	p.stats.SendBuffer.Store(grantedBuffer(p.main, syscall.SO_SNDBUF))
}

// grantedBuffer returns the size of a buffer as Stats counts it, or zero if the system does not tell it.
func grantedBuffer(c *net.UDPConn, option int) int64 {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	size := 0
	_ = raw.Control(func(fd uintptr) { size, err = socketOption(fd, option) })
	if err != nil {
		return 0
	}
	if runtime.GOOS == "linux" {
		return int64(size)
	}
	return 2 * int64(size)
}
