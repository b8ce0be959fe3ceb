// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"strings"
	"testing"
)

func TestTopicOf(t *testing.T) {
	for target, want := range map[string]string{
		"limits.md":                   "limits",
		"../../docs/limits.md#sizes":  "limits",
		"../clients/python/README.md": "client-python",
		"README.md":                   Index,
		"../README.md":                "",
		"protocol/ring.md":            "",
	} {
		if got := TopicOf(target); got != want {
			t.Errorf("%s: %q, want %q", target, got, want)
		}
	}
}

// TestPagesHideTheirTests: readers see no instruction for the test of a page.
func TestPagesHideTheirTests(t *testing.T) {
	for _, topic := range Topics() {
		if strings.Contains(topic.Text, "<!--") || strings.Contains(topic.Text, "-->\n") {
			t.Errorf("%s shows a comment", topic.Name)
		}
	}
}
