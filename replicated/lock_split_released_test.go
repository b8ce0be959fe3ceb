// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"testing"

	"evensong/internal/testing/testrelease"
)

// The entries of a split are frozen, because workers of different releases share the keys.
func TestReservationsAsReleased(t *testing.T) {
	const roster = `"0123"`
	share := Share{Rank: 1, Count: 3}
	testrelease.Frozen(t, testrelease.WithTCP, "key prefix of a worker", []byte(reservingPrefix))
	testrelease.Frozen(t, testrelease.WithTCP, "new worker", []byte(newWorker))
	name := rosterOf(map[string]ticket{"r-a": {}, "r-b": {}})
	testrelease.Frozen(t, testrelease.WithLarge, "name of a roster", []byte(name))
	released := testrelease.Frozen(t, testrelease.WithTCP, "reservation", []byte(reserve(roster, share)))
	got := parseReservation(string(released))
	if string(got.Roster) != roster || got.Share != share {
		t.Errorf("FROZEN: the reservation is %+v", got)
	}
}
