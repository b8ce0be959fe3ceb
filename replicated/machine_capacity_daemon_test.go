// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"evensong/daemon"
	"evensong/evensongtest"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// checkCapacity checks that the capacity exceeds the limit of a space, and includes the program's last write.
func checkCapacity(t *testing.T, s *replicated.Space) {
	const size = 100_000
	m, err := replicated.OpenMap[string](t.Context(), s, "m")
	if err == nil {
		err = m.Put(t.Context(), "k", strings.Repeat("x", size))
	}
	if err != nil {
		t.Fatal(err)
	}
	free, limit, err := replicated.Capacity(t.Context(), s)
	hasWrite := limit-free > size && limit-free < 2*size
	if err != nil || limit <= update.SpaceBytes || !hasWrite {
		t.Errorf("%d of %d bytes are free: %v", free, limit, err)
	}
}

func TestCapacityInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { checkCapacity(t, evensongtest.Start(t, "a", "b", "c").Open("b", "shop")) })
}

func TestCapacityWithRightsToOneSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := daemon.Config{Voters: []string{"d"}, DataLimit: 300 << 20, AccessRules: "allow read,change space=shop"}
		s, err := testdaemon.New(t).Start(cfg).Open(testwait.Context(t), "shop")
		if err != nil {
			t.Fatal(err)
		}
		checkCapacity(t, s)
	})
}
