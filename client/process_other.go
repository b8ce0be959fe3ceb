// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package client

import (
	"errors"
	"net"
)

// writeWithProcess writes nothing: only Linux can pass a process handle through a socket.
func writeWithProcess(net.Conn, []byte) (int, error) {
	return 0, errors.New("only Linux lets a daemon in another process watch this one")
}
