// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"testing"

	"evensong/internal/proto/packet"
)

// Repeated packets of several inputs leave together and before the token, although the machine reuses their memory.
func TestRepeatsLeaveTogether(t *testing.T) {
	out := &sent{keep: true}
	c := bareCore(t, out)
	b := make([]byte, 30000)
	for i, n := range []int{30000, 30000, 20000, 10, 1, 20} {
		b[0] = byte(i)
		c.fx.Sends = append(c.fx.Sends, packet.Send{Bytes: b[:n], Repeated: n > 1})
		c.performOne()
	}
	c.deliver()
	if got, want := fmt.Sprint(out.calls), "[[30000 30000] [20000 10] [1] [20]]"; got != want {
		t.Errorf("calls %s, want %s", got, want)
	}
	for i, s := range out.sends {
		if s.Bytes[0] != byte(i) {
			t.Errorf("datagram %d has the bytes of datagram %d", i, s.Bytes[0])
		}
	}
}
