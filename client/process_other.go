// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package client

import "net"

// writeWithProcess writes nothing: only Linux has handles of processes that a socket can pass.
func writeWithProcess(net.Conn, []byte) int { return 0 }
