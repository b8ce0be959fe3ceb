// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package client

import (
	"net"
	"sync/atomic"
)

const takesFiles = false

// socketWriter returns nil: this system has no direct writes to sockets.
func socketWriter(net.Conn) func([]byte) int { return nil }

// directReader returns the normal read function.
func directReader(nc net.Conn, _ *atomic.Pointer[func(int)]) func(b, more []byte) (int, error) {
	return plainReader(nc)
}
