// SPDX-License-Identifier: Apache-2.0

// Package testwait lets tests wait for a condition. A slow machine takes longer, and fails no test.
package testwait

import (
	"context"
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

// TokenTimeout is for daemons on real sockets whose ring must hold. Daemons separate if they do not hear each other for
// two fifths of the token timeout, and a busy machine must not look like a broken network.
const TokenTimeout = 5 * time.Second

// Slack extends a short deadline in real time. It is twice as long as a pause of the program testpause.
const Slack = 3 * time.Second

// Context returns a context for one step of a test. It ends after a minute, or with the test.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// Deadline returns the time at which a wait that begins now has hung. It is for connections and loops.
func Deadline() time.Time { return time.Now().Add(patience) }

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
