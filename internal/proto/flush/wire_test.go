// SPDX-License-Identifier: Apache-2.0

package flush

import (
	"strings"
	"testing"
)

// The last 32 bytes of the long form begin with zero. Releases up to 0.6.0 and the C library drop such a message.
func TestGroupBytes(t *testing.T) {
	name := strings.Repeat("g", 255)
	for size, want := range map[int]string{
		1:   "g" + strings.Repeat("\x00", 31),
		31:  name[:31] + "\x00",
		32:  name[:32] + "\x00\x20" + strings.Repeat("\x00", 30),
		255: name + "\x00\xff" + strings.Repeat("\x00", 30),
	} {
		got := appendGroup([]byte("data"), name[:size])
		if string(got) != "data"+want {
			t.Errorf("%d bytes: got %q, want the tail %q", size, got, want)
		}
		group, rest, ok := cutGroup(got)
		if !ok || group != name[:size] || string(rest) != "data" {
			t.Errorf("%d bytes: decoded %q, %q, %v", size, group, rest, ok)
		}
	}
}

// FuzzCutGroup: the decoder accepts the long form only as the encoder writes it.
func FuzzCutGroup(f *testing.F) {
	long := string(appendGroup(nil, strings.Repeat("g", 40)))
	f.Add(appendGroup([]byte("data"), "g"))
	f.Add([]byte("data" + long))
	f.Add([]byte(long[1:]))
	f.Add([]byte(long[:len(long)-1] + "x"))
	f.Add([]byte("g\x00\x01" + strings.Repeat("\x00", 30)))
	f.Add(make([]byte, groupBytes))
	f.Fuzz(func(t *testing.T, data []byte) {
		group, rest, ok := cutGroup(data)
		if !ok || data[len(data)-groupBytes] != 0 {
			return
		}
		if group == "" || string(appendGroup(rest, group)) != string(data) {
			t.Errorf("%q decodes to %q and the group %q", data, rest, group)
		}
	})
}
