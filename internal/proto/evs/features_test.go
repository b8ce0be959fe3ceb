// SPDX-License-Identifier: Apache-2.0

package evs

import (
	"testing"
)

// The intersection of two offers has the lower level, also if one is of a later release.
func TestLevels(t *testing.T) {
	for _, level := range []uint8{0, 1, 2, 16, 255} {
		offer := NewFeatures(Level0.Flags(), level)
		if got, want := (offer & Level1).Level(), min(level, 1); got != want {
			t.Errorf("level %d beside level 1 gives %d, want %d", level, got, want)
		}
	}
	if level := (Level1 &^ FeatureData).Level(); level != 0 {
		t.Errorf("a daemon that lacks a feature has level %d", level)
	}
}
