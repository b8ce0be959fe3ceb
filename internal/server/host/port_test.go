// SPDX-License-Identifier: Apache-2.0

package host

import (
	"net"
	"net/netip"
	"testing"
	"time"
)

// addressed records the remote address of the last client.
type addressed struct {
	echo
	remote netip.AddrPort
}

func (m *addressed) HandleAccept(now time.Duration, local bool, remote netip.AddrPort, fx *Effects) uint64 {
	m.remote = remote
	return m.echo.HandleAccept(now, local, remote, fx)
}

// TestResetClientKeepsItsAddress: a client can reset its connection on the way from the shared port to the loop. Its
// requests are still readable, and without an address it would have the rights of a client at a Unix socket.
func TestResetClientKeepsItsAddress(t *testing.T) {
	m := &addressed{}
	h := start(t, local(LoopAuto), m)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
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
	do(t, h, func() { h.core.admitShared(far) })
	if m.remote.String() != near.LocalAddr().String() {
		t.Fatalf("the client at %v has the address %v", near.LocalAddr(), m.remote)
	}
}
