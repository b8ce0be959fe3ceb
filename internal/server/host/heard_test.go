// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"

	"evensong/internal/proto/membership"
	"evensong/internal/server/transport"
)

// A killed daemon of a large cluster does not count as heard, although the membership machine still lists it.
func TestHeardByProbes(t *testing.T) {
	for _, c := range []struct {
		daemons        int
		fault          string
		probing, heard bool
	}{
		{17, "", true, true},
		{17, transport.FaultPort, true, true},
		{17, transport.FaultRefused, true, false},
		{17, transport.FaultUnreachable, true, false},
		{17, "", false, false},
		{16, "", true, false},
	} {
		if got := heardByProbes(&membership.Peer{Probing: c.probing}, c.daemons, c.fault); got != c.heard {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
