// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package client

import "net"

// writeWithProcess writes nothing: only Linux can pass a process handle through a socket.
func writeWithProcess(net.Conn, []byte) int { return 0 }
