// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"bytes"
	"net/netip"
	"testing"

	"evensong/internal/server/transport"
	"evensong/internal/testing/testrelease"
)

// The hello and its answer are frozen, because daemons exchange them before they know each other's level.
func TestHelloAsReleased(t *testing.T) {
	v4, v6 := netip.MustParseAddrPort("192.0.2.1:4803"), netip.MustParseAddrPort("[2001:db8::1]:4804")
	testrelease.Frozen(t, testrelease.WithLarge, "first byte", []byte{FirstByte})
	for form, want := range map[string]hello{"hello of the ring": {from: v4}, "hello of a service": {from: v6, service: "map"}} {
		got, err := readHello(bytes.NewReader(testrelease.Frozen(t, testrelease.WithLarge, form, want.append(nil))))
		if err != nil || got != want {
			t.Errorf("FROZEN: %s is %+v, want %+v: %v", form, got, want, err)
		}
	}
	for form, v := range map[string]verdict{
		"accepted": accepted, "needs TLS": needsTLS, "lacks TLS": lacksTLS, "lacks the ring": lacksRing,
		"lacks the service": lacksService,
	} {
		want := answer{verdict: v, from: v4}
		got, err := readAnswer(bytes.NewReader(testrelease.Frozen(t, testrelease.WithLarge, form, want.append(nil))))
		if err != nil || got != want {
			t.Errorf("FROZEN: %s is %+v, want %+v: %v", form, got, want, err)
		}
	}
}

// The frames and signs on a stream of the ring are frozen.
func TestFramesAsReleased(t *testing.T) {
	testrelease.Frozen(t, testrelease.WithLarge, "sign", sign)
	sent := appendFrame(append(appendFrame(nil, []byte("first")), emptyFrame...), []byte("second"))
	released := testrelease.Frozen(t, testrelease.WithLarge, "two datagrams around an empty frame", sent)
	got, _ := appendDatagrams(nil, released[:wholeFrames(released)], transport.Datagram{})
	if len(got) != 2 || string(got[0].Bytes) != "first" || string(got[1].Bytes) != "second" {
		t.Errorf("FROZEN: the datagrams are %+v", got)
	}
}
