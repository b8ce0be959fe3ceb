// SPDX-License-Identifier: Apache-2.0

package api

import "fmt"

// A Buffer is one direction of the socket for the traffic between daemons.
type Buffer struct {
	Name         string // "receive" or "send"
	Size, Wanted int64  // bytes, without the system's bookkeeping; zero: unknown

	limit string // the sysctl that permits Wanted; empty: none is known
	value int64  // for that sysctl
}

// Buffers returns both socket buffers.
func (h *HostState) Buffers() (receive, send Buffer) {
	receive = Buffer{Name: "receive", Size: h.ReceiveBuffer / 2, Wanted: h.ReceiveWanted / 2}
	send = Buffer{Name: "send", Size: h.SendBuffer / 2, Wanted: h.SendWanted / 2}
	switch h.System {
	case "linux", "": // a daemon that names no system knows its sizes only on Linux
		receive.limit, receive.value = "net.core.rmem_max", receive.Wanted
		send.limit, send.value = "net.core.wmem_max", send.Wanted
	case "darwin": // as FreeBSD, but many Macs cannot raise the limit above its default, which permits receive.Wanted
		send.Wanted = min(send.Wanted, receive.Wanted)
		send.limit, send.value = "kern.ipc.maxsockbuf", h.ReceiveWanted
		receive.limit, receive.value = send.limit, send.value
	case "freebsd": // one limit applies to each buffer, and includes the bookkeeping
		send.limit, send.value = "kern.ipc.maxsockbuf", h.SendWanted
		receive.limit, receive.value = send.limit, send.value
	}
	return receive, send
}

// IsSmall reports whether the system has granted less than the daemon has requested.
func (b Buffer) IsSmall() bool { return b.Size > 0 && b.Size < b.Wanted }

// Hint names the setting that permits the wanted size.
func (b Buffer) Hint() string {
	if b.limit == "" {
		return fmt.Sprintf("permit socket buffers of %d bytes", b.Wanted)
	}
	return fmt.Sprintf("set %s to %d", b.limit, b.value)
}

// Remedy returns all steps that give the daemon the wanted size.
func (b Buffer) Remedy() string {
	file := "/etc/sysctl.d"
	switch b.limit {
	case "":
		return b.Hint() + ", and restart the daemon"
	case "kern.ipc.maxsockbuf":
		file = "/etc/sysctl.conf"
	}
	return fmt.Sprintf("sysctl -w %s=%d, the same in %s, and restart the daemon", b.limit, b.value, file)
}
