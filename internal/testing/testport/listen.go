// SPDX-License-Identifier: Apache-2.0

package testport

import (
	"net"
	"testing"
)

// Listen returns a TCP listener on a free port of 127.0.0.1. The end of the test closes it.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}
