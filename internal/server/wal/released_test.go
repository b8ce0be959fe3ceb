// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"testing"

	"evensong/internal/testing/testrelease"
)

// The file "family" is frozen: this source writes and reads it as release 0.6.0 does.
func TestFamilyAsReleased(t *testing.T) {
	const family = 2
	written, s := history(t, true)
	l, _ := reopen(t, written)
	change := s.since(len(s.log))
	change.Family = family
	must(t, l.Write(change))
	file, err := readFile(written, "family")
	must(t, err)

	read, _ := history(t, true)
	read.put("family", testrelease.Frozen(t, testrelease.WithSites, "family 2 of epoch 5", file))
	_, durable := reopen(t, read)
	if durable.Family != family {
		t.Errorf("FROZEN: the family is %d, want %d", durable.Family, family)
	}
}
