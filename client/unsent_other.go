// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !darwin

package client

import "net"

// limitUnsent does nothing, because this system cannot limit the unsent bytes of a socket.
func limitUnsent(net.Conn) {}
