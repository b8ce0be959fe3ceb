// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

// TestStatusFeatures: a status names the features in use. For the others it has their effects, and the daemons to
// upgrade.
func TestStatusFeatures(t *testing.T) {
	s := &api.Status{Features: []api.Feature{
		{Name: "one", Text: "does this", Used: true},
		{Name: "two", Text: "does that", Lacking: []string{"b", "c"}},
		{Name: "feature-9", Lacking: []string{"b"}},
	}}
	text := statusOf(&Report{Status: s})
	if want := `  features       one
  older release  b c: lacks features of the other daemons; upgrade it. Until then, the cluster does not use ` +
		"two (does that), feature-9\n"; !strings.Contains(text, want) {
		t.Errorf("want\n%sin\n%s", want, text)
	}
	if got, want := remark(s, time.Time{}, listAll), "older release b c"; got != want {
		t.Errorf("note %q, want %q", got, want)
	}
	if text := statusOf(&Report{Status: &api.Status{}}); strings.Contains(text, "features") {
		t.Errorf("before the first membership:\n%s", text)
	}
}
