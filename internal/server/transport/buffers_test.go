// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net/netip"
	"syscall"
	"testing"
)

func TestRefusedBufferIsHalved(t *testing.T) {
	const freeBSD = 1_864_135
	for limit, want := range map[int]int{16 << 20: 8 << 20, freeBSD: 1 << 20, 1000: 0} {
		got := 0
		requestBuffer(func(n int) error {
			if n > limit {
				return syscall.ENOBUFS
			}
			got = n
			return nil
		}, 8<<20)
		if got != want {
			t.Errorf("with a limit of %d, the buffer has %d bytes; want %d", limit, got, want)
		}
	}
}

func TestPortableReportsBuffers(t *testing.T) {
	const size = 32 << 10
	p, err := OpenPortable(Config{Bind: netip.MustParseAddrPort("127.0.0.1:0"), BufferBytes: size})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	receive, send := p.stats.ReceiveBuffer.Load()/2, p.stats.SendBuffer.Load()/2
	if receive != size || send != 2*size {
		t.Errorf("the buffers have %d and %d bytes", receive, send)
	}
}
