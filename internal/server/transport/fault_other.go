// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package transport

import (
	"net"
	"syscall"
)

func reportFaults(_, _ string, _ syscall.RawConn) error { return nil }

func pathMTU(*net.UDPConn, bool) int { return 0 }
