// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"golang.org/x/sys/unix"
)

// sweepClients are checked in one turn, and sweepPause is the time before the next ones, so that the token waits only
// for some ten microseconds.
const (
	sweepClients = 64
	sweepPause   = 5 * time.Millisecond
)

// sweep looks for clients whose hosts have vanished while bytes were under way to them. The system repeats such bytes
// for a quarter of an hour and sends no keepalive meanwhile. Its option TCP_USER_TIMEOUT would also end clients that
// are alive and do not read; the time since the last acknowledgment distinguishes the two.
func (l *epollLoop) sweep() {
	if l.now < l.sweepAt {
		return
	}
	silent := uint32(keepalive(l.cfg.ClientTimeout).sweep / time.Millisecond)
	for looked := 0; looked < sweepClients; l.swept++ {
		if l.swept >= len(l.targets) {
			l.swept, l.sweepAt = 0, l.now+keepalive(l.cfg.ClientTimeout).Interval
			return
		}
		c := l.targets[l.swept].c
		if c == nil || c.state != clientOpen || c.local {
			continue
		}
		looked++
		if i := c.tcpInfo(); i != nil && i.Unacked+i.Notsent_bytes > 0 && i.Last_ack_recv >= silent {
			l.timedOut(c, i)
		}
	}
	l.sweepAt = l.now + sweepPause
}

// tcpInfo returns the system's information about a connection; nil: none.
func (c *client) tcpInfo() (info *unix.TCPInfo) {
	c.control(func(fd int) { info, _ = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO) })
	return info
}
