// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"slices"
	"testing"

	"evensong/internal/proto/congestion"
)

// The values in tokens keep their meaning. Package packet tests their place.
func TestFeedbackAsReleased(t *testing.T) {
	got := []congestion.Bottleneck{
		congestion.None, congestion.Link, congestion.CPU, congestion.Setting, congestion.Distance,
	}
	if !slices.Equal(got, []congestion.Bottleneck{0, 1, 2, 3, 4}) {
		t.Errorf("FROZEN: the bottlenecks are %d, want 0 to 4", got)
	}
	if brakeBit != 1<<30 {
		t.Errorf("FROZEN: the brake is %#x, want bit 30", brakeBit)
	}
}
