// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package listener

import (
	"io/fs"
	"net"
	"syscall"
)

// PeerUser returns no user on this system.
func PeerUser(net.Conn) (uid uint32, ok bool) { return 0, false }

// restrictSocket does nothing: on this system only the file has permissions.
func restrictSocket(fs.FileMode) func(network, address string, c syscall.RawConn) error { return nil }
