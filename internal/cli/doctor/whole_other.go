// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package doctor

import "net"

// neverCut reports that the system may fragment datagrams.
func neverCut(*net.UDPConn) bool { return false }
