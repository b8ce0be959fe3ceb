// SPDX-License-Identifier: Apache-2.0

package statedir

import "testing"

// A daemon continues with the ring number that release 0.0.1 has stored. After a downgrade, that release continues
// with ours.
func TestReleasedRingFile(t *testing.T) {
	const stored = "evensong ring 1 123456 crc32c 2a371e58\n"
	if n, err := decodeRing([]byte(stored)); n != 123456 || err != nil {
		t.Errorf("read as %d, %v", n, err)
	}
	if got := string(encodeRing(123456)); got != stored {
		t.Errorf("written as %q, want %q", got, stored)
	}
}
