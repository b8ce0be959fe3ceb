// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"bytes"
	"testing"
)

// Nothing changes for any length, and memory that does not exist causes no error: the last line may extend beyond the
// slice.
func TestNothingChanges(t *testing.T) {
	for n := range 300 {
		b := bytes.Repeat([]byte{7}, n)
		Read(b)
		Read(b[:0:0])
		Read(nil)
		if !bytes.Equal(b, bytes.Repeat([]byte{7}, n)) {
			t.Fatalf("%d bytes changed: % x", n, b)
		}
	}
}
