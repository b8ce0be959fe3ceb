// SPDX-License-Identifier: Apache-2.0

package host

import (
	"crypto/tls"
	"math"
	"net"
	"net/netip"
	"testing"

	"evensong/internal/testing/testport"
)

// TestResetClientKeepsItsAddress: a client can reset its connection on the way from the shared port to the loop. Its
// requests are still readable, and without an address it would have the rights of a client at a Unix socket.
func TestResetClientKeepsItsAddress(t *testing.T) {
	m := &echo{}
	h := start(t, local(LoopAuto), m)
	l := testport.Listen(t)
	near, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	far, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_ = near.SetLinger(0)
	_ = near.Close()
	_, _ = far.Read(make([]byte, 1)) // waits for the reset
	var remote netip.AddrPort
	do(t, h, func() {
		h.core.admitShared(far)
		remote = m.remote
	})
	if remote.String() != near.LocalAddr().String() {
		t.Fatalf("the client at %v has the address %v", near.LocalAddr(), remote)
	}
}

// Silent connections at the port count against the sessions for which descriptors exist, and TLS needs more of them.
func TestPortFollowsDescriptorsOfTLS(t *testing.T) {
	h := start(t, local(LoopAuto), &echo{})
	for _, secure := range []*tls.Config{{MinVersion: tls.VersionTLS13}, nil} {
		do(t, h, func() {
			next := *h.Config()
			next.TLS, next.MaxSessions = secure, math.MaxInt32
			h.Reconfigure(&next)
		})
		if got, want := h.core.maxSessions.Load(), sessionFiles(secure != nil, true); got != int64(want) {
			t.Errorf("with TLS %v, the port expects %d sessions; want %d", secure != nil, got, want)
		}
	}
}
