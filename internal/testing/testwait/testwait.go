// SPDX-License-Identifier: Apache-2.0

// Package testwait lets tests wait for a condition. A slow machine takes longer, and fails no test.
package testwait

import (
	"testing"
	"time"
)

const (
	// patience bounds a wait. A busy machine needs seconds, and a condition that never holds must not use up the time
	// of the package's other tests.
	patience = time.Minute
	// longestPause is the longest time between two checks.
	longestPause = 50 * time.Millisecond
)

// Until returns once ok returns true. If that does not happen within a minute, it fails t and prints missing. Functions
// in missing return text.
func Until(t testing.TB, ok func() bool, missing ...any) {
	t.Helper()
	begin := time.Now()
	for !ok() {
		waited := time.Since(begin)
		if waited < patience {
			time.Sleep(min(time.Millisecond+waited/10, longestPause))
			continue
		}
		for i, m := range missing {
			if text, is := m.(func() string); is {
				missing[i] = text()
			}
		}
		t.Fatal(append([]any{"not within a minute: "}, missing...)...)
	}
}
