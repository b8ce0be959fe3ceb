// SPDX-License-Identifier: Apache-2.0

package control

import (
	"reflect"
	"testing"

	"evensong/internal/admin/api"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
)

// TestFeaturesOf: operators see each feature that a member offers, whether all use it, and which members lack it.
func TestFeaturesOf(t *testing.T) {
	const later evs.Features = 1 << 15
	st := node.Status{
		Conf:   &evs.Configuration{Members: []evs.ProcID{{Name: "a"}, {Name: "b"}, {Name: "c"}}, Features: evs.FeatureGroupDigests},
		Offers: []evs.Features{evs.FeatureGroupDigests | evs.FeatureRingLimit, evs.FeatureGroupDigests, evs.FeatureGroupDigests | later},
	}
	want := []api.Feature{
		{Name: "group-digests", Text: evs.FeatureGroupDigests.Text(), Used: true, Lacking: []string{}},
		{Name: "ring-limit", Text: evs.FeatureRingLimit.Text(), Lacking: []string{"b", "c"}},
		{Name: "feature-15", Lacking: []string{"a", "b"}},
	}
	if got := featuresOf(&st); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := featuresOf(&node.Status{}); len(got) != 0 {
		t.Errorf("before the first configuration: %v", got)
	}
}
