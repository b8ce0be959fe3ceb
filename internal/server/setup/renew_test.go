// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// All watched files share these rules: a refused content is tried at each tick, and only a new reason is reported.
func TestWatchRetriesUntilInForce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tls.crt")
	var outcome error
	attempts := 0
	w := fileWatch{apply: func(_ context.Context, w *fileWatch) (string, error) {
		if !w.isDue(path) {
			return "", nil
		}
		attempts++
		return "", outcome
	}}
	for i, step := range []struct {
		content, failure    string
		attempts            int
		isLogged, isRefused bool
	}{
		{"a", "", 0, false, false}, // the content has not settled
		{"a", "too many open files", 1, true, true},
		{"a", "too many open files", 2, false, true},
		{"a", "current time 12:00:01 is before 12:00:05", 3, true, true},
		{"a", "current time 12:00:02 is before 12:00:05", 4, false, true},
		{"a", "", 5, false, false},
		{"a", "", 5, false, false},
		{"b", "", 5, false, false},
		{"b", "too many open files", 6, true, true},
		{"a", "", 6, false, true},
		{"a", "", 7, false, false}, // the previous files have returned
	} {
		if err := os.WriteFile(path, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		outcome = nil
		if step.failure != "" {
			outcome = errors.New(step.failure)
		}
		_, err := w.poll(t.Context())
		if attempts != step.attempts || (err != nil) != step.isLogged || (w.refusal.Reason != "") != step.isRefused {
			t.Fatalf("step %d: %d attempts, logged %v, refusal %+v; want %+v", i, attempts, err, w.refusal, step)
		}
	}
}
