// SPDX-License-Identifier: Apache-2.0

package control

import (
	"reflect"
	"testing"

	"evensong/internal/admin/api"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
)

// TestFeaturesOf: operators see each level that a member offers, whether all use it, and which members lack it.
func TestFeaturesOf(t *testing.T) {
	st := node.Status{
		Conf:   &evs.Configuration{Members: []evs.ProcID{{Name: "a"}, {Name: "b"}, {Name: "c"}}, Level: 4},
		Levels: []uint8{5, 4, 6},
	}
	want := []api.Feature{
		{Name: "admin", Used: true, Lacking: []string{}},
		{Name: "level-4", Used: true, Lacking: []string{}},
		{Name: "level-5", Lacking: []string{"b"}},
		{Name: "level-6", Lacking: []string{"a", "b"}},
	}
	if got := featuresOf(&st); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := featuresOf(&node.Status{}); len(got) != 1 {
		t.Errorf("before the first configuration: %v", got)
	}
}
