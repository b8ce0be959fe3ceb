// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"testing"

	"evensong/internal/proto/peers"
)

// Neither outages nor packets that overtake each other make a link bad.
func TestLossEstimate(t *testing.T) {
	for _, x := range []struct {
		name     string
		versions []uint64
		bad      bool
	}{
		{"outages", []uint64{1, 100, 200, 300, 400, 500}, false},
		{"two bursts", []uint64{1, 10, 20}, false},
		{"reordered", []uint64{1, 4, 3, 2, 7, 6, 5, 10, 9, 8, 13, 12, 11, 16, 15, 14, 19, 18, 17, 22, 21, 20}, false},
		{"one of four arrives", []uint64{1, 5, 9, 13, 17}, true},
	} {
		var r peers.Row
		var link loss
		for _, v := range x.versions {
			link.noteVersion(&r, v, 3)
			r.DirectVersion = max(r.DirectVersion, v)
		}
		if bad := link.HasFailed(); bad != x.bad {
			t.Errorf("%s: %+v", x.name, link)
		}
	}
}
