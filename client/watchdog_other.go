// SPDX-License-Identifier: Apache-2.0

//go:build !linux || 386

package client

import "net"

// stateOfLink knows nothing on this system, so the probe and the handshake decide alone.
func stateOfLink(net.Conn) linkState { return linkUnremarkable }
