// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"evensong/daemon"
	"evensong/evensongtest"
	"evensong/internal/machines"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// checkCapacity checks that the capacity exceeds the limit of a space, and includes the program's last write.
func checkCapacity(t *testing.T, s *space) {
	const size = 100_000
	m, err := replicated.OpenMap[string](t.Context(), s.Space, "m")
	if err == nil {
		err = m.Put(t.Context(), "k", strings.Repeat("x", size))
	}
	must(t, err)
	capacity, err := s.inside.Capacity(t.Context())
	free, limit := capacity.Bytes()
	hasWrite := limit-free > size && limit-free < 2*size
	if err != nil || limit <= update.SpaceBytes || !hasWrite {
		t.Errorf("%d of %d bytes are free: %v", free, limit, err)
	}
}

func TestCapacityInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &space{}
		s.Space = evensongtest.Start(t, "a", "b", "c").Open("b", "shop", s.option(machines.Limits{}))
		checkCapacity(t, s)
	})
}

func TestCapacityWithRightsToOneSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := daemon.Config{Voters: []string{"d"}, DataLimit: 300 << 20, AccessRules: "allow read,change space=shop"}
		s, err := &space{}, error(nil)
		s.Space, err = testdaemon.New(t).Start(cfg).Open(testwait.Context(t), "shop", s.option(machines.Limits{}))
		must(t, err)
		checkCapacity(t, s)
	})
}
