// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strings"
	"testing"

	"evensong/internal/proto/replica"
)

func TestDifferingVoters(t *testing.T) {
	for _, row := range []struct{ data, listed, want string }{
		{"a b c", "c a b", ""},
		{"a b c", "", ""},
		{"a b c", "e d c b a", "a b c d e"},
		{"a b c", "a b d", "a b d"},
		{"a b c", "a b", "a b"},
		{"a", "a b", ""}, // of two, the first one votes
		{"a b", "a b", ""},
		{"b", "a b", "a b"},
		{"b c d e f g h", "a b c d e f g h", ""}, // there is no eighth voter
		{"a b c", "a b c d e f g h", "a b c d e f g h"},
	} {
		m := dataCluster(t, strings.Fields(row.data)...).nodes[0].m
		m.cfg.ListedVoters = strings.Fields(row.listed)
		m.cfg.DataVoters = replica.DefaultVoters(m.cfg.ListedVoters)
		got := strings.Join(m.DifferingVoters(), " ")
		if got != row.want {
			t.Errorf("LIST: the data has %q, and the list %q: got %q", row.data, row.listed, got)
		}
	}
}
