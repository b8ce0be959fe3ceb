// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"strings"
	"testing"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
)

func TestFirstWriteIsNoFault(t *testing.T) {
	for _, row := range []struct {
		state      membership.State
		isUnserved bool
		lastError  *string
		want       string
	}{
		{membership.StateStarting, false, nil, "starting: "},
		{membership.StateStarting, true, nil, "taking too long"},
		{membership.StateStarting, false, new("disk full"), "disk full"},
		{membership.StateGather, false, nil, "taking too long"},
	} {
		st := &node.Status{Membership: row.state, Unstored: true, Unserved: row.isUnserved}
		if got := cmp.Or(storageText(st, "dir", row.lastError), notReady(st, nil)); !strings.Contains(got, row.want) {
			t.Errorf("%+v: got %q", row, got)
		}
	}
}
