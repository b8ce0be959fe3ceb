// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/shared/datalink"
)

// The read buffer of a session with replicated data grows under load, and shrinks after it.
func TestReadBufferFollowsLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Conn{data: struct{ datalink.Handler }{}}
		c.opts.readBuffer = 4 * idleReadBuffer
		available := 0
		r := reader{conn: c, read: func(b, _ []byte) (int, error) { return min(len(b), available), nil }}
		r.buf = make([]byte, r.usualSize())
		var sizes []int
		for _, available = range []int{100, 1 << 20, 1 << 20, 1 << 20, 1 << 20, 100, 100, 100} {
			time.Sleep(calmTime * 2 / 3)
			r.head = max(0, r.tail-1) // an incomplete frame stays
			r.buf[r.head] = 7
			if err := r.fill(); err != nil || r.buf[0] != 7 {
				t.Fatalf("the buffer begins with %d, %v", r.buf[0], err)
			}
			sizes = append(sizes, len(r.buf)/idleReadBuffer)
		}
		if want := []int{1, 1, 2, 4, 4, 4, 4, 1}; !slices.Equal(sizes, want) {
			t.Errorf("sizes %v, want %v", sizes, want)
		}
	})
}
